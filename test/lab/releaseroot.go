package lab

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// releaseRecipe must change if the root is made differently from the same inputs.
const releaseRecipe = "1"

// releaseBound limits the installation of some hundred packages on a busy machine.
const releaseBound = 25 * time.Minute

// releaseRoot has a Debian release with the packages of test/deps.sh.
type releaseRoot struct {
	path  string
	cache string   // cache folder for the commands that run in it
	lock  *os.File // a shared lock, so that it is not removed while it is used
}

func (r *releaseRoot) close() { _ = r.lock.Close() }

// openRelease returns the root for a release. It makes the root if there is none with these
// packages.
func openRelease(ctx context.Context, name, checkout string, out io.Writer) (*releaseRoot, error) {
	cache, err := os.UserCacheDir()
	if err != nil {
		return nil, fmt.Errorf("find cache folder: %w", err)
	}
	cache = filepath.Join(cache, "keepone", "releases")
	r := &releaseRoot{cache: filepath.Join(cache, name+"-cache")}
	if err := os.MkdirAll(r.cache, 0o755); err != nil {
		return nil, fmt.Errorf("make cache folder: %w", err)
	}
	lock, err := os.OpenFile(filepath.Join(cache, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock cache: %w", err)
	}
	defer lock.Close()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return nil, fmt.Errorf("lock cache: %w", err)
	}
	packages, err := RunTool(ctx, filepath.Join(checkout, "test/deps.sh"), "--list", name)
	if err != nil {
		return nil, err
	}
	sources, err := aptSources(name)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(strings.Join([]string{releaseRecipe, packages, sources}, "\x00")))
	base := filepath.Join(cache, name+"-root-"+hex.EncodeToString(sum[:8]))
	r.path = filepath.Join(base, "root")
	if _, err := os.Stat(filepath.Join(base, "done")); err != nil {
		fmt.Fprintf(out, "making a root of Debian %s with the packages of test/deps.sh; it is kept for later runs\n", name)
		if err := makeRelease(ctx, name, base, strings.Fields(packages), sources); err != nil {
			return nil, fmt.Errorf("make a root of %s: %w", name, err)
		}
	}
	if r.lock, err = os.Open(base); err != nil {
		return nil, fmt.Errorf("lock root: %w", err)
	}
	if err := unix.Flock(int(r.lock.Fd()), unix.LOCK_SH); err != nil {
		return nil, fmt.Errorf("lock root: %w", err)
	}
	removeOldReleases(filepath.Join(cache, name+"-root-*"), base)
	return r, nil
}

// codename returns the machine's Debian release, or "".
func codename() string {
	text, _ := os.ReadFile("/etc/os-release")
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), "VERSION_CODENAME="); ok {
			return strings.Trim(value, `"`)
		}
	}
	return ""
}

// makeRelease installs the release below base.
func makeRelease(ctx context.Context, name, base string, packages []string, sources string) error {
	ctx, cancel := context.WithTimeout(ctx, releaseBound)
	defer cancel()
	if err := errors.Join(RemoveTree(base), os.MkdirAll(base, 0o755)); err != nil {
		return err
	}
	kind := ".list"
	if strings.Contains(sources, "Types:") {
		kind = ".sources"
	}
	file := filepath.Join(base, "apt"+kind)
	if err := writeFile(file, sources, 0o644); err != nil {
		return err
	}
	argv := []string{
		"mmdebstrap", "--quiet", "--mode=root", "--variant=minbase", "--include=" + strings.Join(packages, ","),
		`--aptopt=Apt::Install-Recommends "false"`, "--dpkgopt=force-unsafe-io", "--dpkgopt=path-exclude=/usr/share/man/*",
		"--dpkgopt=path-exclude=/usr/share/locale/*", "--dpkgopt=path-exclude=/usr/share/doc/*", name, filepath.Join(base, "root"), file,
	}
	if _, err := RunToolIsolated(ctx, argv...); err != nil {
		return errors.Join(err, RemoveTree(base))
	}
	// Debian has the sources at this path, and the image of the virtual machines is made from them.
	own := map[string]string{".sources": "root/etc/apt/sources.list.d/debian.sources", ".list": "root/etc/apt/sources.list"}[kind]
	return errors.Join(
		RemoveTree(filepath.Join(base, "root/etc/apt/sources.list.d")), // mmdebstrap writes them here
		writeFile(filepath.Join(base, "root/etc/hosts"), "127.0.0.1 localhost\n::1 localhost\n", 0o644),
		writeFile(filepath.Join(base, own), sources, 0o644),
		writeFile(filepath.Join(base, "done"), "", 0o600),
	)
}

// removeOldReleases removes unused roots with other lists of packages.
func removeOldReleases(glob, keep string) {
	old, _ := filepath.Glob(glob)
	for _, dir := range old {
		if dir == keep {
			continue
		}
		if lock, err := lockFolder(dir); err == nil {
			_ = RemoveTree(dir) // the next run tries again
			lock.Close()
		}
	}
}

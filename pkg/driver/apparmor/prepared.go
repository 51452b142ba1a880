package apparmor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

// sourceTime is the modification time of every prepared source. The parser gives a cached file the time of
// its newest input, which is then a file of AppArmor's package. A later package is newer than that, although
// its files may be older than the preparation.
var sourceTime = time.Date(2001, time.January, 1, 0, 0, 0, 0, time.UTC)

const (
	featuresFile = ".features" // describes the kernel in each directory of a cache
	storedSuffix = ".json"
	sourceSuffix = ".source"
)

// prepared is a source with its compiled form. It is stored as one file, so that a start never reads a
// source together with the result of another one.
type prepared struct {
	Source   []byte
	Compiled []byte
	ModTime  time.Time // of the cached file
	Kernel   string    // name of the cache's directory for this kernel
	Features []byte    // content of its featuresFile
}

func (n Node) storedPath(dir string) string {
	return filepath.Join(n.Store, lxcspec.ProfileFile(dir)+storedSuffix)
}

func (n Node) load(dir string) (prepared, error) {
	var p prepared
	text, err := os.ReadFile(n.storedPath(dir))
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal(text, &p); err != nil {
		return p, fmt.Errorf("read %s: %w", n.storedPath(dir), err)
	}
	return p, nil
}

// Lock creates the store, and reserves it for one preparing process. A start needs no lock.
func (n Node) Lock() (unlock func(), err error) {
	if err := os.MkdirAll(n.Store, 0o700); err != nil {
		return nil, fmt.Errorf("create directory for AppArmor profiles: %w", err)
	}
	store, err := os.Open(n.Store)
	if err != nil {
		return nil, fmt.Errorf("open directory for AppArmor profiles: %w", err)
	}
	if err := unix.Flock(int(store.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = store.Close()
		return nil, fmt.Errorf("lock %s, which another keeponed may still use: %w", n.Store, err)
	}
	return func() { _ = store.Close() }, nil
}

// Prepare stores the compiled profile for the container in dir, which need not exist. It reports whether
// it had to compile. Otherwise the parser has confirmed that the stored profile is still valid. Prepare loads
// nothing into the kernel. The caller must hold the Lock.
func (n Node) Prepare(ctx context.Context, dir string, source []byte) (compiled bool, err error) {
	// Install could not replace an outdated profile in a cache elsewhere. LXC creates its cache when it
	// generates a source.
	if _, err := os.Stat(n.LXCCache); err != nil {
		return false, fmt.Errorf("find LXC's cache of AppArmor profiles: %w", err)
	}
	name := lxcspec.ProfileFile(dir)
	work := filepath.Join(n.Store, "work")
	cache, sourcePath := filepath.Join(work, "cache"), filepath.Join(work, name)
	if err := errors.Join(os.RemoveAll(work), os.MkdirAll(cache, 0o700), writeDated(sourcePath, source, sourceTime)); err != nil {
		return false, fmt.Errorf("write AppArmor profile: %w", err)
	}
	defer func() { _ = os.RemoveAll(work) }()
	old, err := n.load(dir)
	isReusable := err == nil && bytes.Equal(old.Source, source)
	if isReusable {
		if err := old.writeCache(cache, name); err != nil {
			return false, err
		}
	}
	// -Q skips the kernel. The other flags are those of LXC.
	if _, err := program.Run(ctx, "nice", "-n", "19", parser, "-QWL", cache, sourcePath); err != nil {
		return false, fmt.Errorf("compile AppArmor profile: %w", err)
	}
	entries, err := readCache(cache, name)
	if err != nil {
		return false, err
	}
	// After a change of the kernel's features, the parser has added a directory beside the old one.
	entries = slices.DeleteFunc(entries, func(p prepared) bool { return isReusable && p.hasSameResult(old) })
	switch {
	case len(entries) == 0 && isReusable:
		return false, old.checkClock()
	case len(entries) != 1:
		return false, fmt.Errorf("%s wrote %d cached profiles, expected one: check that /etc/apparmor/parser.conf does not disable the cache", parser, len(entries))
	}
	fresh := entries[0]
	fresh.Source = source
	text, err := json.Marshal(fresh)
	if err == nil {
		err = atomicfile.Write(n.storedPath(dir), text, 0o600)
	}
	if err != nil {
		return false, fmt.Errorf("store AppArmor profile: %w", err)
	}
	return true, fresh.checkClock()
}

func (p prepared) hasSameResult(other prepared) bool {
	return p.Kernel == other.Kernel && p.ModTime.Equal(other.ModTime) && bytes.Equal(p.Compiled, other.Compiled)
}

// checkClock returns an error if a file that is written now would not be newer than the compiled profile.
// The parser would then load that profile even for a source that LXC has replaced.
func (p prepared) checkClock() error {
	if time.Now().After(p.ModTime.Add(time.Second)) { // the times of files lag behind the clock
		return nil
	}
	return fmt.Errorf("a file of AppArmor is dated %s, which is in the future: check the node's clock, and the files in /etc/apparmor.d/tunables",
		p.ModTime.Format(time.DateTime))
}

// Install puts the prepared profile of the container in dir into LXC's cache. It returns the path of the
// source, which the caller copies into dir with its modification time. The path is empty if AppArmor is
// disabled or nothing is prepared, and after an error. The container can start in all these cases.
func (n Node) Install(dir string) (source string, err error) {
	if !n.Enabled() {
		return "", nil
	}
	p, err := n.load(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	// The cache may have the profile of another config or LXC, perhaps for another kernel than the prepared
	// one. The parser would accept it for the old source.
	name := lxcspec.ProfileFile(dir)
	if err := n.removeCached(name); err != nil {
		return "", err
	}
	if err := p.checkClock(); err != nil {
		return "", err
	}
	if err := p.writeCache(n.LXCCache, name); err != nil {
		return "", errors.Join(err, n.removeCached(name))
	}
	source = filepath.Join(n.Store, name+sourceSuffix)
	if err := writeDated(source, p.Source, sourceTime); err != nil {
		return "", fmt.Errorf("write AppArmor profile: %w", err)
	}
	return source, nil
}

// KeepOnly removes the prepared profiles of all containers except those in dirs.
func (n Node) KeepOnly(dirs []string) error {
	entries, err := os.ReadDir(n.Store)
	if err != nil {
		return fmt.Errorf("list prepared AppArmor profiles: %w", err)
	}
	var errs []error
	for _, entry := range entries {
		suffix := filepath.Ext(entry.Name())
		name := strings.TrimSuffix(entry.Name(), suffix)
		isWanted := slices.ContainsFunc(dirs, func(dir string) bool { return lxcspec.ProfileFile(dir) == name })
		if !isWanted && (suffix == storedSuffix || suffix == sourceSuffix) {
			errs = append(errs, os.Remove(filepath.Join(n.Store, entry.Name())))
		}
	}
	return errors.Join(errs...)
}

//go:build cgo

package lxc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

// invalidRule makes apparmor_parser reject a profile before it compiles or loads anything.
const invalidRule = "keepone only reads this profile,"

// ProfileSource is the AppArmor profile that this node's LXC generates for a config.
type ProfileSource struct {
	dir  string // of the container whose name is in text
	text string
}

// For returns the source for a container in dir that has the same config.
func (s ProfileSource) For(dir string) []byte {
	names := strings.NewReplacer(
		lxcspec.ProfileName(s.dir), lxcspec.ProfileName(dir),
		lxcspec.ProfileFile(s.dir), lxcspec.ProfileFile(dir),
	)
	return []byte(names.Replace(s.text))
}

// GenerateProfile returns the profile that LXC generates for config. It replaces the directory scratch, and
// removes it afterwards.
//
// LXC generates a profile only during a start. So GenerateProfile starts a container without a root file
// system, whose profile has an invalid last rule. That start fails before LXC has created a process, a cgroup or
// a link. The container does not have the name of a service, because LXC then removes the AppArmor
// namespace of that name.
func GenerateProfile(ctx context.Context, scratch, config string) (ProfileSource, error) {
	o := Options{Dir: filepath.Join(scratch, "keepone-profile"), RunDir: scratch}
	path := sourcePath(o.Dir)
	err := errors.Join(
		os.RemoveAll(scratch),
		os.MkdirAll(filepath.Dir(path), 0o700),
		os.WriteFile(filepath.Join(o.Dir, "config"), []byte(config), 0o600),
		os.WriteFile(path, []byte("\n"), 0o600), // LXC 5.0 fails on an empty file
	)
	if err != nil {
		return ProfileSource{}, fmt.Errorf("generate AppArmor profile: %w", err)
	}
	defer func() { _ = os.RemoveAll(scratch) }()
	// LXC overwrites the file, and deletes it when the parser has failed.
	file, err := os.Open(path)
	if err != nil {
		return ProfileSource{}, fmt.Errorf("generate AppArmor profile: %w", err)
	}
	defer func() { _ = file.Close() }()
	done := make(chan error, 1)
	go func() { done <- startInVain(o) }() // returns with the call of LXC, or with this process
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return ProfileSource{}, fmt.Errorf("generate AppArmor profile: %w", err)
	}
	written, err := io.ReadAll(file)
	if err != nil {
		return ProfileSource{}, fmt.Errorf("read generated AppArmor profile: %w", err)
	}
	text, found := withoutInvalidRule(string(written))
	if !found {
		return ProfileSource{}, fmt.Errorf("LXC has not generated an AppArmor profile: %s", loggedErrors(logFile(scratch)))
	}
	return ProfileSource{dir: o.Dir, text: text}, nil
}

// startInVain returns nil when the start has failed, as it must.
func startInVain(o Options) error {
	c, err := load(o)
	if err != nil {
		return err
	}
	defer func() { _ = c.Release() }()
	err = errors.Join(
		c.ClearConfigItem("lxc.hook"), // those of the node's other packages, such as lxcfs
		c.SetConfigItem("lxc.rootfs.path", "dir:"+filepath.Join(o.Dir, "missing")),
		c.SetConfigItem(appArmorKeys+"raw", invalidRule),
		c.WantDaemonize(true),
		c.WantCloseAllFds(true),
	)
	if err != nil {
		return err
	}
	if c.Start() == nil {
		return errors.Join(errors.New("a container without files has started"), c.Stop())
	}
	return nil
}

// withoutInvalidRule returns the profile as LXC writes it without invalidRule. found is false for a text
// that is not a complete profile with that rule.
func withoutInvalidRule(written string) (text string, found bool) {
	const end = "}\n"
	rules, found := strings.CutSuffix(written, invalidRule+"\n"+end)
	return rules + end, found
}

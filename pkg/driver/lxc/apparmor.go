//go:build cgo

package lxc

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	golxc "github.com/lxc/go-lxc"

	"github.com/keepone-ha/keepone/pkg/base/shell"
	"github.com/keepone-ha/keepone/pkg/driver/apparmor"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

const (
	appArmorKeys = "lxc.apparmor."
	profileKey   = appArmorKeys + "profile"
	generated    = "generated"
)

// sourcePath returns the file to which LXC writes the generated profile of the container in dir.
func sourcePath(dir string) string {
	return filepath.Join(dir, "apparmor", lxcspec.ProfileFile(dir))
}

func generatesProfile(c *golxc.Container) bool {
	return slices.Equal(c.ConfigItem(profileKey), []string{generated})
}

// preparedProfile returns the hook that gives LXC the source of the prepared profile, see package apparmor. A
// hook also covers a reboot of the container, before which LXC deletes the source.
func preparedProfile(c *golxc.Container, o Options) [][2]string {
	if !generatesProfile(c) {
		return nil
	}
	// A killed monitor leaves the source on the volume. Its time says nothing about this node's cache. After a
	// power cut it may also be empty, and LXC 5.0 then fails at each start.
	_ = os.RemoveAll(filepath.Dir(sourcePath(o.Dir))) // LXC reports a volume that it can't write to
	if o.Profile == "" {
		return nil
	}
	return [][2]string{{"lxc.hook.pre-start", copyHook(o.Profile, sourcePath(o.Dir))}}
}

// quickUnload returns the hook that shortens a reboot of the container. Between the two inits LXC unloads a generated
// profile with apparmor_parser. The parser compiles the whole source for that, although the kernel needs only the profile's name.
func quickUnload(c *golxc.Container, o Options) [][2]string {
	if !generatesProfile(c) {
		return nil
	}
	return [][2]string{{"lxc.hook.stop", emptyProfileHook(o.Dir)}}
}

// emptyProfileHook returns a hook that replaces the source of the container's profile with one that has no rules. LXC deletes
// the source right afterwards, and never loads it. The hook never fails, and creates no file. It does nothing at a stop, where
// keepone kills LXC's monitor instead of waiting for it.
func emptyProfileHook(dir string) string {
	empty := `profile "` + lxcspec.ProfileName(dir) + `" {}`
	return shell.Join("/bin/sh", "-c", `[ "$LXC_TARGET" = reboot ] && [ -f "$0" ] && printf '%s\n' "$1" >"$0"; :`, sourcePath(dir), empty)
}

// InstallProfile puts the prepared profile of the container in dir into LXC's cache, and returns Options.Profile. After
// an error the container can still start, but LXC compiles the profile.
func InstallProfile(dir string) (string, error) {
	return apparmor.Local().Install(dir)
}

// copyHook returns a hook that copies a file with its modification time. It never fails, and leaves no partial copy.
func copyHook(from, to string) string {
	return shell.Join("/bin/sh", "-c", `mkdir -p "${1%/*}" && cp -p "$0" "$1" || rm -f "$1"; :`, from, to)
}

// AcceptsAppArmor reports whether this node's LXC accepts the keys lxc.apparmor.*. An LXC that was built without
// AppArmor rejects a config that has one. Whether the kernel has AppArmor makes no difference.
func AcceptsAppArmor() (bool, error) {
	c, err := golxc.NewContainer("keepone", "/nonexistent")
	if err != nil {
		return false, fmt.Errorf("ask LXC about AppArmor: %w", err)
	}
	defer func() { _ = c.Release() }()
	return c.SetConfigItem(profileKey, generated) == nil, nil
}

// FitConfig removes the AppArmor keys from the config that keepone has written for the new container in dir,
// if this node's LXC rejects them. A dir without a config is no error.
func FitConfig(dir string) error {
	accepts, err := AcceptsAppArmor()
	if accepts || err != nil {
		return err
	}
	return removeAppArmorKeys(filepath.Join(dir, "config"))
}

func removeAppArmorKeys(path string) error {
	config, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = os.WriteFile(path, []byte(withoutAppArmor(string(config))), 0o644)
	}
	if err != nil {
		return fmt.Errorf("remove AppArmor from the container's config: %w", err)
	}
	return nil
}

func withoutAppArmor(config string) string {
	var kept strings.Builder
	for line := range strings.Lines(config) {
		if !strings.HasPrefix(strings.TrimSpace(line), appArmorKeys) {
			kept.WriteString(line)
		}
	}
	return kept.String()
}

// appArmorAdvice returns the end of the message about an invalid config. It is empty unless the config has
// AppArmor keys that this LXC rejects. keepone does not ignore them, because they ask for a confinement.
func appArmorAdvice(dir string) string {
	config, err := os.ReadFile(filepath.Join(dir, "config"))
	if err != nil || withoutAppArmor(string(config)) == string(config) {
		return ""
	}
	if accepts, err := AcceptsAppArmor(); accepts || err != nil {
		return ""
	}
	return ". This node's LXC was built without AppArmor: run the service on other nodes, or remove the lines that begin with " +
		appArmorKeys + " from the file config at the top of the volume"
}

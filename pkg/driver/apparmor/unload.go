package apparmor

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
)

// LoadedBelow returns the directories below root whose containers have a generated profile in the kernel.
func (n Node) LoadedBelow(root string) ([]string, error) {
	if !n.Enabled() {
		return nil, nil
	}
	list, err := os.ReadFile(filepath.Join(n.Policy, "profiles"))
	if err != nil {
		return nil, fmt.Errorf("list AppArmor profiles: %w", err)
	}
	return containersBelow(string(list), root), nil
}

// containersBelow parses the kernel's list of profiles, whose lines have the form "NAME (MODE)".
func containersBelow(list, root string) []string {
	var dirs []string
	for line := range strings.Lines(list) {
		mode := strings.LastIndex(line, " (")
		if mode < 0 {
			continue
		}
		dir, ok := lxcspec.DirOfProfile(line[:mode])
		if ok && strings.HasPrefix(dir, filepath.Clean(root)+"/") {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// Remove removes the generated profile of the container in dir from the kernel and from LXC's cache. No process of
// the container may be left, because it would continue unconfined.
func (n Node) Remove(dir string) error {
	if !n.Enabled() {
		return nil
	}
	name := lxcspec.ProfileFile(dir)
	errs := []error{n.removeCached(name)}
	// The profile is last, because LoadedBelow finds the container by it.
	for _, err := range []error{os.Remove(filepath.Join(n.Policy, "policy/namespaces", name)), n.unload(lxcspec.ProfileName(dir))} {
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("unload AppArmor profile: %w", err))
		}
	}
	return errors.Join(errs...)
}

// unload returns fs.ErrNotExist if the profile is not loaded.
func (n Node) unload(profile string) error {
	file, err := os.OpenFile(filepath.Join(n.Policy, ".remove"), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(profile)
	return errors.Join(err, file.Close())
}

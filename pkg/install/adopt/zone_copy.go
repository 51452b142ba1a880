package adopt

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// unitFolders are the folders of the copy in which systemd searches for a unit, in its order.
var unitFolders = []string{"etc/systemd/system", "usr/local/lib/systemd/system", "usr/lib/systemd/system", "lib/systemd/system"}

// adaptCopy makes the changes without which the copy would not start OpenNebula. The next pass of the copy reverts them.
func (a *Adoption) adaptCopy(volume string, plan Plan) error {
	if a.Zone != nil {
		return makeSingle(volume, plan.Enable)
	}
	root, err := os.OpenRoot(filepath.Join(volume, "rootfs"))
	if err != nil {
		return fmt.Errorf("enable units in the copy: %w", err)
	}
	defer root.Close()
	return enableUnits(root, plan.Enable)
}

func enableUnits(root *os.Root, units []string) error {
	var errs []error
	for _, unit := range units {
		errs = append(errs, enableUnit(root, unit))
	}
	return errors.Join(errs...)
}

// makeSingle turns the copy of a zone's leader into a single front-end. The next pass of the copy reverts that. Symbolic
// links in the copy can't redirect these writes out of the volume.
func makeSingle(volume string, enable []string) error {
	root, err := os.OpenRoot(filepath.Join(volume, "rootfs"))
	if err != nil {
		return fmt.Errorf("make the copy a single front-end: %w", err)
	}
	defer root.Close()
	if err := errors.Join(rewriteOnedConf(root), forgetHooks(root), enableUnits(root, enable)); err != nil {
		return fmt.Errorf("make the copy a single front-end: %w", err)
	}
	return nil
}

// rewriteOnedConf writes into the existing file, which keeps its owner and mode.
func rewriteOnedConf(root *os.Root) error {
	name := onedConfPath[1:]
	text, err := root.ReadFile(name)
	if err != nil {
		return err
	}
	single, err := parseOnedConf(string(text)).single()
	if err != nil {
		return fmt.Errorf("%s: %w", onedConfPath, err)
	}
	return root.WriteFile(name, []byte(single), 0o640)
}

// forgetHooks removes the Raft hooks from the file in which oned lists its settings at each start. opennebula.service
// runs the follower's hook from that file after a stop, even if oned failed before it could replace the file. The
// hook would remove the address of the container.
func forgetHooks(root *os.Root) error {
	const name = "var/lib/one/config"
	text, err := root.ReadFile(name)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	var kept strings.Builder
	for line := range strings.Lines(string(text)) {
		if key, _, _ := strings.Cut(line, "="); !slices.Contains(raftHooks, key) {
			kept.WriteString(line)
		}
	}
	return root.WriteFile(name, []byte(kept.String()), 0o640)
}

// enableUnit makes a unit start when the container boots.
func enableUnit(root *os.Root, unit string) error {
	const wants = "etc/systemd/system/multi-user.target.wants"
	for _, folder := range unitFolders {
		if _, err := root.Lstat(path.Join(folder, unit)); err != nil {
			continue
		}
		if err := root.MkdirAll(wants, 0o755); err != nil {
			return err
		}
		link := path.Join(wants, unit)
		return replace(root, link, func() error { return root.Symlink(path.Join("/", folder, unit), link) })
	}
	return fmt.Errorf("enable %s: its file is not in the copy", unit)
}

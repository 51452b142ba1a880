package release

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/keepone-ha/keepone/pkg/core"
)

// DeviceLink returns the path of the symbolic link to a service's block device. The device may have
// another name after each activation. A cluster manager that mounts the volume itself is configured
// with the link.
func DeviceLink(runDir string, service core.ServiceName) string {
	return filepath.Join(runDir, "dev", string(service))
}

// ErrNotSymlink is returned if a file is in the place of a device link.
var ErrNotSymlink = errors.New("the path exists and is not a symbolic link")

// LinkDevice points the service's device link to the device of the record. Without a device it does
// nothing.
func LinkDevice(runDir string, r Record) error {
	if err := checkName(r.Service); err != nil {
		return fmt.Errorf("link device: %w", err)
	}
	if r.Storage.Device == "" {
		return nil
	}
	return ReplaceLink(DeviceLink(runDir, r.Service), r.Storage.Device)
}

// ReplaceLink creates a symbolic link to a device, or replaces the existing one. Readers see either
// the old or the new link.
func ReplaceLink(path, device string) error {
	if to, err := os.Readlink(path); err == nil && to == device {
		return nil
	}
	if err := CheckLinkPath(path); err != nil {
		return fmt.Errorf("link device: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("link device: %w", err)
	}
	// The name has the PID, because a resource agent may create the same link at the same time.
	tmp := filepath.Join(filepath.Dir(path), fmt.Sprintf(".%s.%d", filepath.Base(path), os.Getpid()))
	if err := os.Remove(tmp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("link device: %w", err)
	}
	if err := os.Symlink(device, tmp); err != nil {
		return fmt.Errorf("link device: %w", err)
	}
	if err := os.Rename(tmp, path); err != nil {
		return fmt.Errorf("link device: %w", errors.Join(err, os.Remove(tmp)))
	}
	return nil
}

// CheckLinkPath returns nil if a device link can be created at the path: nothing is there, or
// another symbolic link.
func CheckLinkPath(path string) error {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	case info.Mode()&fs.ModeSymlink == 0:
		return fmt.Errorf("%s: %w", path, ErrNotSymlink)
	}
	return nil
}

// UnlinkDevice removes the service's device link. It removes nothing that is not a symbolic link. It is not an
// error if there is none.
func UnlinkDevice(runDir string, service core.ServiceName) error {
	path := DeviceLink(runDir, service)
	if checkName(service) != nil || CheckLinkPath(path) != nil {
		return nil
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove device link: %w", err)
	}
	return nil
}

// removeDeviceLink removes the link after the volume is unmounted and before it is unmapped. While
// the device is mapped, no later run can have its own link yet. Without the link, Pacemaker's
// Filesystem agent would take a mounted volume for another device, and block the service on all
// nodes.
func (t *teardown) removeDeviceLink() {
	if t.record.checkLaterRun(t.runDir) != nil {
		return
	}
	if err := UnlinkDevice(t.runDir, t.record.Service); err != nil {
		t.result.Reasons = append(t.result.Reasons, err.Error()) // nothing else depends on it
	}
}

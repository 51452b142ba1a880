package watchdog

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

const classDir = "/sys/class/watchdog"

// linux is the running kernel.
type linux struct{}

func (linux) Attribute(name string) (string, error) {
	text, err := os.ReadFile(filepath.Join(classDir, name))
	return trimmed(text), err
}

func (linux) Open(device string) (openDevice, error) {
	fd, err := unix.Open(device, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: device, Err: err}
	}
	return handle(fd), nil
}

// handle is a file descriptor. It is not an os.File, so that no finalizer closes it.
type handle int

func (h handle) Support() (options, boot uint32, err error) {
	info, err := unix.IoctlGetWatchdogInfo(int(h))
	if err != nil {
		return 0, 0, fmt.Errorf("read its features: %w", err)
	}
	// A driver without a boot status returns an error or 0. It can be used nevertheless.
	status, _ := unix.IoctlGetUint32(int(h), unix.WDIOC_GETBOOTSTATUS)
	return info.Options, status, nil
}

func (h handle) SetTimeout(seconds int) error {
	if err := unix.IoctlSetPointerInt(int(h), unix.WDIOC_SETTIMEOUT, seconds); err != nil {
		return fmt.Errorf("set its timeout to %d s: %w", seconds, err)
	}
	return nil
}

func (h handle) Timeout() (int, error) {
	seconds, err := unix.IoctlGetUint32(int(h), unix.WDIOC_GETTIMEOUT)
	if err != nil {
		return 0, fmt.Errorf("read its timeout: %w", err)
	}
	return int(seconds), nil
}

func (h handle) KeepAlive() error { return unix.IoctlWatchdogKeepalive(int(h)) }

func (h handle) Close(magic bool) error {
	var wrote error
	if magic {
		_, wrote = unix.Write(int(h), []byte("V"))
	}
	if err := unix.Close(int(h)); err != nil {
		return err
	}
	return wrote
}

// Found is a watchdog of this machine.
type Found struct {
	Path   string // such as /dev/watchdog0
	Driver string // as the driver calls itself
	Active bool   // a program uses it
	Unfit  string // why keepone can't use it; empty if it can, as far as its name shows
}

// List lists the watchdogs of this machine in order. It opens none of them, because that would start
// it.
func List() []Found { return listIn(classDir) }

func listIn(class string) []Found {
	found, _ := filepath.Glob(filepath.Join(class, "watchdog[0-9]*")) // the pattern is valid
	var devices []Found
	for _, dir := range found {
		driver, _ := os.ReadFile(filepath.Join(dir, "identity")) // a kernel without sysfs attributes has neither
		state, _ := os.ReadFile(filepath.Join(dir, "state"))
		name := strings.TrimSpace(string(driver))
		devices = append(devices, Found{
			Path: "/dev/" + filepath.Base(dir), Driver: name, Active: strings.TrimSpace(string(state)) == "active", Unfit: blocking[name],
		})
	}
	return devices
}

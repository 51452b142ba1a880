package release

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// kernelMounts reads mountinfo. Child processes make the calls that may hang.
type kernelMounts struct{ proc, sys string }

// List implements mountTable.
func (k kernelMounts) List() ([]Mount, error) {
	text, err := os.ReadFile(filepath.Join(k.proc, "self/mountinfo"))
	if err != nil {
		return nil, fmt.Errorf("list mounts: %w", err)
	}
	return ParseMounts(string(text))
}

// Sync implements mountTable.
func (kernelMounts) Sync(ctx context.Context, m Mount) error {
	return inChild(ctx, callSync, m.Path, strconv.Itoa(int(m.Major)), strconv.Itoa(int(m.Minor)))
}

// Thaw implements mountTable.
func (kernelMounts) Thaw(ctx context.Context, m Mount) error {
	return inChildProgram(ctx, cmp.Or(guardProgram(), "/proc/self/exe"), callThaw, m.Path, strconv.Itoa(int(m.Major)), strconv.Itoa(int(m.Minor)))
}

// Unmount implements mountTable. detach removes the mount from view while processes may still use
// it, and aborts a FUSE connection. A volume that was detached does not count as unmounted.
func (kernelMounts) Unmount(ctx context.Context, path string, detach bool) error {
	flags := unix.UMOUNT_NOFOLLOW
	if detach {
		flags |= unix.MNT_DETACH | unix.MNT_FORCE
	}
	return inChild(ctx, callUnmount, path, strconv.Itoa(flags))
}

// UnmountElsewhere implements mountTable.
func (kernelMounts) UnmountElsewhere(ctx context.Context, path string) error {
	return inChildProgram(ctx, cmp.Or(guardProgram(), "/proc/self/exe"), callReplace, path)
}

// FileSystemError implements mountTable. It knows the error counter of ext4, and file systems that
// became read-only after an error. XFS reports errors only to Sync.
func (k kernelMounts) FileSystemError(m Mount) string {
	if m.SuperRO && !m.ReadOnly {
		return "the file system at " + m.Path + " became read-only after an error"
	}
	if m.Type != "ext4" {
		return ""
	}
	name := filepath.Base(m.Source)
	// mountinfo may have another name for a device of the device mapper than sysfs.
	if link, err := os.Readlink(filepath.Join(k.sys, "dev/block", fmt.Sprintf("%d:%d", m.Major, m.Minor))); err == nil {
		name = filepath.Base(link)
	}
	path := filepath.Join(k.sys, "fs/ext4", name, "errors_count")
	text, err := os.ReadFile(path)
	if err != nil {
		return "the error count of the file system at " + m.Path + " can't be read: " + err.Error()
	}
	if count := strings.TrimSpace(string(text)); count != "0" {
		return "the file system at " + m.Path + " has recorded " + count + " errors"
	}
	return ""
}

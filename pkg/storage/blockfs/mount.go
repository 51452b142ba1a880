package blockfs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// Mount mounts the device at dir for a container. It creates dir. The mount is private, so that no
// existing namespace gets a copy that would keep the volume busy. (pkg/node/release handles namespaces
// that get one nevertheless.) The mount replays the file system's journal.
func Mount(ctx context.Context, device, dir, fs string) error {
	flags, options := containerOptions(fs)
	return mount(ctx, device, dir, fs, flags, options)
}

// MountForUnpacking mounts the device at dir for a job that unpacks files, and unmounts before it
// reports success. The file system therefore does not sync each file name.
func MountForUnpacking(ctx context.Context, device, dir, fs string) error {
	flags, options := containerOptions(fs)
	return mount(ctx, device, dir, fs, flags&^unix.MS_DIRSYNC, options)
}

// containerOptions returns the mount options that protect data which the container has synced to disk (I8).
//
// With MS_DIRSYNC, a call that creates, renames or deletes a file returns after its name is on
// disk. POSIX requires a sync of the directory for that, which programs leave out. SQLite, for
// example, commits by deleting its journal, and a journal that is back after a power cut undoes the
// commit. A remount can't change this flag. Before such a call, ext4 would wait up to 15 ms for others to share
// its commit, unless max_batch_time is 0.
//
// ext4 becomes read-only at its first error, so that a volume that was cut off accepts no new writes. XFS shuts
// down without an option. XFS also refuses a second file system with the same UUID, such as a snapshot or a
// restored copy. nouuid allows it, since the image's lock determines which one is the volume.
func containerOptions(fs string) (flags uintptr, options string) {
	flags = unix.MS_NOATIME | unix.MS_DIRSYNC
	switch fs {
	case "ext4":
		options = "errors=remount-ro,data_err=abort,max_batch_time=0"
	case "xfs":
		options = "nouuid"
	}
	return flags, options
}

func mount(ctx context.Context, device, dir, fs string, flags uintptr, options string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create mount point: %w", err)
	}
	if err := privateParent(dir); err != nil {
		return err
	}
	err := bounded(ctx, "mount "+device, func() error {
		if err := unix.Mount(device, dir, fs, flags, options); err != nil {
			return err
		}
		return unix.Mount("", dir, "", unix.MS_PRIVATE, "")
	})
	var failure *fault.Failure
	if err == nil || errors.As(err, &failure) {
		return err
	}
	block, readErr := readHead(ctx, device)
	return mountError(device, dir, fs, err, block, readErr)
}

// privateParent makes sure that a mount below the parent directory does not propagate to other
// namespaces before it is made private itself. Only a shared parent needs this.
func privateParent(dir string) error {
	_, err := MakePrivate(filepath.Dir(dir))
	return err
}

// MakePrivate makes parent a mount of its own, bound to itself, from which mounts do not propagate.
// It does nothing if they would not anyway. The caller must unmount what was bound.
//
// It also binds nothing if there are mounts below parent, as those of a cluster manager. The bind
// would hide them from the process that must write them back and unmount them, and a recursive bind
// would mount them twice. A mount that propagates does no harm, since pkg/node/release removes its
// copies.
func MakePrivate(parent string) (bound bool, err error) {
	mounts, err := readMounts()
	if err != nil {
		return false, fmt.Errorf("read mounts: %w", err)
	}
	if !sharedAt(mounts, parent) || mountedBelow(mounts, parent) {
		return false, nil
	}
	if err := unix.Mount(parent, parent, "", unix.MS_BIND, ""); err != nil {
		return false, fmt.Errorf("bind %s to itself: %w", parent, err)
	}
	if err := unix.Mount("", parent, "", unix.MS_PRIVATE, ""); err != nil {
		return true, fmt.Errorf("make %s private: %w", parent, err)
	}
	return true, nil
}

// readMounts returns the mounts of this process, in the kernel's order.
func readMounts() ([]*mountinfo.Info, error) {
	file, err := os.Open("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	return mountinfo.GetMountsFromReader(file, nil)
}

// sharedAt reports whether the mount that contains path propagates to other mounts. Of two mounts at the
// same mount point, the later one hides the earlier one.
func sharedAt(mounts []*mountinfo.Info, path string) bool {
	var closest *mountinfo.Info
	for _, m := range mounts {
		if !covers(m.Mountpoint, path) {
			continue
		}
		if closest == nil || len(m.Mountpoint) >= len(closest.Mountpoint) {
			closest = m
		}
	}
	if closest == nil {
		return false
	}
	return slices.ContainsFunc(strings.Fields(closest.Optional), func(field string) bool {
		return strings.HasPrefix(field, "shared:")
	})
}

func mountedBelow(mounts []*mountinfo.Info, parent string) bool {
	return slices.ContainsFunc(mounts, func(m *mountinfo.Info) bool {
		return strings.HasPrefix(m.Mountpoint, parent+"/")
	})
}

func covers(at, path string) bool {
	return at == "/" || path == at || strings.HasPrefix(path, at+"/")
}

// Unmount unmounts dir, never lazily: after a lazy unmount it is unknown when the last write is
// done. EBUSY means that a process still uses it.
func Unmount(ctx context.Context, dir string) error {
	err := bounded(ctx, "unmount "+dir, func() error { return unix.Unmount(dir, unix.UMOUNT_NOFOLLOW) })
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
		return nil // not mounted
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", dir, err)
	}
	return nil
}

// Limits below which a volume counts as full: a container needs more than that to start. The last
// few inodes may not be usable, and a cleanup after a failed start frees some.
const (
	FullBelow   = 1 << 20 // bytes
	inodesBelow = 16
)

// Full reports whether the file system mounted at dir has almost no space or no inodes left.
func Full(ctx context.Context, dir string) bool {
	var st unix.Statfs_t
	if err := bounded(ctx, "stat "+dir, func() error { return unix.Statfs(dir, &st) }); err != nil {
		return false
	}
	return st.Bavail*uint64(st.Bsize) < FullBelow || (st.Files > 0 && st.Ffree < inodesBelow)
}

package blockfs

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// growSlack is the part of a device that a complete file system may leave unused.
const growSlack = 1 << 20

// Grow makes the file system that is mounted at dir as large as its device, while it is in use. It returns false
// if there was nothing to do. The kernel does the work: resize2fs and xfs_growfs would need the mount to be in
// their own mount namespace.
func Grow(ctx context.Context, device, dir, fs string) (grown bool, err error) {
	size, err := DeviceSize(device)
	if err != nil {
		return false, err
	}
	err = bounded(ctx, "grow the file system at "+dir, func() error {
		mounted, err := os.Open(dir)
		if err != nil {
			return err
		}
		defer func() { _ = mounted.Close() }()
		if fs == "xfs" {
			grown, err = growXFS(mounted, size)
			return err
		}
		block, err := readHead(ctx, device)
		if err != nil {
			return storageProblem(device, err)
		}
		grown, err = growExt4(mounted, block, size)
		return err
	})
	var failure *fault.Failure
	switch {
	case err == nil:
		return grown, nil
	case errors.As(err, &failure): // the call may still run, and set grown
		return false, err
	}
	return false, growError(fs, dir, err)
}

func growError(fs, dir string, err error) error {
	what := fmt.Sprintf("the kernel does not grow the file system %s at %s: %v", fs, dir, err)
	if fs == "ext4" && errors.Is(err, unix.EPERM) {
		return fail(fault.CodeFileSystem, "%s. It has recorded errors, or keeponed lacks the capability CAP_SYS_RESOURCE: see `journalctl -k`", what)
	}
	return fail(fault.CodeFileSystem, "%s: see `journalctl -k`", what)
}

// DeviceSize returns the size of a block device. It does not open the device, which could keep a stop
// from removing it.
func DeviceSize(device string) (uint64, error) {
	text, err := os.ReadFile(filepath.Join("/sys/class/block", filepath.Base(device), "size"))
	if err != nil {
		return 0, fmt.Errorf("read size of %s: %w", device, err)
	}
	sectors, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read size of %s: %w", device, err)
	}
	const sector = 512
	return sectors * sector, nil
}

// ext4Size returns the size of a file system and of its blocks from the device's first block.
func ext4Size(block []byte) (size, blockSize uint64, err error) {
	const super, has64bit = 1024, 0x80
	if detect(block) != "ext4" {
		return 0, 0, fail(fault.CodeFileSystem, "the device contains no ext4 file system")
	}
	word := func(at int) uint64 { return uint64(binary.LittleEndian.Uint32(block[super+at:])) }
	blocks := word(0x4)
	if word(0x60)&has64bit != 0 {
		blocks |= word(0x150) << 32
	}
	shift := word(0x18)
	if shift > 6 { // 64 KiB, the largest that ext4 has
		return 0, 0, fail(fault.CodeFileSystem, "the superblock of ext4 has a wrong block size")
	}
	blockSize = 1024 << shift
	return blocks * blockSize, blockSize, nil
}

// Requests of the kernel's uapi headers that golang.org/x/sys does not have.
const (
	ext4ResizeFS    = 0x40086610 // EXT4_IOC_RESIZE_FS: the number of blocks
	xfsGeometry     = 0x80705864 // XFS_IOC_FSGEOMETRY_V1
	xfsGrowFSData   = 0x4010586e // XFS_IOC_FSGROWFSDATA
	loopSetCapacity = 0x4c07     // LOOP_SET_CAPACITY
)

func ioctl(f *os.File, request uintptr, argument unsafe.Pointer) error {
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(argument)); errno != 0 {
		return errno
	}
	return nil
}

// growExt4 asks the kernel to grow the file system to the size of the device. The superblock on the device may be
// older than the mounted one, in which case the kernel finds nothing to do.
func growExt4(mounted *os.File, block []byte, device uint64) (bool, error) {
	size, blockSize, err := ext4Size(block)
	if err != nil || size+growSlack > device {
		return false, err
	}
	blocks := device / blockSize
	return true, ioctl(mounted, ext4ResizeFS, unsafe.Pointer(&blocks))
}

// xfsGeom is struct xfs_fsop_geom_v1.
type xfsGeom struct {
	BlockSize, _, _, _, _, _, _, InodePercent uint32
	DataBlocks                                uint64
	_                                         [72]byte
}

func growXFS(mounted *os.File, device uint64) (bool, error) {
	var has xfsGeom
	if err := ioctl(mounted, xfsGeometry, unsafe.Pointer(&has)); err != nil {
		return false, err
	}
	size := has.DataBlocks * uint64(has.BlockSize)
	if size+growSlack > device {
		return false, nil
	}
	order := struct {
		blocks       uint64
		inodePercent uint32
		_            uint32
	}{device / uint64(has.BlockSize), has.InodePercent, 0}
	return true, ioctl(mounted, xfsGrowFSData, unsafe.Pointer(&order))
}

// loopGrowPause is the interval at which the size of a loop device's file is polled.
const loopGrowPause = 20 * time.Millisecond

// GrowLoop waits until the file of a loop device has the given size, and resizes the device to match.
func GrowLoop(ctx context.Context, device, path string, size uint64) error {
	for {
		var file unix.Statx_t
		err := bounded(ctx, "grow "+device, func() error {
			// The loop driver uses the size that the kernel has cached for the file.
			if err := unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_FORCE_SYNC, unix.STATX_SIZE, &file); err != nil {
				return err
			}
			loop, err := os.Open(device)
			if err != nil {
				return err
			}
			defer func() { _ = loop.Close() }()
			return ioctl(loop, loopSetCapacity, nil)
		})
		if err != nil {
			return fmt.Errorf("grow %s: %w", device, err)
		}
		has, err := DeviceSize(device)
		if err != nil || has >= size {
			return err
		}
		if clock.Pause(ctx, loopGrowPause) != nil {
			return fail(fault.CodeUnknown, "%s has %d MiB instead of %d: its file has %d MiB", device, has>>20, size>>20, file.Size>>20)
		}
	}
}

// Usage is the space of a mounted file system in bytes.
type Usage struct {
	Size uint64 // without its own data, such as the journal
	Used uint64
	Free uint64 // for users other than root
}

// UsageOf returns the usage of the file system at dir. It reads nothing from the device.
func UsageOf(ctx context.Context, dir string) (Usage, error) {
	var st unix.Statfs_t
	if err := bounded(ctx, "stat "+dir, func() error { return unix.Statfs(dir, &st) }); err != nil {
		return Usage{}, fmt.Errorf("read usage of %s: %w", dir, err)
	}
	block := uint64(st.Bsize)
	return Usage{Size: st.Blocks * block, Used: (st.Blocks - st.Bfree) * block, Free: st.Bavail * block}, nil
}

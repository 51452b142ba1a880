package release

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Over a kernel mapping there are devices of the device mapper: one that refuses all requests after
// an error, and maybe a cache. Their UUIDs are their names, and have the service. So they can be
// found without a record.
const layerPrefix = "keepone-"

// DeviceMapperName returns the name of the device that carries the volume's file system over a
// kernel mapping. The names of devices below it have a suffix of letters.
func DeviceMapperName(service core.ServiceName, epoch core.Epoch) string {
	return layerPrefix + string(service) + "-" + strconv.FormatUint(uint64(epoch), 10)
}

// parseLayerName returns the service of a device. top is false for a device below another one. ours
// is false if keepone did not create the device.
func parseLayerName(uuid string) (service core.ServiceName, top, ours bool) {
	rest, ours := strings.CutPrefix(strings.TrimSpace(uuid), layerPrefix)
	top = true
	i := strings.LastIndexByte(rest, '-')
	if i > 0 && !isNumber(rest[i+1:]) {
		rest, top = rest[:i], false
		i = strings.LastIndexByte(rest, '-')
	}
	if !ours || i <= 0 || !isNumber(rest[i+1:]) {
		return "", false, false
	}
	return core.ServiceName(rest[:i]), top, true
}

func isNumber(text string) bool {
	_, err := strconv.ParseUint(text, 10, 64)
	return err == nil
}

// findLayers lists a service's devices of the device mapper. The one that carries the file system
// is the first.
func (k kernelDevices) findLayers(service core.ServiceName) ([]string, error) {
	files, err := filepath.Glob(filepath.Join(k.sys, "block/dm-*/dm/uuid"))
	if err != nil {
		return nil, fmt.Errorf("list device mapper: %w", err)
	}
	var tops, below []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("list device mapper: %w", err)
		}
		device := filepath.Join(k.dev, filepath.Base(filepath.Dir(filepath.Dir(file))))
		switch of, top, ours := parseLayerName(string(text)); {
		case !ours || of != service:
		case top:
			tops = append(tops, device)
		default:
			below = append(below, device)
		}
	}
	return append(tops, below...), nil
}

// imageBelow returns the kernel mapping below a cache. A cache still serves reads when the storage client was cut
// off. For a device without a cache it returns the device itself.
func (k kernelDevices) imageBelow(device string) string {
	slaves := filepath.Join(k.sys, "block", filepath.Base(device), "slaves")
	cached, _ := filepath.Glob(filepath.Join(slaves, "dm-*"))
	mapped, _ := filepath.Glob(filepath.Join(slaves, "rbd*"))
	if len(mapped) == 0 || len(cached) == 0 {
		return device
	}
	return filepath.Join(k.dev, filepath.Base(mapped[0]))
}

// removeLayer removes a device if it still belongs to the service. Its number may have become
// another device's since it was found.
func (k kernelDevices) removeLayer(ctx context.Context, device string, service core.ServiceName) error {
	text, err := os.ReadFile(filepath.Join(k.sys, "block", filepath.Base(device), "dm/uuid"))
	if of, _, ours := parseLayerName(string(text)); err != nil || !ours || of != service {
		return ignoreErrno(err, unix.ENOENT)
	}
	err = inChild(ctx, callRemoveDM, filepath.Join(k.dev, "mapper/control"), strings.TrimSpace(string(text)))
	if errors.Is(err, unix.ENOTEMPTY) {
		return fmt.Errorf("%s has writes that are not in the image, because its mode was changed to writeback: flush it first (dmsetup table, lvmcache(7))", device)
	}
	return err
}

// childRemoveDM removes a device by its UUID. It refuses to remove a cache that has blocks which
// are not in the image: an operator has changed its mode to writeback, and must flush it first
// (I8).
func childRemoveDM(args []string) error {
	if len(args) != 2 {
		return unix.EINVAL
	}
	control, err := unix.Open(args[0], unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	status, err := callDeviceMapper(control, unix.DM_TABLE_STATUS, args[1], unix.DM_NOFLUSH_FLAG, nil)
	if err == nil && hasDirtyBlocks(status) {
		return unix.ENOTEMPTY
	}
	if err == nil {
		_, err = callDeviceMapper(control, unix.DM_DEV_REMOVE, args[1], 0, nil)
	}
	return ignoreErrno(err, unix.ENXIO) // it does not exist
}

// failLayers makes the device that carries the file system fail all its paths, which are the cache
// and the image. Otherwise a request that fails on one path is tried on the other, for up to a
// minute each.
func (k kernelDevices) failLayers(ctx context.Context, service core.ServiceName) error {
	devices, err := k.findLayers(service)
	errs := []error{err}
	for _, device := range devices {
		dir := filepath.Join(k.sys, "block", filepath.Base(device))
		uuid, err := os.ReadFile(filepath.Join(dir, "dm/uuid"))
		if _, top, _ := parseLayerName(string(uuid)); err != nil || !top {
			continue
		}
		paths, _ := filepath.Glob(filepath.Join(dir, "slaves/*/dev"))
		for _, path := range paths {
			number, err := os.ReadFile(path)
			if err == nil {
				err = inChild(ctx, callMessageDM, filepath.Join(k.dev, "mapper/control"), strings.TrimSpace(string(uuid)), "fail_path "+strings.TrimSpace(string(number)))
			}
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

func childMessageDM(args []string) error {
	if len(args) != 3 {
		return unix.EINVAL
	}
	control, err := unix.Open(args[0], unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err == nil {
		_, err = callDeviceMapper(control, unix.DM_TARGET_MSG, args[1], 0, append(make([]byte, unsafe.Sizeof(unix.DmTargetMsg{})), args[2]...)) // for the target at sector 0
	}
	return ignoreErrno(err, unix.ENXIO)
}

// callDeviceMapper makes an ioctl about the device with the UUID. It returns what the kernel has
// written after the header. A table has one target.
func callDeviceMapper(control int, request uint, uuid string, flags uint32, payload []byte) ([]byte, error) {
	const size = 16 << 10
	buf := make([]uint64, size/8) // the kernel's structs need this alignment
	head := (*unix.DmIoctl)(unsafe.Pointer(&buf[0]))
	head.Version = [3]uint32{unix.DM_VERSION_MAJOR}
	head.Data_size = uint32(size)
	head.Data_start = unix.SizeofDmIoctl
	head.Flags = flags
	if len(uuid) >= len(head.Uuid) {
		return nil, unix.EINVAL
	}
	copy(head.Uuid[:], uuid)
	answer := unsafe.Slice((*byte)(unsafe.Pointer(&buf[0])), size)
	copy(answer[unix.SizeofDmIoctl:], payload)
	if request == unix.DM_TABLE_LOAD {
		head.Target_count = 1
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(control), uintptr(request), uintptr(unsafe.Pointer(head))); errno != 0 {
		return nil, errno
	}
	return answer[head.Data_start:], nil
}

// hasDirtyBlocks reads the response to DM_TABLE_STATUS.
func hasDirtyBlocks(status []byte) bool {
	target := (*unix.DmTargetSpec)(unsafe.Pointer(&status[0]))
	return unix.ByteSliceToString(target.Target_type[:]) == "cache" && isCacheDirty(unix.ByteSliceToString(status[unix.SizeofDmTargetSpec:]))
}

// isCacheDirty reads the status of a cache. Its eleventh word is the number of blocks that are not
// in the image. The status of a failed cache has one word. keepone creates writethrough caches,
// which never have such blocks.
func isCacheDirty(status string) bool {
	const count = 10
	fields := strings.Fields(status)
	return len(fields) > count && fields[count] != "0"
}

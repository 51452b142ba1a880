package release

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

// deviceQuery describes the block device of a volume.
type deviceQuery struct {
	service    core.ServiceName
	kind       Kind
	device     string // as recorded. Empty if the record has none
	file       string // backing file of the loop device
	connection uint32 // FUSE connection of that file. 0: there is none
	pool       string
	namespace  string
	image      string
	address    string // of the kernel mapping's client. Empty if the record has none
}

func (r Record) deviceQuery() deviceQuery {
	s := r.Storage
	return deviceQuery{
		service: r.Service, kind: s.Kind, device: s.Device, file: filepath.Join(s.FuseDir, "image"),
		pool: s.Pool, namespace: s.Namespace, image: s.Image, address: s.Address,
	}
}

// namesDevice reports whether the query names a device. Otherwise it means nothing that none is
// found.
func (q deviceQuery) namesDevice() bool {
	switch q.kind {
	case KindKRBD:
		return q.pool != "" && q.image != ""
	case KindLoop:
		return q.file != "image" // the bare name is what is left if the record has no FUSE directory
	case KindLUN:
		return true
	}
	return false
}

// kernelDevices reads sysfs. Child processes make the calls that may hang.
type kernelDevices struct {
	sys, dev    string
	readProgram func() string // a program that starts faster than this one and can read a block too. "": none
}

// Find implements deviceTable. It lists the devices in the order in which they must be detached.
func (k kernelDevices) Find(ctx context.Context, want deviceQuery) ([]string, error) {
	if want.kind == KindKRBD {
		layers, err1 := k.findLayers(want.service)
		mapped, err2 := k.findRBD(want)
		return append(layers, mapped...), errors.Join(err1, err2)
	}
	if want.kind == KindLUN {
		return k.findOnLUN(want.service)
	}
	return k.findLoops(ctx, want)
}

// findLoops finds loop devices by their backing file. Other mount namespaces may have another file
// at the same path, so the FUSE connection must match too.
func (k kernelDevices) findLoops(ctx context.Context, want deviceQuery) ([]string, error) {
	files, err := filepath.Glob(filepath.Join(k.sys, "block/loop*/loop/backing_file"))
	if err != nil {
		return nil, fmt.Errorf("list loop devices: %w", err)
	}
	var found []string
	var errs []error
	for _, file := range files {
		text, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		device := filepath.Join(k.dev, filepath.Base(filepath.Dir(filepath.Dir(file))))
		samePath := backingFile(text) == want.file
		if !samePath && device != want.device {
			continue
		}
		ours, err := k.backedBy(ctx, device, want, samePath)
		if err != nil {
			errs = append(errs, err)
		}
		if ours {
			found = append(found, device)
		}
	}
	return found, errors.Join(errs...)
}

// backedBy queries a loop device for the FUSE connection of its file. That may hang or fail when the connection is
// dead. Then the device matches if both its name and its path are as recorded.
func (kernelDevices) backedBy(ctx context.Context, device string, want deviceQuery, samePath bool) (bool, error) {
	recorded := device == want.device && samePath
	if want.connection == 0 {
		return recorded, nil
	}
	ctx, cancel := context.WithTimeout(ctx, backedByTimeout)
	defer cancel()
	err := inChild(ctx, callBackedBy, device, strconv.FormatUint(uint64(want.connection), 10))
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, unix.ENODEV):
		return false, nil
	case recorded:
		return true, nil
	default:
		return false, fmt.Errorf("identify %s: %w", device, err)
	}
}

// findRBD finds kernel mappings by pool, namespace, image and client address. The number of a
// recorded device may be another image's by now. Mappings of snapshots are left alone, since they
// may be backups. So are those of other clients: an operator may be repairing the volume.
func (k kernelDevices) findRBD(want deviceQuery) ([]string, error) {
	dirs, err := filepath.Glob(filepath.Join(k.sys, "bus/rbd/devices/*"))
	if err != nil {
		return nil, fmt.Errorf("list rbd devices: %w", err)
	}
	var found []string
	for _, dir := range dirs {
		has := map[string]string{}
		for _, name := range []string{"pool", "name", "pool_ns", "current_snap", "client_addr"} {
			text, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil && !errors.Is(err, fs.ErrNotExist) { // it was removed, or an older kernel lacks this file
				return found, fmt.Errorf("read rbd device: %w", err)
			}
			has[name] = strings.TrimSpace(string(text))
		}
		live := has["current_snap"] == "-" || has["current_snap"] == ""
		ours := want.address == "" || has["client_addr"] == want.address || has["client_addr"] == ""
		isSameImage := has["pool"] == want.pool && has["pool_ns"] == want.namespace && has["name"] == want.image
		if isSameImage && live && ours {
			found = append(found, filepath.Join(k.dev, "rbd"+filepath.Base(dir)))
		}
	}
	return found, nil
}

// Detach implements deviceTable.
func (k kernelDevices) Detach(ctx context.Context, device string, want deviceQuery) error {
	if uuid := k.uuid(device); want.kind == KindLUN && strings.HasPrefix(uuid, "LVM-") {
		return k.removeLogical(ctx, device, uuid, want.service)
	}
	if strings.HasPrefix(filepath.Base(device), "dm-") {
		return k.removeLayer(ctx, device, want.service)
	}
	id, isRBD := strings.CutPrefix(filepath.Base(device), "rbd")
	if !isRBD {
		backing := filepath.Join(k.sys, "block", filepath.Base(device), "loop/backing_file")
		return inChild(ctx, callDetach, device, strconv.FormatUint(uint64(want.connection), 10), backing, want.file)
	}
	remove := filepath.Join(k.sys, "bus/rbd/remove_single_major")
	if _, err := os.Stat(remove); err != nil {
		remove = filepath.Join(k.sys, "bus/rbd/remove")
	}
	return inChild(ctx, callRemoveRBD, remove, id)
}

// Number implements deviceTable.
func (kernelDevices) Number(device string) (major, minor uint32, err error) {
	var st unix.Stat_t
	if err := unix.Stat(device, &st); err != nil {
		return 0, 0, fmt.Errorf("read number of %s: %w", device, err)
	}
	return unix.Major(st.Rdev), unix.Minor(st.Rdev), nil
}

// Read implements deviceTable. It reads the device, which refuses reads after a write has failed,
// and also the image below its cache.
func (k kernelDevices) Read(ctx context.Context, device string) error {
	for _, device := range slices.Compact([]string{device, k.imageBelow(device)}) {
		if err := k.readBlock(ctx, device); err != nil {
			return err
		}
	}
	return nil
}

// readBlock repeats with this program what readProgram could not read: that may be of another
// version and not know the call.
func (k kernelDevices) readBlock(ctx context.Context, device string) error {
	if program := k.readProgram(); program != "" {
		if err := inChildProgram(ctx, program, callRead, device); err == nil || ctx.Err() != nil {
			return err
		}
	}
	return inChild(ctx, callRead, device)
}

// RemoveLoop implements deviceTable. The kernel refuses to remove a device that is in use. A free
// device that remains does no harm.
func (k kernelDevices) RemoveLoop(ctx context.Context, device string) {
	if n, isLoop := strings.CutPrefix(filepath.Base(device), "loop"); isLoop {
		_ = inChild(ctx, callRemoveLoop, filepath.Join(k.dev, "loop-control"), n)
	}
}

// Abort implements deviceTable. Calls into a FUSE file system fail at once, also those that hang.
// For a kernel mapping, only new requests fail. Those on their way keep the kernel's own timeout.
func (k kernelDevices) Abort(ctx context.Context, want deviceQuery) error {
	if want.kind.ByKernel() {
		return k.failLayers(ctx, want.service)
	}
	if want.connection == 0 {
		return nil
	}
	path := filepath.Join(k.sys, "fs/fuse/connections", strconv.FormatUint(uint64(want.connection), 10), "abort")
	err := os.WriteFile(path, []byte("1"), 0)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("abort FUSE connection: %w", err)
	}
	return nil
}

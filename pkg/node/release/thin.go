package release

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

// A thin volume on a LUN has devices of LVM between the layers. A backup, a rehearsal or an operator may have
// activated more of them. A stop removes them without LVM, which may hang.

// findOnLUN lists the layers of a service with the devices of LVM over them, each before those below it.
func (k kernelDevices) findOnLUN(service core.ServiceName) ([]string, error) {
	layers, err := k.findLayers(service)
	var all []string
	var add func(device string)
	add = func(device string) {
		if slices.Contains(all, device) {
			return
		}
		for _, holder := range k.holders(device) {
			if strings.HasPrefix(k.uuid(holder), "LVM-") {
				add(holder)
			}
		}
		all = append(all, device)
	}
	for _, layer := range layers {
		add(layer)
	}
	return all, err
}

func (k kernelDevices) holders(device string) (all []string) {
	found, _ := filepath.Glob(filepath.Join(k.sys, "block", filepath.Base(device), "holders/*"))
	for _, holder := range found {
		all = append(all, filepath.Join(k.dev, filepath.Base(holder)))
	}
	return all
}

// uuid returns "" for a device that is gone.
func (k kernelDevices) uuid(device string) string {
	text, _ := os.ReadFile(filepath.Join(k.sys, "block", filepath.Base(device), "dm/uuid"))
	return strings.TrimSpace(string(text))
}

// removeLogical removes a device of LVM if it is still over the service's LUN. One that a process has open is cut
// off (I7). The service's own volume is never cut off while it is mounted, because it has a holder then (I8).
func (k kernelDevices) removeLogical(ctx context.Context, device, uuid string, service core.ServiceName) error {
	all, err := k.findOnLUN(service)
	if err != nil || !slices.Contains(all, device) || k.uuid(device) != uuid {
		return err
	}
	if len(k.holders(device)) > 0 {
		return errors.New(device + " is in use by another device")
	}
	return inChild(ctx, callCutDM, filepath.Join(k.dev, "mapper/control"), uuid)
}

// childCutDM removes a device. If it is open, it fails all requests from now on, and goes with its last user.
func childCutDM(args []string) error {
	if len(args) != 2 {
		return unix.EINVAL
	}
	control, err := unix.Open(args[0], unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if _, err = callDeviceMapper(control, unix.DM_DEV_REMOVE, args[1], 0, nil); !errors.Is(err, unix.EBUSY) {
		return ignoreErrno(err, unix.ENXIO)
	}
	table := make([]byte, unix.SizeofDmTargetSpec+8) // one target of one sector, without parameters
	binary.NativeEndian.PutUint64(table[8:], 1)
	copy(table[24:], "error")
	if _, err = callDeviceMapper(control, unix.DM_TABLE_LOAD, args[1], 0, table); err == nil {
		_, err = callDeviceMapper(control, unix.DM_DEV_SUSPEND, args[1], unix.DM_SKIP_LOCKFS_FLAG|unix.DM_NOFLUSH_FLAG, nil) // resumes
	}
	if err == nil {
		_, err = callDeviceMapper(control, unix.DM_DEV_REMOVE, args[1], unix.DM_DEFERRED_REMOVE, nil)
	}
	return ignoreErrno(err, unix.ENXIO)
}

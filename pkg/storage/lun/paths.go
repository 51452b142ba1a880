package lun

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// path is one way from this node to the LUN.
type path struct {
	name    string // such as sda
	block   string // its device
	generic string // the device of the driver sg, whose commands a process can abandon. Without that driver: block
	running bool   // the kernel has not noticed that it is down
	standby bool   // it accepts reservations, but reads and writes no blocks
}

// Names of the device mapper. release.DeviceMapperName has the first part of a service's device.
const (
	deviceSuffix = "-lun"
	jobPrefix    = "keeponejob-"
	readerPrefix = "keeponeread-" // it is read-only
)

// layout is how the kernel has the LUN.
type layout struct {
	sys       string
	paths     []path
	multipath string   // dm-N of multipathd; empty if there is none
	own       []string // dm-N of keepone
	foreign   []string // descriptions of its other users
}

func (l layout) read(device, file string) string {
	text, _ := os.ReadFile(filepath.Join(l.sys, "block", device, file)) // it has not that file, or is gone
	return strings.TrimSpace(string(text))
}

func (l layout) list(device, pattern string) (names []string) {
	found, _ := filepath.Glob(filepath.Join(l.sys, "block", device, pattern))
	for _, file := range found {
		names = append(names, filepath.Base(file))
	}
	return names
}

// sizeOf returns the size that the kernel has for a device, or 0.
func (l layout) sizeOf(device string) uint64 {
	sectors, _ := strconv.ParseUint(l.read(device, "size"), 10, 64)
	return sectors * 512
}

// largestPath returns the size of the LUN. A standby path may have the size 0.
func (l layout) largestPath() (size uint64) {
	for _, p := range l.paths {
		size = max(size, l.sizeOf(p.name))
	}
	return size
}

// named returns the dm-N with a name, or "".
func (l layout) named(name string) string {
	for _, device := range l.list("", "dm-*") {
		if l.read(device, "dm/name") == name {
			return device
		}
	}
	return ""
}

// poolBelow returns the name of the thin pool that a device uses, or "".
func (l layout) poolBelow(device string) string {
	if strings.HasSuffix(l.read(device, "dm/uuid"), "-tpool") {
		return l.read(device, "dm/name")
	}
	if below := l.list(device, "slaves/dm-*"); len(below) == 1 {
		return l.poolBelow(below[0])
	}
	return ""
}

// readLayout reads only sysfs, and so does not hang.
func readLayout(sys, lun string) layout {
	l := layout{sys: sys}
	for _, name := range l.list("", "sd*") {
		if l.nameOf(name) != lun {
			continue
		}
		p := path{name: name, block: "/dev/" + name, generic: "/dev/" + name, running: l.read(name, "device/state") == "running"}
		if generic := l.list(name, "device/scsi_generic/*"); len(generic) > 0 {
			p.generic = "/dev/" + generic[0]
		}
		l.paths = append(l.paths, p)
	}
	for _, p := range l.paths {
		l.addHolders(p.name)
	}
	return l
}

func (l *layout) addHolders(device string) {
	for _, holder := range slices.Concat(l.list(device, "holders/*"), l.list(device, device+"*/holders/*")) {
		// The kernel drops the name and the UUID of a device that it removes, and lists it as a holder a little longer.
		// Nothing has that device open. The name is read last, because a device may have no UUID.
		uuid := l.read(holder, "dm/uuid")
		name := l.read(holder, "dm/name")
		if strings.HasPrefix(holder, "dm-") && uuid == "" && name == "" {
			continue
		}
		foreignPath := slices.ContainsFunc(l.list(holder, "slaves/*"), func(slave string) bool {
			return !slices.ContainsFunc(l.paths, func(p path) bool { return p.name == slave })
		})
		switch {
		case holder == l.multipath || slices.Contains(l.own, holder) || strings.HasPrefix(uuid, readerPrefix):
		case strings.HasPrefix(uuid, "mpath-") && l.multipath == "" && !foreignPath:
			l.multipath = holder
			l.addHolders(holder)
		case strings.HasPrefix(uuid, "keepone-") && strings.HasSuffix(uuid, deviceSuffix), strings.HasPrefix(uuid, jobPrefix):
			l.own = append(l.own, holder)
		case strings.HasPrefix(uuid, "mpath-"):
			l.foreign = append(l.foreign, fmt.Sprintf("the multipath device %s, which has other paths too: see `multipath -ll`", name))
		case strings.HasPrefix(uuid, "LVM-"):
			l.foreign = append(l.foreign, fmt.Sprintf("the logical volume %s: `vgchange -an` deactivates its group", name))
		case strings.HasPrefix(holder, "md"):
			l.foreign = append(l.foreign, fmt.Sprintf("the RAID %s: `mdadm --stop /dev/%[1]s` stops it", holder))
		default:
			l.foreign = append(l.foreign, fmt.Sprintf("the device %s %s: see `lsblk`", holder, name))
		}
	}
}

// Found is a LUN of this node.
type Found struct {
	Name  string // as the cluster document has it
	Size  uint64
	Paths int
}

// List returns the LUNs of iSCSI, Fibre Channel and SAS that have no partitions, and that only multipathd uses.
func List(sys string) (all []Found) {
	disks := layout{sys: sys}
	for _, disk := range disks.list("", "sd*") {
		name := disks.nameOf(disk)
		at, _ := filepath.EvalSymlinks(filepath.Join(sys, "block", disk)) // one that is gone has no transport
		shared := strings.Contains(at, "/session") || strings.Contains(at, "/rport-") || strings.Contains(at, "/end_device-")
		if name == "" || !shared {
			continue
		}
		l := readLayout(sys, name)
		isUnused := len(l.foreign)+len(l.own)+len(l.list(disk, disk+"*")) == 0
		if len(l.paths) > 0 && l.paths[0].name == disk && isUnused {
			all = append(all, Found{name, l.largestPath(), len(l.paths)})
		}
	}
	return all
}

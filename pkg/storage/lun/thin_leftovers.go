package lun

import (
	"context"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/program"
)

// A stop cuts off a logical volume that a process has open. The device then fails all requests, and keeps its name
// and its UUID until the process closes it. LVM takes such a leftover for an active volume.

// leftoverPrefix begins the name of a leftover that was renamed. It has no hyphen, because udev would then create a
// directory for a volume group.
const leftoverPrefix = "keeponecut_"

// isLeftover reports whether the device of a logical volume was cut off, so that its table uses no other device.
func (l layout) isLeftover(device string) bool {
	return len(l.list(device, "slaves/*")) == 0 && !l.lacksTable(device)
}

// lacksTable reports whether a device has never had an active table. LVM creates a device before it loads the table, so a
// killed command can leave one.
func (l layout) lacksTable(device string) bool { return l.read(device, "size") == "0" }

// removeUnfinished removes the group's devices that have no table, because LVM would take them for active volumes. Nothing
// can have written through them.
func (t Thin) removeUnfinished(ctx context.Context) error {
	for _, device := range t.u.list("", "dm-*") {
		name := t.u.read(device, "dm/name")
		if strings.HasPrefix(name, t.mapperName("")) && t.u.lacksTable(device) {
			if err := t.u.dmsetup(ctx, name, "remove", "--retry"); err != nil {
				return fmt.Errorf("remove the device %s, which an interrupted LVM command has left: %w", name, err)
			}
		}
	}
	return nil
}

// leftovers returns the dm-N of the group's logical volumes that were cut off.
func (t Thin) leftovers() []string {
	var found []string
	for _, device := range t.u.list("", "dm-*") {
		isInGroup := strings.HasPrefix(t.u.read(device, "dm/name"), t.mapperName(""))
		if isInGroup && t.u.isLeftover(device) {
			found = append(found, device)
		}
	}
	return found
}

// renameLeftovers frees the name of an earlier group on this LUN, because LVM refuses to create a group whose
// directory exists in /dev. The leftovers stay cut off.
func (t Thin) renameLeftovers(ctx context.Context) error {
	for _, device := range t.leftovers() {
		name := t.u.read(device, "dm/name")
		if name == "" { // its process has closed it meanwhile
			continue
		}
		_, err := program.Run(ctx, "dmsetup", "rename", name, leftoverPrefix+strings.TrimPrefix(device, "dm-"))
		if err != nil && t.u.named(name) != "" {
			return fmt.Errorf("rename the device %s of the earlier volume: %w", name, err)
		}
	}
	return nil
}

// checkLeftovers returns the error with which a start on this node would refuse the volume, or nil.
func (u *Unit) checkLeftovers(h Header) error {
	if h.Group == "" {
		return nil
	}
	return Thin{u: u, header: h}.refuseLeftover(volumeName)
}

// refuseLeftover returns an error if a logical volume is a leftover. LVM must not load its table again, because the
// process that has it open could then write to the volume of a later start (I6).
func (t Thin) refuseLeftover(name string) error {
	device := t.u.named(t.mapperName(name))
	if device == "" || !t.u.isLeftover(device) {
		return nil
	}
	return fmt.Errorf("this node can't use the logical volume %s, because it has been open since the service stopped here: "+
		"stop the process or remove the mount that `fuser -vm /dev/%s` lists", t.path(name), device)
}

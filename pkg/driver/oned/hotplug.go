package oned

import (
	"context"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
)

// Hotplug is the disk or network interface that is being attached to a VM, or detached from it. OpenNebula marks both
// operations alike.
type Hotplug struct {
	// Device is the target of the disk, or the MAC address of the interface. It is empty if there is no such operation, or if
	// it is about a PCI device or an alias.
	Device string
	// NeedsCopyBack means that the disk is persistent, and that its newest data may be only in the VM's directory.
	NeedsCopyBack bool
}

// inPlaceDrivers are the values of TM_MAD with which a VM writes to a persistent image itself.
var inPlaceDrivers = []string{"ceph", "shared", "qcow2"}

func (d vmDisk) needsCopyBack() bool {
	return isYes(d.Persistent) && (!slices.Contains(inPlaceDrivers, d.Driver) || strings.EqualFold(d.SystemDriver, "ssh"))
}

func (t vmTemplate) hotplug() Hotplug {
	for _, disk := range t.Disks {
		if isYes(disk.Attach) {
			return Hotplug{Device: disk.Target, NeedsCopyBack: disk.needsCopyBack()}
		}
	}
	for _, nic := range t.NICs {
		if isYes(nic.Attach) {
			return Hotplug{Device: strings.ToLower(nic.MAC)}
		}
	}
	return Hotplug{}
}

func (t vmTemplate) securityGroups() []int {
	var groups []int
	for _, nic := range t.NICs {
		groups = append(groups, numbers(nic.Groups)...)
	}
	slices.Sort(groups)
	return slices.Compact(groups)
}

// ApplySecurityGroup makes OpenNebula set the rules of a security group again, on the hosts of all its VMs.
func (c *Client) ApplySecurityGroup(ctx context.Context, group int) error {
	const onlyOutdated = false
	_, err := c.call(ctx, "one.secgroup.commit", xmlrpc.Int(group), xmlrpc.Bool(onlyOutdated))
	return err
}

package main

import (
	"fmt"
	"slices"
	"time"
)

// This file contains the operations that change a guest while it keeps running on its host.

// device is a disk or a network interface that was attached to a running guest.
type device struct {
	Name      string // the target of a disk, or the MAC address of an interface
	IsNIC     bool
	IsPending bool // its hotplug has not finished
}

func (d device) xml() string {
	pending := ""
	if d.IsPending {
		pending = "<ATTACH>YES</ATTACH>"
	}
	if d.IsNIC {
		return fmt.Sprintf("<NIC>%s<MAC>%s</MAC><SECURITY_GROUPS>0</SECURITY_GROUPS></NIC>", pending, d.Name)
	}
	return fmt.Sprintf("<DISK>%s<DISK_TYPE>RBD</DISK_TYPE><POOL_NAME>%s</POOL_NAME><TARGET>%s</TARGET><TM_MAD>ceph</TM_MAD><TYPE>fs</TYPE></DISK>",
		pending, vmPool, d.Name)
}

// changeVM returns the method that begins an operation in this state.
func (c *cloud) changeVM(lcm int) func(methodCall) (any, error) {
	return func(call methodCall) (any, error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		g, err := c.vmOf(call, 1)
		if err != nil {
			return nil, err
		}
		if err := g.checkLock(call.Method); err != nil {
			return nil, err
		}
		if g.LCM != lcmRunning {
			return nil, wrongState(call.Method, g)
		}
		c.beginChange(g, lcm)
		return g.ID, nil
	}
}

// beginChange adds a record to the history, which does not show when the operation began. It needs c.mu.
func (c *cloud) beginChange(g *storedVM, lcm int) {
	switch lcm {
	case lcmHotplug:
		g.Devices = append(g.Devices, device{Name: fmt.Sprintf("vd%c", 'd'+len(g.Devices)%20), IsPending: true})
	case lcmHotplugNIC:
		g.Devices = append(g.Devices, device{Name: fmt.Sprintf("02:00:00:00:%02x:%02x", g.ID%256, len(g.Devices)), IsNIC: true, IsPending: true})
	}
	next := *g.here()
	g.here().RunEnd = time.Now().Unix()
	g.Places = append(g.Places, next)
	c.setVM(g, lcm)
}

func attach(c *cloud, g storedVM) error {
	return c.drive(g.here().Host, fmt.Sprintf("attach %d %s", g.ID, g.Devices[len(g.Devices)-1].Name))
}

func readDisks(c *cloud, g storedVM) error {
	return c.drive(g.here().Host, fmt.Sprintf("read %d", g.ID))
}

// endChange records the outcome of the guest's operation. A failed hotplug removes the device, whatever the host has. It needs c.mu.
func (c *cloud) endChange(g *storedVM, hasSucceeded bool) {
	if !hasSucceeded {
		g.Devices = slices.DeleteFunc(g.Devices, func(d device) bool { return d.IsPending })
	}
	for i := range g.Devices {
		g.Devices[i].IsPending = false
	}
	if g.LCM == lcmBackup {
		c.endBackup(g, hasSucceeded)
	}
}

// commitSecurityGroup only logs the call, because the lab's guests have no filter.
func (c *cloud) commitSecurityGroup(call methodCall) (any, error) {
	id, err := call.number(1)
	c.logf("security group %d: commit", id)
	return id, err
}

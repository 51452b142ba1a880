// Package onedtest is a model of OpenNebula's oned: its database, the states of a VM, and its XML-RPC API. The simulator and the
// tests of packages share it. Each of them supplies a World, which has the time, the drivers and the monitoring agents.
//
// The model has no goroutine and no lock. Its user serializes all calls.
package onedtest

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// Cloud is the database of one oned.
type Cloud struct {
	World    World
	Observer Observer

	Hosts []*Host
	VMs   []*VM
	Site
}

// Site contains the objects and settings that have no life cycle.
type Site struct {
	Groups   string   // <GROUP> elements
	VMGroups string   // <VM_GROUP> elements
	VDCs     string   // <VDC> elements
	Networks string   // <VNET> elements
	Hooks    []string // templates by ID; empty: deleted
	CephPool string   // of the shared datastore; empty: that is not on Ceph
	Group    int      // of the user; 0 is oneadmin, and others see no hosts and no hooks
	Interval int      // MONITORING_INTERVAL_HOST; 0: it is not set
	// StoresNone means that no monitoring data is kept.
	StoresNone bool
}

// World is everything outside of oned. A driver reports its result to the method of Cloud that is named, unless the VM's Turn
// has changed meanwhile, or oned has exited.
type World interface {
	Now() time.Time
	After(delay time.Duration, do func())
	// Soon calls do after a moment, unless oned exits before.
	Soon(do func())
	// Reaches reports whether the front-end can log in to a host.
	Reaches(*Host) bool
	StartAgent(*Host)

	Prolog(*VM)                         // Prepared
	Deploy(vm *VM, takes time.Duration) // Booted
	MigrateLive(*VM)                    // Migrated
	PowerOff(vm *VM, isHard bool)       // HasShutDown
	Terminate(*VM)                      // HasShutDown
}

// Observer is told about changes of the database.
type Observer interface {
	// Commanded comes before a command that a VM's lock permits, and Redeploying before a start on another host.
	Commanded(*VM)
	Redeploying(*VM)
	// MigrationFailed comes when the VM is listed on its source again.
	MigrationFailed(*VM)
	LockChanged(*VM)
	Removed(*VM)
	// HostUpdated follows each change of a host's record, and Marking comes before the change of an attribute.
	HostUpdated(*Host)
	HostStateChanged(*Host)
	Marking(h *Host, name, value string)
}

// NoObserver is an Observer that does nothing.
type NoObserver struct{}

func (NoObserver) Commanded(*VM)                 {}
func (NoObserver) Redeploying(*VM)               {}
func (NoObserver) MigrationFailed(*VM)           {}
func (NoObserver) LockChanged(*VM)               {}
func (NoObserver) Removed(*VM)                   {}
func (NoObserver) HostUpdated(*Host)             {}
func (NoObserver) HostStateChanged(*Host)        {}
func (NoObserver) Marking(*Host, string, string) {}

// Host returns the host with an ID, or nil.
func (c *Cloud) Host(id int) *Host {
	if at := slices.IndexFunc(c.Hosts, func(h *Host) bool { return h.ID == id }); at >= 0 {
		return c.Hosts[at]
	}
	return nil
}

// VM returns the VM with an ID, or nil.
func (c *Cloud) VM(id int) *VM {
	if at := slices.IndexFunc(c.VMs, func(vm *VM) bool { return vm.ID == id }); at >= 0 {
		return c.VMs[at]
	}
	return nil
}

// Offer returns a host with its VMs and its free memory. During a live migration a VM counts on both hosts.
func (c *Cloud) Offer(h *Host) oned.Offer {
	offer := oned.Offer{Host: oned.Host{ID: h.ID, Name: h.Name, State: h.State}, Driver: h.Driver, Lost: h.HasMark(MarkLost), Heard: h.DataAt}
	offer.Held = h.HasMark(MarkHeld)
	offer.RestartsAgent = h.HasMark(MarkAgentRestart)
	for _, vm := range c.VMs {
		isLeaving := vm.LCM == LCMMigrate && len(vm.Placements) > 1 && vm.PreviousHost() == h.ID
		isThere := vm.State != oned.StateDone && vm.Last().HostID == h.ID
		if (isThere || isLeaving) && !vm.IsUncounted {
			offer.VMs = append(offer.VMs, vm.ID)
			offer.Free.Memory -= vm.Needs.Memory
		}
	}
	offer.VMs = append(offer.VMs, h.AlsoCounts...)
	if !h.NoCapacity {
		offer.Free.Memory += h.Memory
	}
	return offer
}

func refuse(format string, args ...any) error {
	return &xmlrpc.Refusal{Code: codeAction, Text: fmt.Sprintf(format, args...)}
}

// codeAction is the error code of a command that can't be carried out.
const codeAction = 0x0800

package onedtest

import (
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// The states of an active VM for which package oned has no name.
const (
	LCMProlog           = 1
	LCMMigrate          = 4
	LCMSaveSuspend      = 6
	LCMShutdown         = 12
	LCMShutdownPoweroff = 18
	LCMBootUnknown      = 19
	LCMBootPoweroff     = 20
	LCMBootFailure      = 36
	LCMMigrateFailure   = 38
	LCMPrologUnknown    = 60
	LCMBackup           = 69
)

// The datastores.
const (
	SharedDatastore = 0
	LocalDatastore  = 1
)

// VM is a VM in the database.
type VM struct {
	ID int
	oned.Details
	Turn    int // grows with each change of its state
	Created time.Time

	Unplaceable string // why it can go to no other host
	IsUncounted bool   // its host does not list it
}

// Name returns the name of the VM.
func (vm *VM) Name() string { return fmt.Sprint("vm", vm.ID) }

// Current returns the newest record of the VM's history, for a change.
func (vm *VM) Current() *oned.Placement { return &vm.Placements[len(vm.Placements)-1] }

// PreviousHost returns the ID of the host in the last record but one.
func (vm *VM) PreviousHost() int { return vm.Placements[len(vm.Placements)-2].HostID }

// StateName returns the state as OpenNebula shows it.
func (vm *VM) StateName() string { return oned.StateName(vm.State, vm.LCM) }

// IsIdle reports whether the VM is active, and no operation is in progress.
func (vm *VM) IsIdle() bool { return vm.LCM == oned.LCMRunning || vm.LCM == oned.LCMUnknown }

// Set gives the VM an active state. OpenNebula forgets a request to reschedule the VM when it migrates the VM, shuts it
// down, or loses track of it.
func (vm *VM) Set(lcm int) {
	if lcm != oned.LCMRunning && lcm != LCMBackup {
		vm.Resched = false
	}
	vm.State, vm.LCM = oned.StateActive, lcm
	vm.Turn++
}

// Rest gives the VM a state that is not active.
func (vm *VM) Rest(state int) {
	vm.State, vm.LCM, vm.Resched = state, 0, false
	vm.Turn++
}

// Permits returns an error if the VM's lock forbids an operation. A lock also binds oneadmin. needs is the level of
// permission that the operation needs, and a lock forbids its own level and the higher ones.
func (vm *VM) Permits(needs oned.Lock) error {
	if vm.Lock == oned.Unlocked || vm.Lock > needs {
		return nil
	}
	return &xmlrpc.Refusal{Code: xmlrpc.CodeAuthorization, Text: fmt.Sprintf("VM [%d] is locked", vm.ID)}
}

// SetLock carries out one.vm.lock, which fails for a VM that is locked, and one.vm.unlock.
func (c *Cloud) SetLock(vm *VM, level oned.Lock) error {
	if level != oned.Unlocked && vm.Lock != oned.Unlocked {
		return refuse("VM [%d] is already locked", vm.ID)
	}
	vm.Lock = level
	c.Observer.LockChanged(vm)
	return nil
}

// MoveTo adds a record to the VM's history. OpenNebula keeps all records. To save time, the model drops those before the
// last three in a row on which the VM was started.
func (c *Cloud) MoveTo(vm *VM, h *Host) {
	const kept = 3
	first, inARow := 0, 0
	for i, p := range vm.Placements {
		inARow++
		if p.Run.IsZero() {
			inARow = 0
		}
		if inARow >= kept {
			first = i + 1 - kept
		}
	}
	earlier := slices.Clone(vm.Placements[first:])
	vm.Placements = append(earlier, oned.Placement{Host: h.Name, HostID: h.ID, Datastore: vm.Last().Datastore, Driver: "ceph", Start: c.World.Now()})
	c.Observer.HostUpdated(h)
}

func (c *Cloud) hostOf(vm *VM) *Host { return c.Host(vm.Last().HostID) }

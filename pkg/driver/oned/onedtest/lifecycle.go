package onedtest

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file contains the transitions of a VM, which commands, drivers and reports cause.

const (
	// DeployTime is how long a start usually takes.
	DeployTime = time.Second
	// schedulerPeriod is between two rounds of the scheduler.
	schedulerPeriod = 3 * time.Second
	// reviveAfter is how long after its end OpenNebula ignores a report that a VM runs.
	reviveAfter = 30 * time.Second
)

// Act carries out one.vm.action.
func (c *Cloud) Act(vm *VM, action string) error {
	needs := oned.LockManage
	if action == "resched" || action == "unresched" {
		needs = oned.LockAdmin
	}
	if err := vm.Permits(needs); err != nil {
		return err
	}
	c.Observer.Commanded(vm)
	switch {
	case action == "resume" && (vm.State == oned.StatePoweroff || vm.LCM == oned.LCMUnknown):
		c.Resume(vm, DeployTime)
	case action == "poweroff" && vm.IsIdle():
		c.powerOff(vm, oned.ActionPoweroff)
	case action == "poweroff-hard" && (vm.IsIdle() || vm.LCM == LCMShutdownPoweroff):
		c.powerOff(vm, oned.ActionPoweroffHard)
	case action == "resched" && vm.IsIdle():
		vm.Resched = true
		c.World.After(schedulerPeriod, func() { c.schedule(vm) })
	case action == "unresched":
		vm.Resched = false
	case action == "hold" && vm.State == oned.StatePending:
		vm.Rest(oned.StateHold)
	default:
		return refuse("%s is not available for state %s", action, vm.StateName())
	}
	return nil
}

// Resume starts a VM that is off or in the state UNKNOWN on its host.
func (c *Cloud) Resume(vm *VM, takes time.Duration) {
	if vm.LCM == oned.LCMUnknown {
		c.boot(vm, LCMBootUnknown, takes)
		return
	}
	c.MoveTo(vm, c.hostOf(vm))
	c.boot(vm, LCMBootPoweroff, takes)
}

func (c *Cloud) prolog(vm *VM, lcm int) {
	vm.Set(lcm)
	vm.Current().Prolog = c.World.Now()
	c.World.Prolog(vm)
}

// Prepared handles the end of a prolog.
func (c *Cloud) Prepared(vm *VM) { c.boot(vm, oned.LCMBoot, DeployTime) }

func (c *Cloud) boot(vm *VM, lcm int, takes time.Duration) {
	vm.Set(lcm)
	if lcm != LCMBootUnknown {
		vm.Current().Run = c.World.Now()
	}
	c.World.Deploy(vm, takes)
}

// Booted handles the end of a start.
func (c *Cloud) Booted(vm *VM, ok bool) {
	switch {
	case ok:
		vm.Set(oned.LCMRunning)
	case vm.LCM == LCMBootUnknown:
		vm.Set(oned.LCMUnknown)
	case vm.LCM == LCMBootPoweroff:
		vm.Rest(oned.StatePoweroff)
	default:
		vm.Set(LCMBootFailure)
	}
}

// Reported handles a report of the VM's host.
func (c *Cloud) Reported(vm *VM, runs bool) {
	switch {
	case !runs && vm.IsIdle():
		vm.Rest(oned.StatePoweroff)
		vm.Current().Action = oned.ActionMonitor
		vm.Current().RunEnd = c.World.Now()
	case !runs && (vm.LCM == LCMShutdown || vm.LCM == LCMShutdownPoweroff):
		c.HasShutDown(vm, true)
	case runs && vm.LCM == oned.LCMUnknown:
		vm.Set(oned.LCMRunning)
	case runs && vm.State == oned.StatePoweroff && c.World.Now().Sub(vm.Last().RunEnd) >= reviveAfter:
		c.MoveTo(vm, c.hostOf(vm))
		vm.Current().Run = c.World.Now()
		vm.Set(oned.LCMRunning)
	}
}

func (c *Cloud) powerOff(vm *VM, how oned.Action) {
	vm.Current().Action = how
	vm.Set(LCMShutdownPoweroff)
	c.World.PowerOff(vm, how == oned.ActionPoweroffHard)
}

// Terminate shuts a VM down for its deletion.
func (c *Cloud) Terminate(vm *VM) {
	vm.Set(LCMShutdown)
	c.World.Terminate(vm)
}

// HasShutDown handles the end of a shutdown.
func (c *Cloud) HasShutDown(vm *VM, ok bool) {
	switch {
	case !ok:
		vm.Set(oned.LCMRunning)
	case vm.LCM == LCMShutdown:
		c.Remove(vm)
	default:
		vm.Rest(oned.StatePoweroff)
		vm.Current().RunEnd = c.World.Now()
	}
}

// Remove deletes a VM.
func (c *Cloud) Remove(vm *VM) {
	vm.Rest(oned.StateDone)
	c.Observer.Removed(vm)
}

// Takes reports whether a VM could start on a host now.
func (c *Cloud) Takes(h *Host, vm *VM) bool {
	return h.State == oned.HostMonitored && c.World.Reaches(h) && c.hasRoom(h, vm)
}

func (c *Cloud) hasRoom(h *Host, vm *VM) bool { return c.Offer(h).Free.Memory >= vm.Needs.Memory }

// schedule is OpenNebula's scheduler for a VM that is to leave its host.
func (c *Cloud) schedule(vm *VM) {
	if !vm.Resched {
		return
	}
	to := slices.IndexFunc(c.Hosts, func(h *Host) bool { return h != c.hostOf(vm) && c.Takes(h, vm) })
	switch {
	case to < 0, !vm.IsIdle(), vm.Permits(oned.LockAdmin) != nil, vm.Unplaceable != "":
		c.World.After(schedulerPeriod, func() { c.schedule(vm) })
	case vm.LCM == oned.LCMUnknown:
		vm.Resched = false
		c.redeploy(vm, c.Hosts[to])
	default:
		c.MigrateLive(vm, c.Hosts[to])
	}
}

// Migrate carries out one.vm.migrate. OpenNebula starts a VM in the state UNKNOWN on the new host, even if the request says
// "live". The model has no cold migration.
func (c *Cloud) Migrate(vm *VM, to *Host, isLive bool) error {
	if err := vm.Permits(oned.LockAdmin); err != nil {
		return err
	}
	isRunning := vm.State == oned.StateActive && vm.LCM == oned.LCMRunning
	switch {
	case c.hostOf(vm) == to, vm.LCM != oned.LCMUnknown && !(isLive && isRunning):
		return refuse("migrate is not available for state %s on %s", vm.StateName(), vm.Last().Host)
	case vm.Unplaceable != "":
		return refuse("%s", vm.Unplaceable)
	case !c.hasRoom(to, vm):
		return refuse("not enough memory on %s", to.Name)
	case isRunning:
		c.MigrateLive(vm, to)
	default:
		c.Observer.Commanded(vm)
		c.Observer.Redeploying(vm)
		c.redeploy(vm, to)
	}
	return nil
}

// redeploy starts a VM in the state UNKNOWN on another host.
func (c *Cloud) redeploy(vm *VM, to *Host) {
	c.MoveTo(vm, to)
	c.World.Soon(func() { // the VM is UNKNOWN on its new host until then
		if vm.LCM == oned.LCMUnknown {
			c.prolog(vm, LCMPrologUnknown)
		}
	})
}

// MigrateLive moves a VM that runs.
func (c *Cloud) MigrateLive(vm *VM, to *Host) {
	c.MoveTo(vm, to)
	vm.Set(LCMMigrate)
	c.World.MigrateLive(vm)
}

// Migrated handles the end of a live migration. After a failure the database has the VM on its source again.
func (c *Cloud) Migrated(vm *VM, ok bool) {
	if !ok {
		c.MoveTo(vm, c.Host(vm.PreviousHost()))
		c.Observer.MigrationFailed(vm)
	}
	vm.Current().Run = c.World.Now()
	vm.Set(oned.LCMRunning)
}

// Recover carries out one.vm.recover.
func (c *Cloud) Recover(vm *VM, how oned.Recovery) error {
	if err := vm.Permits(oned.LockAdmin); err != nil {
		return err
	}
	// A recreation deletes the disks, so the model accepts it only for a VM that has never run.
	if vm.State != oned.StateActive || (how == oned.RecoverRecreate && vm.LCM != LCMProlog) {
		return refuse("recover is not available for state %s", vm.StateName())
	}
	c.Observer.Commanded(vm)
	switch how {
	case oned.RecoverRecreate:
		vm.Rest(oned.StatePending)
	case oned.RecoverRetry:
		c.retry(vm)
	default:
		c.finish(vm, how == oned.RecoverSuccess)
	}
	return nil
}

// finish continues as if the VM's driver had reported a result.
func (c *Cloud) finish(vm *VM, ok bool) {
	switch vm.LCM {
	case oned.LCMRunning, oned.LCMUnknown:
	case LCMMigrate:
		c.Migrated(vm, ok)
	case LCMShutdown, LCMShutdownPoweroff:
		c.HasShutDown(vm, ok)
	case LCMProlog, LCMPrologUnknown:
		if ok {
			c.Prepared(vm)
		} else {
			c.Booted(vm, false)
		}
	case LCMBackup:
		vm.Set(oned.LCMRunning)
	default:
		c.Booted(vm, ok)
	}
}

// retry runs the driver of the VM's state again.
func (c *Cloud) retry(vm *VM) {
	switch vm.LCM {
	case LCMProlog, LCMPrologUnknown:
		c.prolog(vm, vm.LCM)
	case oned.LCMBoot, LCMBootFailure:
		c.boot(vm, oned.LCMBoot, DeployTime)
	case LCMBootUnknown, LCMBootPoweroff:
		c.boot(vm, vm.LCM, DeployTime)
	case LCMShutdown:
		c.Terminate(vm)
	case LCMShutdownPoweroff:
		c.powerOff(vm, vm.Last().Action)
	}
}

package reconcile

import (
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file returns a VM to its source if a cold migration has stopped it there, and can't deliver it. In these states
// OpenNebula has not asked the target to start the VM, so the target needs no proof (I3).

func isColdMigration(state vmstate.State) bool {
	return slices.Contains([]string{"SAVE_MIGRATE", "PROLOG_MIGRATE", "PROLOG_MIGRATE_POWEROFF", "PROLOG_MIGRATE_SUSPEND"}, state.Operation())
}

// hasLostItsTarget reports whether a cold migration from a host that is up has failed, or will never finish.
func (c vmCase) hasLostItsTarget() bool {
	if !isColdMigration(c.state) {
		return false
	}
	source := c.source()
	isIntact := source.power == hoststate.Up && source.offer().HasLibvirt() && !c.hasRebootedSinceItBegan(source)
	return isIntact && source.ID != c.host.ID && (c.state.Failed || (c.host.power != hoststate.Up && c.isSuspect()))
}

// StalledMove is the move of a VM's files to a host that does not respond. OpenNebula's script has no timeout, and the VM is
// stopped meanwhile.
type StalledMove struct {
	VM             int
	Source, Target string
}

// isMoveStalled reports whether a driver of the running oned moves the VM's files from a host that is up to one that is away.
func (c vmCase) isMoveStalled() bool {
	isMoving := isColdMigration(c.state) && c.state.Name != "SAVE_MIGRATE" && !c.state.Failed
	return isMoving && c.host.isAway() && c.source().power == hoststate.Up
}

func (h host) isAway() bool { return h.silent || h.power == hoststate.Off }

// stopMove returns the finding for a move that hangs. The VM returns only when its driver has reported the failure, because a
// script that is still queued would take the files of a running VM away.
func (c vmCase) stopMove() []Finding {
	const hangs = "the move of its files hangs, because %s does not respond. "
	if !c.movesOneDirectory() {
		return c.operator(fmt.Sprintf(hangs+"It continues when that host is back", c.host.Name), OrderShow)
	}
	source := c.source()
	found := c.wait(fmt.Sprintf(hangs+"A repair stops the move, and returns the VM to %s", c.host.Name, source.Name))
	found[0].StalledMove = &StalledMove{VM: c.vm.ID, Source: source.Name, Target: c.host.Name}
	found[0].leavesHost = true
	return found
}

// mayStillSend reports whether a script on the source may be waiting for the target. It names no VM once the files are on their
// way, and deletes the VM's directory when they have arrived.
func (c vmCase) mayStillSend() bool {
	looks := c.host.f.Evidence
	return len(looks) > 0 && c.state.Name != "SAVE_MIGRATE" && looks[len(looks)-1].Hosts[c.source().ID].OtherWork >= LookAgainAfter
}

// isWorkedOn reports whether the newest look has found a script for the VM on a host.
func (c vmCase) isWorkedOn(h host) bool {
	return len(c.host.f.Evidence) > 0 && c.remainsOn(h).Work != ""
}

// returnToSource returns the next step for a VM that hasLostItsTarget.
func (c vmCase) returnToSource() []Finding {
	instead, hasStopped := c.hasStopped()
	isBusy := (!hasStopped && len(instead) == 0) || c.isWorkedOn(c.source()) || c.mayStillSend()
	switch {
	case isBusy && c.state.Name != "SAVE_MIGRATE" && c.host.isAway():
		return c.stopMove()
	case !hasStopped:
		return instead
	case isBusy:
		return c.wait("its migration has failed, but a script that may move its files still runs on " + c.source().Name)
	}
	source := c.source()
	there := c.remainsOn(source)
	var found []Finding
	switch {
	case c.state.Name == "SAVE_MIGRATE":
		found = c.finishMigration()
	case there.Exists || !there.HasDirectory || !c.movesOneDirectory():
		found = c.operator("the move of its files to "+c.host.Name+" has failed. "+c.howToFinishMove(), OrderShow)
	case c.state.Failed:
		found = c.verified(OrderFailure, "its migration to "+c.host.Name+" has failed, so it returns to "+source.Name)
	default:
		found = c.verified(OrderFailure, "its migration to "+c.host.Name+" can't finish. This is the first step of its return to "+source.Name)
	}
	found[0].leavesHost = true
	return found
}

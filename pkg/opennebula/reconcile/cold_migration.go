package reconcile

import (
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

// returnToSource returns the next step for a VM that hasLostItsTarget.
func (c vmCase) returnToSource() []Finding {
	if instead, hasStopped := c.hasStopped(); !hasStopped {
		return instead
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

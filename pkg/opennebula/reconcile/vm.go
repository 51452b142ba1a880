package reconcile

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// vmCase is a VM with everything that is known about it.
type vmCase struct {
	host    host
	vm      oned.VM
	details oned.Details
	state   vmstate.State
}

// findingsOf returns the findings about one VM of the host.
func (h host) findingsOf(vm oned.VM, d oned.Details) []Finding {
	c := vmCase{host: h, vm: vm, details: d, state: vmstate.Of(d)}
	switch {
	case c.state.Phase == vmstate.Resting, c.staysOff():
		return nil
	case c.hasLostItsTarget():
		return interrupted(c.returnToSource())
	case c.isMoveStalled():
		return interrupted(c.stopMove())
	}
	return c.byItsHost()
}

// byItsHost returns the findings that follow from the VM's state, and from the power of the host on which OpenNebula lists it.
func (c vmCase) byItsHost() []Finding {
	switch h := c.host; {
	case h.power == hoststate.Off && c.isSuspect():
		return interrupted(c.onLostHost())
	case h.power == hoststate.Off:
		return c.onLostHost()
	case h.power != hoststate.Up: // I3: the host may run it
		return nil
	case c.state.Phase == vmstate.PoweredOff:
		return c.afterReboot()
	case c.state.Failed:
		return c.failed()
	}
	return c.onLiveHost()
}

// staysOff reports whether the only thing left to do is a start, and the VM's owner wants none.
func (c vmCase) staysOff() bool {
	isDown := c.state.Phase == vmstate.Unknown || c.state.Phase == vmstate.PoweredOff
	return isDown && c.details.Needs.NoRestart
}

// ordered returns when keepone last ran the order for this VM, or the zero time.
func (c vmCase) ordered(o Order) time.Time { return c.host.f.Ordered(o.command(c.vm.ID, c.host)) }

// unprovenHost returns the name of another host that may still run the VM, or "" (I3). Compare queries the hosts that are
// up.
func (c vmCase) unprovenHost() string {
	for _, possible := range vmstate.PossibleCopies(c.details) {
		other, known := c.host.f.hostWith(possible.HostID)
		switch {
		case known && (other.power == hoststate.Off || possible.IsGoneAfter(other.downSince)):
		case possible.IsFailedMigration() && (!known || other.power == hoststate.Up):
		default:
			return possible.Host
		}
	}
	return ""
}

// orderUnlessElsewhere is order for a command that leads to a start of the VM.
func (c vmCase) orderUnlessElsewhere(o Order, reason string) []Finding {
	if other := c.unprovenHost(); other != "" {
		return c.operator("it may still run on "+other+", which is not proven off. Use the command only if it does not run there", o)
	}
	return c.order(o, reason)
}

// ifAbsent marks findings that hold only if the VM's host does not run it.
func ifAbsent(found []Finding) []Finding {
	for i := range found {
		found[i].ifAbsent = true
	}
	return found
}

func (c vmCase) finding(needs opennebula.Needs, reason, command string) []Finding {
	return []Finding{{HostID: c.host.ID, Finding: opennebula.Finding{
		Host: c.host.Name, Node: c.host.machine, VM: c.vm.ID, Name: c.vm.Name, State: c.state.Name,
		Reason: reason, Command: command, Needs: needs,
	}}}
}

func (c vmCase) wait(reason string) []Finding { return c.finding(opennebula.NeedsWait, reason, "") }

func (c vmCase) operator(reason string, o Order) []Finding {
	return c.finding(opennebula.NeedsOperator, reason, o.command(c.vm.ID, c.host))
}

func (c vmCase) order(o Order, reason string) []Finding {
	if o == OrderResched && c.details.Lock != oned.Unlocked { // the scheduler acts later, so keepone can't lock it again
		return c.operator(reason+". It is locked: run `onevm unlock` first, and lock it again when it has moved", o)
	}
	found := c.finding(opennebula.NeedsCommand, reason, o.command(c.vm.ID, c.host))
	found[0].Order = o
	return found
}

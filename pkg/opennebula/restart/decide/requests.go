package decide

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file contains the steps for `keepone vm start`. A request lifts the limit, a suspicion and the start order, and none of the
// checks against a second copy (I3).

// requestPatience is how long a requested VM waits before the request is refused. Some waits last only for a pass or two.
const requestPatience = 3 * time.Second

// isNotStartable reports whether the VM's state is none from which keepone would start it after a loss.
func (c vmCase) isNotStartable() bool {
	switch c.state.Phase {
	case vmstate.Running, vmstate.Unknown, vmstate.PoweredOff, vmstate.Booting, vmstate.Restoring:
		return false
	}
	return !c.own.IsOff() || !c.state.IsMeantToRun() // on a host that is up, its driver may be at work
}

func (c vmCase) refuseState() Decision {
	return WaitFor(opennebula.ForOperator, "it is in the state %s, which only OpenNebula can change. See `onevm show %d`", c.state.Name, c.VM)
}

// chosenHost returns the name of the host that the operator has chosen, or "".
func (c vmCase) chosenHost() string {
	if c.Request == nil {
		return ""
	}
	return c.Request.Host
}

// isRequestedAgain reports whether the operator has requested a start since the last attempt.
func (c vmCase) isRequestedAgain() bool {
	return c.Request != nil && c.record.Attempts.last.Before(c.Wall(c.Request.At))
}

// ResultOf returns what has become of the request for a wanted VM, or nil if that is still open.
func (s *Inventory) ResultOf(w Wanted, d Decision, known Records) *opennebula.StartResult {
	record := known.of(w.VM, s.Now)
	result := &opennebula.StartResult{Name: s.nameOf(w.VM)}
	switch {
	case d.Outcome == RunsAgain:
		result.RunsOn = s.Details[w.VM].Last().Host
		result.Started = record.HasBegun() || w.Cause != Requested
	case d.isStuck() && !record.stuckSince.IsZero() && s.Now.Sub(record.stuckSince) >= requestPatience:
		result.Refusal = d.Reason
	default:
		return nil
	}
	return result
}

// isStuck reports whether the VM waits, and nothing is being done about it.
func (d Decision) isStuck() bool { return d.Outcome == Waiting && !d.IsBusy() }

package restart

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file says which losses a VM may have caused, and stores the suspects.

const (
	// lostTogether is how close the last heartbeats of machines are that have lost their power or their switch.
	lostTogether = 15 * time.Second
	// aliveUntilPowerOff is how old the last heartbeat of a healthy machine can be when it is powered off.
	aliveUntilPowerOff = 2 * time.Second
)

// hasOtherExplanation reports whether a loss is one that no VM can cause. Otherwise a second power cut within some minutes would
// keep every VM down that keepone has started after the first one.
func (l *loss) hasOtherExplanation(state *core.State, s *decide.Inventory, losses []*loss) bool {
	name, heard := l.machine.Name, l.Times.Heard
	poweredOff := slices.IndexFunc(state.PowerOffs, func(off core.PowerOff) bool {
		return off.Node == name && heard.Sub(off.At) < lostTogether
	})
	switch {
	case poweredOff < 0 && (l.Proof == core.ProofBMCOff || wasReadAsOff(state, name, heard)): // it has lost its power
		return true
	case poweredOff >= 0 && state.PowerOffs[poweredOff].At.Sub(heard) < aliveUntilPowerOff: // as in a drill
		return true
	case state.AnnouncedShutdown(name, heard, vmstate.ShutdownTime):
		return true
	}
	isClose := func(t core.Time) bool { return t.Sub(heard).Abs() < lostTogether }
	return slices.ContainsFunc(losses, func(other *loss) bool { return other != l && other.Open && isClose(other.Times.Heard) }) ||
		slices.ContainsFunc(s.Hosts, func(h *decide.Host) bool {
			return h != l.host && h.Machine.State == hoststate.Silent && isClose(h.Machine.Heard)
		})
}

// wasReadAsOff reports whether a machine's BMC has reported off just after a heartbeat. The loss has another proof if the machine
// has booted before the holder could look at it.
func wasReadAsOff(state *core.State, name core.NodeName, heard core.Time) bool {
	isReading := func(p core.Proof) bool { return p.Kind == core.ProofBMCOff && p.At.Sub(heard).Abs() < lostTogether }
	return slices.ContainsFunc(state.Fences, func(f core.Fence) bool { return f.Node == name && slices.ContainsFunc(f.Proofs, isReading) })
}

// lacksVoter reports whether a member of the cluster is away.
func lacksVoter(state *core.State) bool {
	return slices.ContainsFunc(state.NodeNames(), func(name core.NodeName) bool { return state.Nodes[name].State != core.NodeOnline })
}

// storeSuspects commits the suspects after a plan. An event names those that still run, because no problem in the status does.
func (r *recorder) storeSuspects(ctx context.Context, state *core.State, s *decide.Inventory, p decide.Plan) error {
	before, after := opennebula.SuspectsOf(state, r.Service, s.Instant()), s.SuspectsAfter(p)
	change, err := opennebula.PutOfService(state, opennebula.SuspectVMs, r.Service, after, len(after) == 0)
	command, hasChanged := change.(core.SetRow)
	if err != nil || !hasChanged {
		return err
	}
	var running []int
	for _, vm := range slices.Sorted(maps.Keys(after)) {
		if _, isKnown := before[vm]; !isKnown && after[vm].Expires() {
			running = append(running, vm)
		}
	}
	if len(running) > 0 {
		facts := history.VMsCrashed.Facts()
		facts.Summary = opennebula.SuspectsText(running, s.NamesOf(running), after[running[0]])
		facts.Detail = fmt.Sprintf("if the cause is another one, `keepone vm start %d` lifts the suspicion", running[0])
		command.EventKind = core.EventCrash
		command.Reason = facts.Summary
		command.Facts = facts
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if _, err := r.Cluster.Propose(ctx, command); err != nil {
		return fmt.Errorf("store the VMs that may have caused a failure: %w", err)
	}
	return nil
}

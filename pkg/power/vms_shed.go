package power

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file shuts down low-priority VMs on battery, and has them started again when mains power returns.

const (
	// shedVMsFor is how long after shed_after such VMs receive shutdown requests. A VM that a user starts later
	// stays on.
	shedVMsFor = 2 * time.Minute
	// shedVMsEvery is the pause between two rounds, each of which reads all running VMs.
	shedVMsEvery = 10 * time.Second
)

func hasVMsToShed(state *core.State) bool {
	sheds := state.Spec.Power != nil && state.Spec.Power.ShedGuestsBelow != nil
	return hasHeldVMs(state) || (sheds && len(plan.CurrentPower(state).UPSes) > 0)
}

// shedVMs is one poll of the leader. During a shutdown of the cluster its steps handle all VMs.
func (s *Controller) shedVMs(ctx context.Context, state *core.State) {
	p := plan.CurrentPower(state)
	if !s.Leads() || p.Order != nil {
		return
	}
	if len(p.UPSes) == 0 {
		// A VM would start elsewhere while its node sleeps.
		if len(p.Asleep) == 0 && s.isChargedForVMs(state) {
			s.logShedding(ctx, s.releaseVMs(ctx, state))
		}
		return
	}
	round, isDue := shedRound(state, p, s.Cluster.Now())
	if !isDue {
		return
	}
	_, err := step.Call[opennebula.Stopping](ctx, s.Daemon, opennebula.MethodStopVMs, round)
	s.logShedding(ctx, err)
	_ = clock.Pause(ctx, shedVMsEvery) // the loop notices the end of ctx
}

// isChargedForVMs reports whether the batteries are charged, or have shown no progress for too long (I9).
func (s *Controller) isChargedForVMs(state *core.State) bool {
	readings, _ := s.readingsOf(state.Spec.Power) // awaitCharge waits for those that are missing
	return awaitCharge(state.Spec.Power, readings, withMains.doubts(readings, clock.Ever), state.NodeNames()).IsDone()
}

func (s *Controller) logShedding(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		s.Log.Warn("can't stop or start the low-priority virtual machines now", "err", err)
	}
}

// shedRound returns the round for the machines that have been on battery for shed_after, and whether there are any.
func shedRound(state *core.State, p plan.Power, now core.Time) (opennebula.StopVMs, bool) {
	spec := state.Spec.Power
	if spec == nil || spec.ShedGuestsBelow == nil {
		return opennebula.StopVMs{}, false
	}
	round := opennebula.StopVMs{Shed: &opennebula.Shed{Below: *spec.ShedGuestsBelow}, Basis: powerRowOf(state)}
	isDue := func(machine core.NodeName) bool {
		supply := supplyOf(spec, p, machine)
		overdue := now.Sub(supply.Since) - spec.ShedAfter
		if supply.State == plan.Mains || overdue < 0 || overdue > shedVMsFor {
			return false
		}
		round.Began = max(round.Began, supply.Since)
		return true
	}
	for _, node := range state.NodeNames() {
		if isDue(node) {
			round.Shed.Nodes = append(round.Shed.Nodes, node)
		}
	}
	round.Shed.Standalone = isDue("") // only a UPS without `nodes` feeds a standalone host
	return round, round.Shed.Standalone || len(round.Shed.Nodes) > 0
}

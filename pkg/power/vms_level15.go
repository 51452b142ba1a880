package power

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file contains the steps for VMs in a cluster whose upgrade is not finalised. OpenNebula's drivers shut the VMs down,
// and Shutdown.Guests lists them, so that a leader or a holder of level 15 can continue.

// stopVMsOfLevel15 first records which VMs run. Each poll adds those that were started meanwhile.
func (s *Controller) stopVMsOfLevel15(ctx context.Context, p poll) step.Result {
	o := p.shutdown
	action := opennebula.ShutDown
	if p.elapsed > guestsLimit(p.state) {
		action = opennebula.CutOff
	}
	for _, service := range step.FrontEnds(p.state) {
		if !runsOnline(p.state, p.view, service) {
			continue
		}
		running, err := step.Call[[]int](ctx, s.Daemon, opennebula.MethodSwitchVMs, opennebula.SwitchVMs{Service: service, Action: opennebula.ListRunning})
		if err != nil {
			return step.WaitFor(err)
		}
		all := slices.Compact(slices.Sorted(slices.Values(append(running, o.Guests[service]...))))
		if len(all) > len(o.Guests[service]) {
			if o.Guests == nil {
				o.Guests = map[core.ServiceName][]int{}
			}
			o.Guests[service] = all
			return step.Record()
		}
	}
	return step.Unless(s.switchVMs(ctx, p.state, p.view, o, action))
}

func (s *Controller) startVMsOfLevel15(ctx context.Context, p poll) step.Result {
	return step.Unless(s.switchVMs(ctx, p.state, p.view, p.shutdown, opennebula.Start))
}

func runsOnline(state *core.State, view core.View, service core.ServiceName) bool {
	g := state.Services[service].Grant
	return g != nil && g.Phase == core.PhaseRunning && view.Nodes[g.Node].Live != core.LiveDown
}

// switchVMs sends one round of requests. During the shutdown it does not wait for a front-end that is lost.
func (s *Controller) switchVMs(ctx context.Context, state *core.State, view core.View, o *plan.Shutdown, action string) string {
	waits := ""
	for _, service := range step.FrontEnds(state) {
		if len(o.Guests[service]) == 0 || (o.Stops() && !runsOnline(state, view, service)) {
			continue
		}
		round := opennebula.SwitchVMs{Service: service, Action: action, VMs: o.Guests[service], Basis: powerRowOf(state)}
		open, err := step.Call[[]int](ctx, s.Daemon, opennebula.MethodSwitchVMs, round)
		waits = cmp.Or(waits, step.Reason(err))
		if len(open) > 0 {
			// The list only improves the text, so an error is ignored.
			locked, _ := step.Call[[]int](ctx, s.Daemon, opennebula.MethodSwitchVMs, opennebula.SwitchVMs{Service: service, Action: opennebula.ListLocked, VMs: open})
			waits = unswitchedText(open, locked, action)
		}
	}
	return waits
}

// unswitchedText names one of the VMs that have not reached the requested state. A locked VM comes first, because it
// needs an operator.
func unswitchedText(open, locked []int, action string) string {
	if len(locked) == 0 {
		return step.LeftText(len(open), fmt.Sprintf("VM %d", open[0]))
	}
	refused := "shut it down"
	if action == opennebula.Start {
		refused = "start it"
	}
	return step.LeftText(len(open), fmt.Sprintf("VM %d: it is locked, so OpenNebula refuses to %s without `onevm unlock %[1]d`", locked[0], refused))
}

package roll

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/evacuation"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// mayLeave is the leader's check before a node begins to leave, and before its command and its reboot.
func (p *poll) mayLeave(ctx context.Context) step.Result {
	state := p.Cluster.State() // the step may have changed it, or have taken a while
	if result := noObstacle(&state); !result.IsDone() {
		return result
	}
	if waits := step.NotRunning(&state); waits != "" {
		return step.Unless(waits)
	}
	phase := whileInUse
	if p.roll.Step != plan.StepCheck {
		phase = whileDrained
		if result := isDrained(&state, p.roll.Node); !result.IsDone() {
			return result
		}
	}
	now, result := p.asBefore(ctx, phase)
	if !result.IsDone() {
		return result
	}
	return step.Unless(p.whyNeeded(ctx, &state, now.facts, p.roll.Node))
}

// mayBegin is the node's own check just before its command or its reboot. The leader's check may be out of date, for
// example after a resumption or a restart of keeponed.
func (p *poll) mayBegin(ctx context.Context) step.Result {
	if result := noObstacle(p.state); !result.IsDone() {
		return result
	}
	if result := p.isEmpty(ctx); !result.IsDone() {
		return result
	}
	// libvirt may have taken a while, so these come last.
	facts := p.WithForecast(ctx, p.Facts(ctx))
	state := p.Cluster.State()
	if !facts.Quorum {
		return step.Wait("no leader has a quorum")
	}
	if result := allPresent(&state, p.now); !result.IsDone() {
		return result
	}
	return step.Unless(p.whyNeeded(ctx, &state, facts, p.roll.Node))
}

// whyNeeded returns why Raft, corosync or Ceph needs a node, or "".
func (c *Controller) whyNeeded(ctx context.Context, state *core.State, facts api.Facts, node core.NodeName) string {
	if err := facts.Forecast.Err(); err != nil {
		return err.Error()
	}
	if why := facts.Forecast.WhyQuorumNeeds(node); why != "" {
		return why
	}
	return c.WhyNeeded(ctx, state, facts.View, []core.NodeName{node})
}

// isEmpty checks that the node is drained, and that its reboot would stop no VM without the operator's consent.
func (p *poll) isEmpty(ctx context.Context) step.Result {
	if result := isDrained(p.state, p.roll.Node); !result.IsDone() {
		return result
	}
	domains, err := evacuation.Domains(ctx, p.Daemon, p.roll.Node)
	if err != nil {
		return step.WaitFor(err)
	}
	if p.stopsUnmovable() {
		domains.Foreign = nil // the plan has said that they stop
	}
	return step.Unless(evacuation.DomainsText(p.state, p.roll.Node, domains))
}

func isDrained(state *core.State, node core.NodeName) step.Result {
	if !state.Nodes[node].Standby || len(requests.HeldBy(*state, node)) > 0 {
		return step.Wait("%s is not drained any more", node)
	}
	return step.Done()
}

// allPresent checks that every node is online, and stays so.
func allPresent(state *core.State, now core.Time) step.Result {
	leaving := step.ShuttingDown(state, now)
	for _, name := range state.NodeNames() {
		if state.Nodes[name].State != core.NodeOnline {
			return step.Wait("%s is not online", name)
		}
		if slices.Contains(leaving, name) {
			return step.Wait("%s is shutting down", name)
		}
	}
	return step.Done()
}

// asBefore checks that nothing is worse than before the roll.
func (p *poll) asBefore(ctx context.Context, phase nodePhase) (observation, step.Result) {
	now, err := p.observe(ctx)
	if err != nil {
		return now, step.WaitFor(err)
	}
	return now, now.compare(p.roll.Before, phase)
}

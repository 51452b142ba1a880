package power

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file keeps a node from cycling outlets that another one has cycled. A machine that boots is as silent as one
// that is off, and its outlets are on in both cases.

// awaitsBoot reports whether a shutdown or a sleep has powered off the given boot of a node, and is not over yet.
func awaitsBoot(row plan.Power, node core.NodeName, boot core.BootID) bool {
	if row.Order != nil && row.Order.Off[node] == boot {
		return true
	}
	return slices.ContainsFunc(row.Asleep, func(a plan.Evacuation) bool { return a.Node == node && a.Boot == boot })
}

// forgetCycles removes the cycles of a shutdown or a sleep that is over.
func forgetCycles(row *plan.Power) {
	maps.DeleteFunc(row.Cycled, func(node core.NodeName, boot core.BootID) bool { return !awaitsBoot(*row, node, boot) })
}

// learnCycles makes this daemon treat the committed cycles as its own, also after it has lost the leader.
func (s *Controller) learnCycles(row plan.Power, now time.Time) {
	for node, boot := range row.Cycled {
		if !awaitsBoot(row, node, boot) {
			continue
		}
		s.changePowerOn(node, func(state *powerOnState) {
			if !state.hasCycled(boot) {
				state.recordCycle(boot, now, nil)
			}
		})
	}
}

// shareCycles learns the committed cycles, and commits those of this daemon. A cycle is committed after it has succeeded,
// because nobody would make up for one that was committed first and then interrupted.
func (n *node) shareCycles(ctx context.Context, state *core.State) {
	row := plan.CurrentPower(state)
	n.learnCycles(row, clock.Now(ctx))
	hasNews := false
	for _, node := range state.NodeNames() {
		own := n.powerOnOf(node)
		boot := own.cycledFor
		if own.hasCycled(boot) && awaitsBoot(row, node, boot) && row.Cycled[node] != boot {
			row.Cycled = with(row.Cycled, node, boot)
			hasNews = true
		}
	}
	if hasNews {
		step.Put(ctx, n.Daemon, state, plan.PowerTable, row, core.Event{})
	}
}

// isCutOffFromMajority reports whether a majority of the voters may be running where this node can't hear them. Their
// leader then powers the other nodes on. If they are not running, no quorum is possible until one of them is heard.
func (n *node) isCutOffFromMajority(state *core.State, record bootRecord) bool {
	view := n.View(*state)
	unheard := 0
	for _, name := range view.Voters {
		_, hasShutDown := record.shutDownBoot(name)
		if name != n.Node && !hasShutDown && view.Nodes[name].Live != core.LiveOnline {
			unheard++
		}
	}
	return unheard > len(view.Voters)/2
}

// Package evacuation takes a node out of use and returns it to use, for a roll and for a node that sleeps on battery.
// Each step returns what it still waits for, or "".
package evacuation

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
)

// guestsRound is how long one look follows the migration of the virtual machines.
const guestsRound = 10 * time.Second

// Prepare notes what has to be undone later. That is committed before anything is changed.
func Prepare(ctx context.Context, d *daemon.Daemon, state *core.State, a *planned.Evacuation) string {
	health, err := d.CephHealth(ctx, state, a.Node)
	a.NoOut, a.Drain = health.Unflagged, !state.Nodes[a.Node].Standby
	return daemon.Reason(err)
}

// Leave takes one of the steps noout, guests and drain.
func Leave(ctx context.Context, d *daemon.Daemon, state *core.State, a planned.Evacuation, by string) string {
	switch a.Step {
	case planned.StepFlag:
		return daemon.Reason(d.SetNoOut(ctx, a.NoOut, true))
	case planned.StepGuests:
		return MoveGuests(ctx, d, state, a.Node)
	}
	if !state.Nodes[a.Node].Standby {
		if err := d.Request(ctx, by, op.Request{Kind: core.RequestDrain, Node: a.Node}); err != nil {
			return daemon.Reason(err)
		}
		now := d.Cluster.State()
		state = &now
	}
	if held := requests.HeldBy(*state, a.Node); len(held) > 0 {
		return requests.WhereIs(*state, held[0])
	}
	return daemon.NotRunning(state)
}

// NextStep has the step that follows each step of leave but the last.
var NextStep = map[planned.Step]planned.Step{planned.StepFlag: planned.StepGuests, planned.StepGuests: planned.StepDrain}

// MoveGuests migrates the VMs away from a node.
func MoveGuests(ctx context.Context, d *daemon.Daemon, state *core.State, node core.NodeName) string {
	if len(daemon.FrontEnds(state)) == 0 {
		return ""
	}
	moved, err := daemon.Call[opennebula.GuestsMoved](ctx, d, opennebula.MethodGuests, opennebula.Guests{Node: node, For: guestsRound})
	if err != nil || len(moved.Left) == 0 {
		return daemon.Reason(err)
	}
	return core.Truncate(guestsLeftText(moved.Left), daemon.MaxReason)
}

// guestsLeftText names one of the VMs that have not left their node: the first one that is stuck, with its reason.
func guestsLeftText(left []opennebula.GuestLeft) string {
	example := left[0].Name
	stuck := slices.IndexFunc(left, func(g opennebula.GuestLeft) bool { return g.Reason != "" })
	if stuck >= 0 {
		example = left[stuck].Name + ": " + strings.TrimSuffix(left[stuck].Reason, ".")
	}
	return daemon.LeftText(len(left), example)
}

// Undo undoes the steps of leave. The undrain also enables the host in OpenNebula.
func Undo(ctx context.Context, d *daemon.Daemon, state *core.State, a *planned.Evacuation, by string) string {
	if _, member := state.Nodes[a.Node]; a.Drain && member {
		if err := d.Request(ctx, by, op.Request{Kind: core.RequestUndrain, Node: a.Node}); err != nil {
			return daemon.Reason(err)
		}
	}
	a.Drain = false
	if err := d.SetNoOut(ctx, a.NoOut, false); err != nil {
		return daemon.Reason(err)
	}
	a.NoOut = nil
	return ""
}

// ReturnHost returns what OpenNebula waits for until it uses an undrained node again, or "". The VMs of the next node may
// need that host.
func ReturnHost(ctx context.Context, d *daemon.Daemon, state *core.State, node core.NodeName) string {
	if len(daemon.FrontEnds(state)) == 0 {
		return ""
	}
	_, err := daemon.Call[struct{}](ctx, d, opennebula.MethodReturnHost, node)
	return daemon.Reason(err)
}

// Advance begins another step.
func Advance(a *planned.Evacuation, step planned.Step, now core.Time) {
	a.Step, a.Since, a.Waits = step, now, ""
}

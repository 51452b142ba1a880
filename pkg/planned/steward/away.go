package steward

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
)

// The steps that a roll and a sleeping node have in common. Each returns what it still waits for, or "".

// guestsRound is how long one look follows the migration of the virtual machines.
const guestsRound = 10 * time.Second

// prepare notes what has to be undone later. That is committed before anything is changed.
func (s *Steward) prepare(ctx context.Context, state *core.State, a *planned.Away) string {
	health, err := s.cephOf(ctx, state, a.Node)
	a.NoOut, a.Drain = health.Unflagged, !state.Nodes[a.Node].Standby
	return reasonOf(err)
}

// leave takes one of the steps noout, guests and drain.
func (s *Steward) leave(ctx context.Context, state *core.State, a planned.Away, by string) string {
	switch a.Step {
	case planned.StepFlag:
		return reasonOf(s.setNoOut(ctx, a.NoOut, true))
	case planned.StepGuests:
		return s.moveGuests(ctx, state, a.Node)
	}
	if !state.Nodes[a.Node].Standby {
		if err := s.ask(ctx, by, op.Request{Kind: core.RequestDrain, Node: a.Node}); err != nil {
			return reasonOf(err)
		}
		now := s.Cluster.State()
		state = &now
	}
	if held := requests.HeldBy(*state, a.Node); len(held) > 0 {
		return requests.WhereIs(*state, held[0])
	}
	return notRunning(state)
}

// afterLeaving has the step that follows each step of leave but the last.
var afterLeaving = map[planned.Step]planned.Step{planned.StepFlag: planned.StepGuests, planned.StepGuests: planned.StepDrain}

func (s *Steward) moveGuests(ctx context.Context, state *core.State, node core.NodeName) string {
	if len(frontEnds(state)) == 0 {
		return ""
	}
	moved, err := call[opennebula.GuestsMoved](ctx, s, opennebula.MethodGuests, opennebula.Guests{Node: node, For: guestsRound})
	if err != nil || len(moved.Left) == 0 {
		return reasonOf(err)
	}
	return core.Truncate(guestsLeftText(moved.Left), maxReason)
}

// guestsLeftText names one of the VMs that have not left their node: the first one that is stuck, with its reason.
func guestsLeftText(left []opennebula.GuestLeft) string {
	example := left[0].Name
	stuck := slices.IndexFunc(left, func(g opennebula.GuestLeft) bool { return g.Reason != "" })
	if stuck >= 0 {
		example = left[stuck].Name + ": " + strings.TrimSuffix(left[stuck].Reason, ".")
	}
	return leftText(len(left), example)
}

// leftText returns "3 are left, such as web".
func leftText(count int, example string) string {
	if count == 1 {
		return "1 is left, " + example
	}
	return fmt.Sprintf("%d are left, such as %s", count, example)
}

// frontEnds returns the front-ends of OpenNebula that no operator has stopped.
func frontEnds(state *core.State) (names []core.ServiceName) {
	for _, spec := range state.Spec.Services {
		if spec.IsFrontEnd() && !state.Services[spec.Name].Stopped {
			names = append(names, spec.Name)
		}
	}
	return names
}

// notRunning names a service that should run and does not, or returns "".
func notRunning(state *core.State) string {
	at := slices.IndexFunc(state.Spec.Services, func(spec core.ServiceSpec) bool {
		svc := state.Services[spec.Name]
		return !svc.Stopped && svc.Epoch > 0 && (svc.Grant == nil || svc.Grant.Phase != core.PhaseRunning)
	})
	if at < 0 {
		return ""
	}
	return requests.WhereIs(*state, state.Spec.Services[at].Name)
}

// comeBack undoes the steps of leave. The undrain also enables the host in OpenNebula.
func (s *Steward) comeBack(ctx context.Context, state *core.State, a *planned.Away, by string) string {
	if _, member := state.Nodes[a.Node]; a.Drain && member {
		if err := s.ask(ctx, by, op.Request{Kind: core.RequestUndrain, Node: a.Node}); err != nil {
			return reasonOf(err)
		}
	}
	a.Drain = false
	if err := s.setNoOut(ctx, a.NoOut, false); err != nil {
		return reasonOf(err)
	}
	a.NoOut = nil
	return ""
}

// returnHost returns what OpenNebula waits for until it uses an undrained node again, or "". The VMs of the next node may
// need that host.
func (s *Steward) returnHost(ctx context.Context, state *core.State, node core.NodeName) string {
	if len(frontEnds(state)) == 0 {
		return ""
	}
	_, err := call[struct{}](ctx, s, opennebula.MethodReturnHost, node)
	return reasonOf(err)
}

// advance begins another step.
func advance(a *planned.Away, step planned.Step, now core.Time) {
	a.Step, a.Since, a.Waits = step, now, ""
}

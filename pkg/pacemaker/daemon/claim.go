package daemon

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

func errNotCurrent() error {
	return &rpc.Error{Code: rpc.CodeNoQuorum, Message: "keeponed has just started and does not know the cluster's state yet: try again in a moment"}
}

// MayClaim refuses a claim that can never be met.
func MayClaim(spec core.Spec, ask pacemaker.Claim) error {
	switch {
	case spec.Manager != core.ManagerPacemaker:
		return rpc.Refuse(`the cluster document has manager = %q, so keepone starts the services itself and Pacemaker can't: see /usr/share/doc/keepone/how-to/pacemaker.md to change it`, spec.Manager)
	case spec.Service(ask.Service) == nil:
		return rpc.Refuse("the cluster document has no service %q", ask.Service)
	case ask.Stage != core.StageRunning && ask.Stage != core.StagePromoted:
		return rpc.Refuse("unknown stage %q: the resource agent and keeponed have different versions", ask.Stage)
	}
	return nil
}

// awaitClaimed waits until the claim is met, its start has failed, or the agent hangs up.
func (n *Node) awaitClaimed(ctx context.Context, ask pacemaker.Claim, progress func(string) error) (core.Grant, error) {
	state, changed := n.Replica.Watch()
	failed := lastFailure(state, ask.Service, n.Name).ID
	reported := ""
	progressed, rolledBack := clock.Now(ctx), state.Services[ask.Service].Rollback.At
	for {
		if at := state.Services[ask.Service].Rollback.At; at != rolledBack {
			progressed, rolledBack = clock.Now(ctx), at
		}
		met, text, err := n.claimMet(state, ask)
		failure := lastFailure(state, ask.Service, n.Name)
		switch {
		case err != nil:
			return core.Grant{}, err
		case met:
			return *state.Services[ask.Service].Grant, nil
		case failure.ID > failed:
			return core.Grant{}, rpc.Refuse("%s", failure.Reason) // Pacemaker decides which node is next
		case n.isIsolated(ask.Service):
			return core.Grant{}, rpc.Refuse("%s", reasonIsolated)
		case clock.Since(ctx, progressed) >= state.Spec.Service(ask.Service).ManagedStartLimit():
			// Pacemaker's own timeout is longer, to allow for a rollback, and Pacemaker does nothing else
			// meanwhile.
			return core.Grant{}, &rpc.Error{Code: rpc.CodeTimeout, Message: text}
		case text != reported:
			reported = text
			if err := progress(text); err != nil {
				return core.Grant{}, err
			}
		}
		if _, err := clock.Wait(ctx, followEvery, changed); err != nil {
			return core.Grant{}, fmt.Errorf("claim %s: %w", ask.Service, context.Cause(ctx))
		}
		state, changed = n.Replica.Watch()
	}
}

// claimMet reports whether a claim is met, or what it waits for. It returns an error if waiting can't help,
// because Pacemaker tries no other node until the claim is answered.
func (n *Node) claimMet(state core.State, ask pacemaker.Claim) (met bool, text string, err error) {
	service := state.Services[ask.Service]
	g := service.Grant
	ours := g != nil && g.Node == n.Name && g.BootID == n.BootID
	switch node := state.Nodes[n.Name]; {
	case !ours && node.State == core.NodeFenced && node.BootID == n.BootID:
		return false, "", rpc.Refuse("this node counts as fenced (%s): reboot it, then it can run services again", node.Reason)
	case !ours && !state.Spec.MayHold(n.Name, ask.Service): // the document may have changed since the claim began
		return false, "", rpc.Refuse("this node is not eligible for %s according to the cluster document", ask.Service)
	case !ours && node.Standby: // a drain can commit after Pacemaker has scheduled the start
		return false, "", rpc.Refuse("this node is drained: run `keepone undrain %s` to allow services on it", n.Name)
	case !ours && n.hasOutdatedVolume(g, ask):
		return false, "", rpc.Refuse("%s has moved to %s, so its container can't start on the volume that is still mapped here", ask.Service, g.Node)
	case g == nil && state.Maintenance.On && service.Stopped: // as in a shutdown, which a pending start would hold up
		return false, "", rpc.Refuse("keepone has stopped %s, and maintenance mode is on", ask.Service)
	case g == nil && state.Maintenance.On:
		return false, "waiting for permission to start: maintenance mode is on, so no service starts until it is turned off", nil
	case g == nil && service.Blocked != "":
		return false, "waiting for permission to start: " + service.Blocked, nil
	case g == nil:
		return false, "waiting for permission to start", nil
	case !ours:
		return false, fmt.Sprintf("waiting for permission to start: %s still holds the service (%s)", g.Node, g.Phase), nil
	case g.Phase == core.PhaseFailed && !g.Staged && n.present(*g, ask):
		// The start failed before this claim. A restart of keeponed interrupted the earlier claim, and the agent
		// has repeated it.
		return false, "", rpc.Refuse("%s", lastFailure(state, ask.Service, n.Name).Reason)
	case g.Phase != core.PhaseRunning && (g.Phase != core.PhasePromoted || ask.Stage != core.StagePromoted):
		return false, fmt.Sprintf("assigned to this node (epoch %d, %s)", g.Epoch, g.Phase), nil
	}
	if !n.present(*g, ask) {
		return false, fmt.Sprintf("waiting for the previous stop on this node to finish (epoch %d)", g.Epoch), nil
	}
	return true, "", nil
}

// hasOutdatedVolume reports whether the claim is for a container on a volume that this node mapped before g, the grant
// of another node. Only a new promotion could help, and Pacemaker orders none while this start is running.
func (n *Node) hasOutdatedVolume(g *core.Grant, ask pacemaker.Claim) bool {
	isStagedElsewhere := g != nil && g.Staged && g.Node != n.Name
	if !isStagedElsewhere || ask.Stage != core.StageRunning {
		return false
	}
	record, _, err := n.Services.Record(ask.Service)
	return err == nil && record.Epoch < g.Epoch && !record.Marks.Vacated
}

// present reports whether this node still runs what the claim requests. I7: a stop needs no daemon, so the next
// start may arrive before State shows that the grant has ended.
func (n *Node) present(g core.Grant, ask pacemaker.Claim) bool {
	record, stopped, err := n.Services.Record(ask.Service)
	if err != nil || record.Epoch != g.Epoch || record.BootID != g.BootID {
		return false
	}
	// I7: a volume that a stop has released, or has failed to release, must not be reported as promoted.
	wasReleased := record.Marks.Vacated || record.Marks.Dirty
	if wasReleased {
		return false
	}
	if g.Staged && ask.Stage == core.StagePromoted {
		return true // only the volume is asked for: the container may be stopped
	}
	return !stopped && record.Run == g.Run
}

// lastFailure returns the newest event about a failure of the service on a node.
func lastFailure(state core.State, service core.ServiceName, node core.NodeName) core.Event {
	for i := len(state.History) - 1; i >= 0; i-- {
		if e := state.History[i]; e.Kind == core.EventFailed && e.Service == service && e.Node == node {
			return e
		}
	}
	return core.Event{}
}

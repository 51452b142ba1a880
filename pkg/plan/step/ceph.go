package step

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// CephHealth returns Ceph's health, with the OSDs on some nodes.
func (d *Daemon) CephHealth(ctx context.Context, state *core.State, names ...core.NodeName) (ceph.Health, error) {
	ask := &storage.Health{}
	for _, node := range state.Spec.Nodes {
		if slices.Contains(names, node.Name) {
			node.BMC = nil // the helper needs no secrets
			ask.Nodes = append(ask.Nodes, node)
		}
	}
	answer, err := d.AskCeph(ctx, helper.Request{Health: ask})
	if err != nil || answer.Health == nil {
		return ceph.Health{}, fmt.Errorf("query Ceph: %w", cmp.Or(err, errEmpty))
	}
	return *answer.Health, nil
}

var errEmpty = errors.New("the response is empty")

// SetNoOut sets or removes the flag noout of some OSDs.
func (d *Daemon) SetNoOut(ctx context.Context, osds []string, set bool) error {
	if len(osds) == 0 {
		return nil
	}
	_, err := d.AskCeph(ctx, helper.Request{NoOut: &storage.NoOut{OSDs: osds, Set: set}})
	return err
}

// FlagOSDs sets noout for the plan in state. It removes the flags again if that plan is over, because Ceph can't refuse
// the command of a node that was stalled while another leader finished the plan.
func (d *Daemon) FlagOSDs(ctx context.Context, state *core.State, osds []string) error {
	if len(osds) == 0 {
		return nil
	}
	err := d.SetNoOut(ctx, osds, true)
	return errors.Join(err, d.SetNoOut(ctx, d.unrecorded(ctx, state, osds), false))
}

// unrecorded returns the OSDs whose flag no plan would remove, according to the leader.
func (d *Daemon) unrecorded(ctx context.Context, before *core.State, osds []string) []string {
	const leaderTimeout = 5 * time.Second
	facts := d.Facts(ctx)
	for began := clock.Now(ctx); !facts.Quorum; facts = d.Facts(ctx) {
		if clock.Since(ctx, began) > leaderTimeout || clock.Pause(ctx, PollInterval) != nil {
			return nil
		}
	}
	if facts.StateTime <= before.Now { // nothing was committed meanwhile
		return nil
	}
	state := d.AwaitState(ctx, facts.StateTime)
	power := plan.CurrentPower(&state)
	recorded := plan.CurrentRoll(&state).NoOut
	if power.Order != nil {
		recorded = append(recorded, power.Order.NoOut...)
	}
	for _, sleeper := range power.Asleep {
		recorded = append(recorded, sleeper.NoOut...)
	}
	return slices.DeleteFunc(slices.Clone(osds), func(id string) bool { return slices.Contains(recorded, id) })
}

// WhyNeeded returns why Raft or Ceph needs the given nodes, or "". Nodes that are shutting down count as absent too.
func (d *Daemon) WhyNeeded(ctx context.Context, state *core.State, view core.View, nodes []core.NodeName) string {
	away := slices.Concat(nodes, ShuttingDown(state, d.Cluster.Now()))
	if !view.KeepsQuorumWithout(away...) {
		return "the other nodes would have no quorum"
	}
	costs := &storage.Costs{}
	for _, node := range state.Spec.Nodes {
		if slices.Contains(away, node.Name) {
			costs.At = append(costs.At, node.Links...)
			costs.Names = append(costs.Names, cmp.Or(node.HostName, string(node.Name)))
		}
	}
	answer, err := d.AskCeph(ctx, helper.Request{Costs: costs})
	if err != nil || answer.Cost == nil {
		return "ask Ceph: " + cmp.Or(err, errEmpty).Error()
	}
	return answer.Cost.Reason
}

// shutdownTimeout is how long a node counts as shutting down after a roll has requested its reboot. A node that is
// still in the same boot after that time has not acted on the request.
const shutdownTimeout = 15 * time.Minute

// ShuttingDown returns the nodes that are about to shut down, or have shut down. Such a node may still send heartbeats.
func ShuttingDown(state *core.State, now core.Time) []core.NodeName {
	roll := plan.CurrentRoll(state) // also one that was stopped
	var nodes []core.NodeName
	for _, name := range state.NodeNames() {
		// The node's own announcement comes only when systemd stops keepone-shutdown.service.
		wasTold := roll.Step == plan.StepReboot && roll.IsBusy(name, state.Nodes[name].BootID) && now.Sub(roll.Since) < shutdownTimeout
		if wasTold || status.WasShutDown(state, name, now) {
			nodes = append(nodes, name)
		}
	}
	return nodes
}

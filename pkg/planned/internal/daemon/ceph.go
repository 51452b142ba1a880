package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

// CephHealth returns Ceph's health, with the OSDs on some nodes.
func (d *Daemon) CephHealth(ctx context.Context, state *core.State, names ...core.NodeName) (ceph.Health, error) {
	ask := &worker.Health{}
	for _, node := range state.Spec.Nodes {
		if node.BMC = nil; slices.Contains(names, node.Name) {
			ask.Nodes = append(ask.Nodes, node)
		}
	}
	answer, err := d.AskCeph(ctx, worker.Request{Health: ask})
	if err != nil || answer.Health == nil {
		return ceph.Health{}, fmt.Errorf("ask Ceph: %w", cmp.Or(err, errEmpty))
	}
	return *answer.Health, nil
}

var errEmpty = errors.New("its answer is empty")

// SetNoOut sets or removes the flag noout of some OSDs.
func (d *Daemon) SetNoOut(ctx context.Context, osds []string, set bool) error {
	if len(osds) == 0 {
		return nil
	}
	_, err := d.AskCeph(ctx, worker.Request{NoOut: &worker.NoOut{OSDs: osds, Set: set}})
	return err
}

// WhyNeeded returns why Raft or Ceph can't do without some nodes, or "".
func (d *Daemon) WhyNeeded(ctx context.Context, state *core.State, view core.View, nodes []core.NodeName) string {
	live, costs := 0, &worker.Costs{}
	for _, voter := range view.Voters {
		if view.CanVote(voter) && !slices.Contains(nodes, voter) {
			live++
		}
	}
	for _, node := range state.Spec.Nodes {
		if slices.Contains(nodes, node.Name) {
			costs.At, costs.Names = append(costs.At, node.Links...), append(costs.Names, cmp.Or(node.HostName, string(node.Name)))
		}
	}
	if live <= len(view.Voters)/2 {
		return "the other nodes would have no quorum"
	}
	answer, err := d.AskCeph(ctx, worker.Request{Costs: costs})
	if err != nil || answer.Cost == nil {
		return "ask Ceph: " + cmp.Or(err, errEmpty).Error()
	}
	return answer.Cost.Reason
}

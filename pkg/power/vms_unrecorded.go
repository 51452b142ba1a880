package power

import (
	"context"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// This file handles the VMs that a node has shut down on its own, and that the leader had not recorded. If the node
// powers off, the automatic restart treats them as the VMs of a lost host. If the node stays on, it has to record them
// (I9).

// unrecordedVMs lists such VMs for one front-end that they may belong to.
type unrecordedVMs struct {
	vms  []int
	turn core.TurnedBack // when the first of them received its request
}

// rememberVMs keeps the VMs that this node has just shut down, unless the leader has recorded them.
func (n *node) rememberVMs(state *core.State, vms []int) {
	for _, row := range opennebula.StoppedVMs.All(state) {
		recorded := row.Value.All()
		vms = slices.DeleteFunc(vms, func(vm int) bool { return slices.Contains(recorded, vm) })
	}
	if len(vms) == 0 {
		return
	}
	for _, spec := range state.Spec.Services {
		if !opennebula.MayHaveVMs(state, spec.Name) {
			continue
		}
		kept, has := n.unrecorded[spec.Name]
		if !has {
			kept.turn = state.Services[spec.Name].TurnedBack
		}
		kept.vms = opennebula.SortedSet(slices.Concat(kept.vms, vms))
		n.unrecorded = with(n.unrecorded, spec.Name, kept)
	}
}

// recordVMs adds the remembered VMs to opennebula.StoppedVMs. The next round repeats a commit that has failed.
func (n *node) recordVMs(ctx context.Context, state *core.State) {
	for _, service := range slices.Sorted(maps.Keys(n.unrecorded)) {
		if !opennebula.MayHaveVMs(state, service) {
			delete(n.unrecorded, service)
			continue
		}
		command, err := opennebula.StoppedVMs.Put(state, string(service), n.withUnrecorded(state, service))
		if err == nil {
			command.Service = service
			err = n.Commit(ctx, command)
		}
		if err != nil {
			n.Log.Debug("record the virtual machines that this node has shut down", "service", string(service), "err", err)
			return
		}
		delete(n.unrecorded, service)
	}
}

// withUnrecorded returns the row of a front-end with the remembered VMs.
func (n *node) withUnrecorded(state *core.State, service core.ServiceName) opennebula.Stopped {
	kept, now := n.unrecorded[service], n.Cluster.Now()
	row := opennebula.StoppedOf(state, service)
	if row.IsEmpty() && plan.CurrentPower(state).Order == nil {
		row.Due = now // the start is over, so no step would make the VMs due
	}
	if row.Due != 0 {
		row.Until = now.Add(guestsLimit(state))
	}
	turn := state.Services[service].TurnedBack.At
	row.Doubtful = row.DoubtfulAfter(turn)
	if kept.turn.At != turn || kept.turn.Pending() { // I3
		row.Doubtful = opennebula.SortedSet(slices.Concat(row.Doubtful, kept.vms))
	}
	row.Turn = turn
	row.Since = now
	row.OnNodes = with(row.OnNodes, n.Node, opennebula.SortedSet(slices.Concat(row.OnNodes[n.Node], kept.vms)))
	return row
}

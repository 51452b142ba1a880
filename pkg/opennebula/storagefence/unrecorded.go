package storagefence

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// Ceph's blocklist is the truth about who is cut off, and State may lack an entry. `keepone recover` may have lost its fence,
// or an earlier cluster may have added it. A node that was paused, or a monitor without a quorum, can also deliver a command
// long after the release. Such a machine gets an active fence, which keeps VMs away from it until it is released.

var errStillBlocked = errors.New("it is on Ceph's blocklist")

// findUnrecordedFences stores a fence for each of some machines that is on the blocklist without one.
func (k *Keeper) findUnrecordedFences(ctx context.Context, machines []core.NodeName) error {
	state, _ := k.Cluster.Watch()
	addresses := map[core.NodeName][]netip.Addr{}
	for _, machine := range machines {
		checked, _ := opennebula.CephAddresses.Get(&state, string(machine))
		addresses[machine] = addressSet(checked.Value.Addresses, opennebula.StorageFenceOf(&state, machine).Addresses)
	}
	_, err := k.recordFences(ctx, &state, addresses)
	return err
}

// recordFences is findUnrecordedFences for given addresses. It reports whether it has found a fence. state must be older than
// this call, so that no fence is stored for entries that a release removes meanwhile.
func (k *Keeper) recordFences(ctx context.Context, state *core.State, addresses map[core.NodeName][]netip.Addr) (bool, error) {
	own := withoutAddressesOfOthers(state, addresses)
	all := addressSet(slices.Collect(maps.Values(own))...)
	if len(all) == 0 {
		return false, nil
	}
	bounded, cancel := clock.WithTimeout(ctx, cephTimeout)
	defer cancel()
	blocked, err := k.Ceph.Blocked(bounded, all)
	if err != nil {
		return false, err
	}
	var failures []error
	for _, machine := range slices.Sorted(maps.Keys(own)) {
		if !slices.ContainsFunc(own[machine], func(address netip.Addr) bool { return slices.Contains(blocked, address) }) {
			continue
		}
		now := k.Cluster.Now()
		r := &record{cluster: k.Cluster, machine: machine, state: *state}
		r.StorageFence = opennebula.StorageFence{Service: responsibleService(state, machine), Addresses: own[machine], Heard: now, Began: now}
		event := fmt.Sprintf("%s is on Ceph's blocklist without a storage fence, so its VMs have lost their disks. keepone releases it when it responds", machine)
		failures = append(failures, r.commit(ctx, opennebula.FenceCleaning, event))
	}
	return len(blocked) > 0, errors.Join(failures...)
}

// withoutAddressesOfOthers leaves out the machines with an active fence, and each address that belongs to another machine or
// to such a fence. Its entry may keep the old copies of that machine from writing (I3).
func withoutAddressesOfOthers(state *core.State, addresses map[core.NodeName][]netip.Addr) map[core.NodeName][]netip.Addr {
	owners := opennebula.AddressOwners(state)
	for key, row := range opennebula.StorageFences.All(state) {
		if !row.Value.IsActive() {
			continue
		}
		for _, address := range row.Value.Addresses {
			owners[address] = append(owners[address], core.NodeName(key))
		}
	}
	own := map[core.NodeName][]netip.Addr{}
	for machine, candidates := range addresses {
		isOfAnother := func(address netip.Addr) bool {
			return slices.ContainsFunc(owners[address], func(owner core.NodeName) bool { return owner != machine })
		}
		if !opennebula.StorageFenceOf(state, machine).IsActive() {
			own[machine] = slices.DeleteFunc(slices.Clone(candidates), isOfAnother)
		}
	}
	return own
}

// responsibleService returns the front-end whose holder releases a machine.
func responsibleService(state *core.State, machine core.NodeName) core.ServiceName {
	if last := opennebula.StorageFenceOf(state, machine); last.Service != "" {
		return last.Service
	}
	return checkedService(state)
}

// blocklistTask returns the task that compares the blocklist with the other machines of a front-end, or false if it has none.
// The task runs as soon as this node gets the front-end, and so before the restart enables a host.
func (k *Keeper) blocklistTask(state *core.State, service core.ServiceName) (task, bool) {
	kind := unrecordedTask
	var machines []core.NodeName
	fences := opennebula.StorageFences.All(state)
	isChecker := service == checkedService(state)
	for _, m := range state.Spec.Machines() {
		row := fences[string(m.Name)]
		isJustReleased := row.Value.Step == opennebula.FenceReleased && row.Value.Service == service && k.Cluster.Now().Sub(row.At) < lateEntryTime
		if m.Name == k.Node || (!isChecker && !isJustReleased) {
			continue
		}
		machines = append(machines, m.Name)
		if isJustReleased && state.Spec.Host(m.Name) != nil { // a node checks itself
			kind = lateEntryTask
		}
	}
	run := func(ctx context.Context) error { return k.findUnrecordedFences(ctx, machines) }
	key := taskKey{kind, "the hosts of " + core.NodeName(service)}
	return task{taskKey: key, about: fmt.Sprint(state.Services[service].Grant.Epoch), run: run}, len(machines) > 0
}

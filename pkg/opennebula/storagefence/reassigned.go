package storagefence

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// The address of a host that stays dead may go to a healthy machine. keepone never blocks that address again. It does not
// remove the entry either, because only an operator can tell that the host will not return with it.

// ownAddresses returns the addresses of the fence that no other machine has got.
func (r *record) ownAddresses() []netip.Addr {
	reassigned := opennebula.ReassignedAddresses(&r.state, r.machine)
	return slices.DeleteFunc(slices.Clone(r.Addresses), func(address netip.Addr) bool { return reassigned[address] != "" })
}

// addressConflict returns an obstacle if another machine has got an address of the active fence. No more VMs may start
// because of such a fence (I3).
func (r *record) addressConflict() opennebula.FenceObstacle {
	reassigned := opennebula.ReassignedAddresses(&r.state, r.machine)
	for _, address := range r.Addresses {
		if owner := reassigned[address]; owner != "" && r.IsActive() {
			return sharedWith(owner, address)
		}
	}
	return opennebula.FenceObstacle{}
}

// inheritedFence returns an obstacle if the active fence of another machine has one of a machine's addresses.
func inheritedFence(state *core.State, machine core.NodeName, addresses []netip.Addr) opennebula.FenceObstacle {
	rows := opennebula.StorageFences.All(state)
	for _, other := range slices.Sorted(maps.Keys(rows)) {
		fence := rows[other].Value
		if other == string(machine) || !fence.IsActive() {
			continue
		}
		for _, address := range addresses {
			if slices.Contains(fence.Addresses, address) {
				return sharedWith(core.NodeName(other), address)
			}
		}
	}
	return opennebula.FenceObstacle{}
}

func sharedWith(other core.NodeName, address netip.Addr) opennebula.FenceObstacle {
	return opennebula.FenceObstacle{Kind: opennebula.FenceSharedAddress, Detail: fmt.Sprintf("%s with %s", address, other)}
}

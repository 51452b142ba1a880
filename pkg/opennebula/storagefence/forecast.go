package storagefence

import (
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Missed returns the VMs that a storage fence of their machine might not cover, because they share an image with a VM on another
// machine. The lock of such an image goes to whichever VM has written last, so Missed assumes that it is elsewhere. The first
// machine of VM.MayRunOn is the one on which a VM runs.
func Missed(state *core.State, vms []VM) (missed []int) {
	users := map[string][]core.NodeName{}
	onMachine := map[core.NodeName][]VM{}
	for _, vm := range vms {
		machine := vm.MayRunOn[0]
		onMachine[machine] = append(onMachine[machine], vm)
		for _, image := range vm.Images {
			users[image] = append(users[image], machine)
		}
	}
	for machine, there := range onMachine {
		isElsewhere := func(user core.NodeName) bool { return user != machine }
		if !slices.ContainsFunc(imagesOf(there), func(image string) bool { return slices.ContainsFunc(users[image], isElsewhere) }) {
			continue
		}
		r := &record{machine: machine, state: *state}
		r.Addresses = opennebula.CephAddressesOf(state, machine)
		if len(r.Addresses) == 0 { // it gets no fence at all
			continue
		}
		clients := map[string]ceph.ImageClients{}
		for _, image := range imagesOf(there) {
			own := clientAt(r.Addresses)
			owner := own
			if at := slices.IndexFunc(users[image], isElsewhere); at >= 0 {
				owner = clientAt(opennebula.CephAddressesOf(state, users[image][at]))
			}
			clients[image] = ceph.ImageClients{Watchers: []string{own, owner}, Owners: []string{owner}}
		}
		missed = append(missed, coverageOf(r, there, clients).missed...)
	}
	slices.Sort(missed)
	return missed
}

// clientAt returns a client on the machine with the addresses, which may not be known.
func clientAt(addresses []netip.Addr) string {
	if len(addresses) == 0 {
		return ceph.AllClientsAt(netip.IPv4Unspecified())
	}
	return ceph.AllClientsAt(addresses[0])
}

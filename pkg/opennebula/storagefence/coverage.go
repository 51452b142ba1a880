package storagefence

import (
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// coverage is what a fence achieves for the VMs that could move.
type coverage struct {
	block   ceph.HostBlock
	covered []int // may start elsewhere
	foreign []int // have an image in another Ceph cluster
	missed  []int // may write from an address that is not blocked
	// doubt names a client that is the reason for missed.
	doubt opennebula.FenceObstacle
}

// coverageOf decides which VMs can't write once the addresses of a fence are blocked (I3).
//
// A client at another machine's address may still be the VM's old copy, because that machine may masquerade the host. The
// host's other VMs are then covered only if Ceph shows them at a blocked address.
func coverageOf(r *record, vms []VM, clients map[string]ceph.ImageClients) coverage {
	c := coverage{block: ceph.HostBlock{Addresses: r.ownAddresses()}}
	known := knownAddressesOf(&r.state)
	uses := map[int]diskUse{}
	for _, vm := range vms {
		use := vm.diskUse(clients, r.Addresses, known)
		if slices.Contains(r.VMs, vm.ID) { // a client elsewhere is its new copy
			use = diskUse{inside: use.inside}
		}
		if use.unexplained.Exists() {
			c.doubt = use.unexplained
		}
		uses[vm.ID] = use
	}
	mayBeMasqueraded := c.doubt.Exists() || len(r.Missed) > 0
	for _, vm := range vms {
		use := uses[vm.ID]
		isLocated := len(use.inside) > 0 || slices.Contains(r.VMs, vm.ID)
		switch {
		case !vm.CanMove:
		case !vm.isInCluster(clients):
			c.foreign = append(c.foreign, vm.ID)
		case use.unexplained.Exists(), mayBeMasqueraded && !isLocated:
			c.missed = append(c.missed, vm.ID)
		default:
			c.covered = append(c.covered, vm.ID)
			c.block.Images = append(c.block.Images, vm.Images...)
			c.block.Clients = slices.Concat(c.block.Clients, use.inside, use.abandoned)
		}
	}
	slices.Sort(c.block.Clients)
	c.block.Clients = slices.Compact(c.block.Clients)
	return c
}

// obstacle returns why the fence would cover no VM, if that is so.
func (c coverage) obstacle() opennebula.FenceObstacle {
	switch {
	case len(c.covered) > 0:
		return opennebula.FenceObstacle{}
	case c.doubt.Exists():
		return c.doubt
	}
	return opennebula.FenceObstacle{Kind: opennebula.FenceOtherCluster, Detail: "images"}
}

// diskUse classifies the clients of one VM's disks.
type diskUse struct {
	inside []string // at the addresses of the fence
	// abandoned have a lock and no watch, on a host that the VM has left. They are blocked too, because a frozen copy that
	// this host masquerades looks the same.
	abandoned   []string
	unexplained opennebula.FenceObstacle // names a client elsewhere that may be the VM's old copy
}

func (vm VM) diskUse(clients map[string]ceph.ImageClients, fenced []netip.Addr, known knownAddresses) diskUse {
	isOn := func(machines []core.NodeName, client string) bool {
		return slices.ContainsFunc(known.owners[ceph.ClientIP(client)], func(m core.NodeName) bool { return slices.Contains(machines, m) })
	}
	var use diskUse
	for _, image := range vm.Images {
		use.inside = append(use.inside, clientsAt(fenced, slices.Concat(clients[image].Watchers, clients[image].Owners))...)
	}
	if vm.IsNew || !vm.isInCluster(clients) { // any host may be creating or mirroring its images
		return use
	}
	use.unexplained = known.stranger(vm.Images, clients, fenced)
	for _, image := range vm.Images {
		found := clients[image]
		candidates := found.Owners
		if len(use.inside) == 0 { // a copy that has not written yet has no lock
			candidates = known.possibleWriters(found)
		}
		for _, client := range candidates {
			switch {
			case slices.Contains(use.inside, client), isOn(vm.MayRunOn, client):
			case isOn(vm.RanOn, client) && !slices.Contains(found.Watchers, client):
				use.abandoned = append(use.abandoned, client)
			default:
				use.unexplained = unknownAddress(client, image)
			}
		}
	}
	return use
}

// knownAddresses is what keepone knows about the addresses of Ceph's clients.
type knownAddresses struct {
	owners    map[netip.Addr][]core.NodeName
	observers []netip.Addr // that any machine has found, because VMs move
}

func knownAddressesOf(state *core.State) knownAddresses {
	known := knownAddresses{owners: opennebula.AddressOwners(state)}
	for _, row := range opennebula.CephAddresses.All(state) {
		known.observers = append(known.observers, row.Value.Observers...)
	}
	return known
}

// possibleWriters returns the clients of an image, except the observers that have no lock.
func (k knownAddresses) possibleWriters(found ceph.ImageClients) []string {
	isObserver := func(client string) bool {
		ip := ceph.ClientIP(client)
		return slices.Contains(k.observers, ip) && len(k.owners[ip]) == 0
	}
	return slices.Concat(found.Owners, slices.DeleteFunc(slices.Clone(found.Watchers), isObserver))
}

// stranger returns an obstacle for a possible writer at the address of no known machine, because the host may use that address,
// and a fence would miss it (I3). The check in advance and the fence both use this rule.
func (k knownAddresses) stranger(images []string, clients map[string]ceph.ImageClients, own []netip.Addr) opennebula.FenceObstacle {
	for _, image := range images {
		for _, client := range k.possibleWriters(clients[image]) {
			ip := ceph.ClientIP(client)
			if !clients[image].Missing && !slices.Contains(own, ip) && len(k.owners[ip]) == 0 {
				return unknownAddress(client, image)
			}
		}
	}
	return opennebula.FenceObstacle{}
}

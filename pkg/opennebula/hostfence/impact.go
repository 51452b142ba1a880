package hostfence

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// This file queries Ceph about a silent machine, for core.Gate.

const (
	// impactTimeout is longer than the read lease of a lost OSD.
	impactTimeout = 25 * time.Second
	// maxFailure limits the message of another program in a verdict.
	maxFailure = 160
)

// ImpactOf returns whether the VMs of a silent machine work, and whether Ceph needs the machine. It works without a front-end,
// because it finds the disks on Ceph by their locks, and the other VMs by their stored traces.
func (s *Server) ImpactOf(ctx context.Context, state core.State, machine core.NodeName) core.Impact {
	ctx, cancel := clock.WithTimeout(ctx, impactTimeout)
	defer cancel()
	return s.withSigns(ctx, &state, core.Intervention{Machine: machine}, recordedVMs(&state, machine), func() core.Impact {
		pools := opennebula.Pools(&state)
		if len(pools) == 0 || !state.Spec.UsesCeph() {
			return s.impactOn(ctx, &state, machine, nil)
		}
		images, err := s.Ceph.LockedImages(ctx, pools, addressesOf(&state, machine))
		if err != nil {
			return failedImpact(err)
		}
		return s.impactOn(ctx, &state, machine, images)
	})
}

// impactOn queries Ceph about a machine and some disks of its VMs.
func (s *Server) impactOn(ctx context.Context, state *core.State, machine core.NodeName, images []string) core.Impact {
	if !state.Spec.UsesCeph() {
		return core.Impact{}
	}
	ctx, cancel := clock.WithTimeout(ctx, impactTimeout)
	defer cancel()
	var needs string
	var needsErr error
	join := clock.Go(ctx, func(ctx context.Context) { needs, needsErr = s.cephNeeds(ctx, state, machine) })
	disk, diskErr := s.workingDisk(ctx, state, machine, images)
	join()
	impact := failedImpact(cmp.Or(needsErr, diskErr))
	impact.CephNeeds = needs
	impact.WorkingDisk = disk
	return impact
}

// failedImpact returns the Impact for an error, or an empty one for nil.
func failedImpact(err error) core.Impact {
	if err == nil {
		return core.Impact{}
	}
	return core.Impact{Failure: core.Truncate(strings.Join(strings.Fields(err.Error()), " "), maxFailure)}
}

// cephNeeds returns what Ceph lacks, or would lack, without the machine's monitors and OSDs.
func (s *Server) cephNeeds(ctx context.Context, state *core.State, machine core.NodeName) (string, error) {
	costs := storage.Costs{At: addressesOf(state, machine), Names: []string{string(machine)}, IncludeDown: true, Only: opennebula.DataInCeph(state)}
	if spec := state.Spec.Machine(machine); spec != nil && spec.HostName != "" {
		costs.Names = append(costs.Names, spec.HostName)
	}
	response, err := s.Ceph.Ask(ctx, helper.Request{Costs: &costs})
	if err != nil {
		return "", err
	}
	if response.Cost == nil {
		return "", errors.New("the storage helper sent an empty response")
	}
	return response.Cost.Reason, nil
}

// workingDisk returns one of the images whose client on the machine responds, or "".
func (s *Server) workingDisk(ctx context.Context, state *core.State, machine core.NodeName, images []string) (string, error) {
	if len(images) == 0 || s.Fences.Ceph == nil {
		return "", nil
	}
	clients, err := s.Fences.Ceph.Clients(ctx, images, true)
	if err != nil {
		return "", err
	}
	return firstWorkingDisk(state, machine, clients), nil
}

// firstWorkingDisk returns the first of the images that has a responding client on the machine, or "".
func firstWorkingDisk(state *core.State, machine core.NodeName, clients map[string]ceph.ImageClients) string {
	bystanders := bystandersOf(state, machine, clients)
	for _, image := range slices.Sorted(maps.Keys(clients)) {
		found := clients[image]
		isOfMachine := func(client string) bool { return mayBeClientOf(state, machine, client, found.Owners, bystanders) }
		if !found.Missing && slices.ContainsFunc(found.Responding, isOfMachine) {
			return image
		}
	}
	return ""
}

// bystandersOf returns the addresses that watch a disk whose lock belongs to another address, and own no lock themselves. A
// mirror does that. So does a VM that has not written since its restart, so a lock that another machine has left is ignored.
func bystandersOf(state *core.State, machine core.NodeName, clients map[string]ceph.ImageClients) map[netip.Addr]bool {
	users := opennebula.AddressOwners(state)
	bystanders := map[netip.Addr]bool{}
	var owners []string
	for _, found := range clients {
		isInUse := func(owner string) bool {
			machines := users[ceph.ClientIP(owner)]
			return len(machines) == 0 || slices.Contains(machines, machine) || slices.Contains(found.Responding, owner)
		}
		if !slices.ContainsFunc(found.Owners, isInUse) {
			continue
		}
		owners = append(owners, found.Owners...)
		for _, client := range found.Responding {
			bystanders[ceph.ClientIP(client)] = true
		}
	}
	for _, owner := range owners {
		delete(bystanders, ceph.ClientIP(owner))
	}
	return bystanders
}

// mayBeClientOf reports whether a client of a disk may be the VM on the machine. Other clients are the target of a migration,
// a backup or a mirror.
func mayBeClientOf(state *core.State, machine core.NodeName, client string, lockOwners []string, bystanders map[netip.Addr]bool) bool {
	users := opennebula.AddressOwners(state)[ceph.ClientIP(client)]
	switch {
	case slices.Contains(users, machine):
		return true
	case len(users) > 0 && !isMasqueraded(state, machine): // the VM has moved, although OpenNebula still lists it here
		return false
	case len(lockOwners) > 0: // the address may belong to a router
		return slices.Contains(lockOwners, client)
	case bystanders[ceph.ClientIP(client)]:
		return false
	}
	return len(users) == 0 && len(opennebula.CephAddressesOf(state, machine)) == 0
}

// isMasqueraded reports whether Ceph saw the machine's VMs at a foreign address during the last check.
func isMasqueraded(state *core.State, machine core.NodeName) bool {
	checked, _ := opennebula.CephAddresses.Get(state, string(machine))
	return checked.Value.Obstacle.Kind == opennebula.FenceUnknownAddress
}

// addressesOf returns the known addresses of a node or host.
func addressesOf(state *core.State, machine core.NodeName) []netip.Addr {
	return slices.Concat(state.AddressesOf(machine), opennebula.CephAddressesOf(state, machine))
}

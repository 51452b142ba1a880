package restart

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
)

// LiveTarget is where a VM can migrate live, or why it can't.
type LiveTarget struct {
	Host   int
	Reason string // empty if there is a host
	// MayAppear means that no host fits now, while OpenNebula does not monitor a host yet that has just booted.
	MayAppear bool
}

// LiveTargets places VMs that leave a host as a restart does. vdcs is the result of oned.Client.HostsOfVDCs.
func LiveTargets(ctx context.Context, reader Reader, spec *core.Spec, source int, vms []int, vdcs [][]int) (map[int]LiveTarget, error) {
	pools, err := cloud.Read(ctx, reader)
	if err != nil {
		return nil, err
	}
	s := &inventory{Inventory: pools}
	var from oned.Offer
	isHostReturning := false
	for _, offer := range s.Hosts {
		if offer.ID == source {
			from = offer
		} else if !sharesVDCs(vdcs, source, offer.ID) {
			continue
		}
		isHostReturning = isHostReturning || isReturning(spec, offer)
		s.hosts = append(s.hosts, &host{Offer: offer})
	}
	if err := s.ReadDetails(ctx, reader, vms); err != nil {
		return nil, err
	}
	if s.rules, err = reader.GroupRules(ctx); err != nil {
		return nil, err
	}

	targets := map[int]LiveTarget{}
	moves := plan{}
	records := map[int]*vmRecord{}
	for _, id := range vms {
		details, isKnown := s.Details[id]
		if !isKnown || details.Last().HostID != source || s.host(source) == nil {
			continue // it has left meanwhile
		}
		details.Lock = oned.Unlocked // the caller asks OpenNebula
		if obstacle := liveMigrationObstacle(id, details, from); obstacle != "" {
			targets[id] = LiveTarget{Reason: obstacle}
			continue
		}
		moves[id] = decision{moves: true}
		records[id] = &vmRecord{}
	}
	s.place(moves, records, len(moves))
	for id, placed := range moves {
		if placed.target != nil {
			targets[id] = LiveTarget{Host: placed.target.ID}
		} else {
			targets[id] = LiveTarget{Reason: placed.reason, MayAppear: isHostReturning}
		}
	}
	return targets, nil
}

// sharesVDCs reports whether each VDC that lists the source also lists the target. Whoever may use the source then may
// use a target in the same cluster.
func sharesVDCs(vdcs [][]int, source, target int) bool {
	return !slices.ContainsFunc(vdcs, func(hosts []int) bool { return slices.Contains(hosts, source) && !slices.Contains(hosts, target) })
}

// isReturning reports whether OpenNebula may only need a moment to learn the state and the size of a host, as after a reboot.
func isReturning(spec *core.Spec, offer oned.Offer) bool {
	machine, _ := spec.MachineOf(offer.Name)
	return offer.State == oned.HostInit || (offer.State.Failed() && spec.Node(machine) != nil)
}

package restart

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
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
	s := &decide.Inventory{Inventory: pools}
	var from oned.Offer
	isHostReturning := false
	for _, offer := range pools.Hosts {
		if offer.ID == source {
			from = offer
		} else if !sharesVDCs(vdcs, source, offer.ID) {
			continue
		}
		isHostReturning = isHostReturning || isReturning(spec, offer)
		s.Hosts = append(s.Hosts, &decide.Host{Offer: offer})
	}
	if err := s.ReadDetails(ctx, reader, vms); err != nil {
		return nil, err
	}
	if s.Rules, err = reader.GroupRules(ctx); err != nil {
		return nil, err
	}

	targets := map[int]LiveTarget{}
	moves := decide.Plan{}
	for _, id := range vms {
		details, isKnown := s.Details[id]
		if !isKnown || details.Last().HostID != source || s.Host(source) == nil {
			continue // it has left meanwhile
		}
		details.Lock = oned.Unlocked // the caller asks OpenNebula
		if obstacle := liveMigrationObstacle(id, details, from); obstacle != "" {
			targets[id] = LiveTarget{Reason: obstacle}
			continue
		}
		moves[id] = decide.Decision{Moves: true}
	}
	s.Place(moves, nil, len(moves))
	for id, placed := range moves {
		if placed.Target != nil {
			targets[id] = LiveTarget{Host: placed.Target.ID}
		} else {
			targets[id] = LiveTarget{Reason: placed.Reason, MayAppear: isHostReturning}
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

package restart

import (
	"context"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file places VMs that run, by the same rules as a restart.

// LiveTarget is where a VM can migrate live, or why it can't.
type LiveTarget struct {
	Name           string // of the VM
	From           string
	Host           int
	HostName       string
	BreaksSoftRule bool
	Reason         string // empty if there is a host
	// IsBusy means that the reason is the VM's present state.
	IsBusy bool
	// IsByGroup means that the reason is the VM's group, which OpenNebula's scheduler obeys too.
	IsByGroup bool
	// MayAppear means that no host fits now, while OpenNebula does not monitor a host yet that has just booted.
	MayAppear bool
}

// LiveTargets places VMs that leave a host. The result also has the VMs there that their VM groups keep together with them.
func LiveTargets(ctx context.Context, reader Reader, spec *core.Spec, source int, vms []int) (map[int]LiveTarget, error) {
	s, err := readForMigration(ctx, reader, vms)
	if err != nil {
		return nil, err
	}
	choices := map[int]decide.Choice{}
	for vm, details := range s.Details {
		if details.Last().HostID == source { // otherwise it has left meanwhile
			choices[vm] = decide.Choice{}
		}
	}
	return placeLive(s, spec, choices), nil
}

// ReturnTargets says whether some of the displaced VMs can migrate to their homes. It leaves out those that are deleted, are at
// home, or were moved by somebody else.
func ReturnTargets(ctx context.Context, reader Reader, spec *core.Spec, away opennebula.Displacements, vms []int) (map[int]LiveTarget, error) {
	s, err := readForMigration(ctx, reader, vms)
	if err != nil {
		return nil, err
	}
	choices := map[int]decide.Choice{}
	for vm, details := range s.Details {
		displacement, isAway := away[vm]
		isMigrating := vmstate.Of(details).Phase == vmstate.Migrating // it may still fail
		if isAway && (isMigrating || displacement.IsOn(details.Last().Host)) {
			choices[vm] = decide.Choice{Only: displacement.Home, KeepsSoftRules: true}
		}
	}
	return placeLive(s, spec, choices), nil
}

// RuleTargets returns a host for the first of some VMs that breaks the rule of its soft VM group, and need not. It also returns all
// of them that break their rules.
func RuleTargets(ctx context.Context, reader Reader, spec *core.Spec, away opennebula.Displacements) (targets map[int]LiveTarget, breaking []int, err error) {
	s, err := readForMigration(ctx, reader, slices.Sorted(maps.Keys(away)))
	if err != nil {
		return nil, nil, err
	}
	for _, vm := range slices.Sorted(maps.Keys(away)) {
		if _, exists := s.Details[vm]; exists {
			breaking = append(breaking, vm)
		}
	}
	breaking = s.BreakingSoftRules(breaking)
	for _, toHome := range []bool{true, false} {
		for _, vm := range breaking {
			choice := decide.Choice{KeepsSoftRules: true}
			if toHome {
				choice.Only = away[vm].Home
			}
			if targets := placeLive(s, spec, map[int]decide.Choice{vm: choice}); targets[vm].Reason == "" {
				return targets, breaking, nil
			}
		}
	}
	return nil, breaking, nil
}

// readForMigration returns an inventory with the details of those of some VMs that exist, and of the VMs that their
// VM groups keep together with them.
func readForMigration(ctx context.Context, reader Reader, vms []int) (*decide.Inventory, error) {
	pools, err := cloud.Read(ctx, reader)
	if err != nil {
		return nil, err
	}
	s := &decide.Inventory{Inventory: pools}
	for _, offer := range pools.Hosts {
		s.Hosts = append(s.Hosts, &decide.Host{Offer: offer})
	}
	groups, err := reader.GroupRules(ctx)
	if err != nil {
		return nil, err
	}
	var existing []int
	for _, vm := range s.VMs {
		if slices.ContainsFunc(vms, func(given int) bool { return given == vm.ID || slices.Contains(groups[given].With, vm.ID) }) {
			existing = append(existing, vm.ID)
		}
	}
	if err := s.ReadDetails(ctx, reader, existing); err != nil {
		return nil, err
	}
	return s, new(placementRules).read(ctx, reader, s)
}

func placeLive(s *decide.Inventory, spec *core.Spec, choices map[int]decide.Choice) map[int]LiveTarget {
	targets := map[int]LiveTarget{}
	moves := decide.Plan{}
	for _, vm := range s.VMs {
		choice, isLeaving := choices[vm.ID]
		if !isLeaving {
			continue
		}
		details := s.Details[vm.ID]
		details.Lock = oned.Unlocked // the caller asks OpenNebula
		from := s.Host(details.Last().HostID)
		target := LiveTarget{Name: vm.Name, From: from.Name, Reason: liveMigrationObstacle(vm.ID, details, from.Offer)}
		if state := vmstate.Of(details); target.Reason == "" && state.Phase != vmstate.Running {
			target.Reason = "it is in the state " + state.Name
			target.IsBusy = true
		}
		targets[vm.ID] = target
		if target.Reason == "" {
			choice.IsMigration = true
			moves[vm.ID] = decide.Decision{Moves: true, Choice: choice}
		}
	}
	s.Place(moves, nil, len(moves))
	isHostReturning := slices.ContainsFunc(s.Hosts, func(h *decide.Host) bool { return isReturning(spec, h.Offer) })
	for vm, placed := range moves {
		target := targets[vm]
		if placed.Target != nil {
			target.Host, target.HostName = placed.Target.ID, placed.Target.Name
			target.BreaksSoftRule = placed.BreaksSoftRule
		} else {
			target.Reason = placed.Reason
			target.IsByGroup = placed.Kind == opennebula.ReasonVMGroup
			target.MayAppear = isHostReturning
		}
		targets[vm] = target
	}
	return targets
}

// isReturning reports whether OpenNebula may only need a moment to learn the state and the size of a host, as after a reboot.
func isReturning(spec *core.Spec, offer oned.Offer) bool {
	machine, _ := spec.MachineOf(offer.Name)
	return offer.State == oned.HostInit || (offer.State.Failed() && spec.Node(machine) != nil)
}

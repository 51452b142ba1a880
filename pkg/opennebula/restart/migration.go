package restart

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// PredictMigration returns which VMs of a front-end could not be migrated away from a node now. It places them as a restart
// does. A wrong prediction may shut a VM down, so in doubt a VM counts as movable.
func PredictMigration(ctx context.Context, reader Reader, spec *core.Spec, service core.ServiceName, node core.NodeName) (opennebula.Migration, error) {
	return predictMigration(ctx, reader, spec, service, node, migrationObstacle)
}

// PredictLiveMigration is PredictMigration for a front-end with LIVE_RESCHEDS = 1.
func PredictLiveMigration(ctx context.Context, reader Reader, spec *core.Spec, service core.ServiceName, node core.NodeName) (opennebula.Migration, error) {
	return predictMigration(ctx, reader, spec, service, node, liveMigrationObstacle)
}

// obstacleFunc returns why OpenNebula does not migrate a VM to any host, or "".
type obstacleFunc func(id int, d oned.Details, host oned.Offer) string

func predictMigration(ctx context.Context, reader Reader, spec *core.Spec, service core.ServiceName, node core.NodeName, obstacle obstacleFunc) (opennebula.Migration, error) {
	pools, err := cloud.Read(ctx, reader)
	if err != nil {
		return opennebula.Migration{}, err
	}
	s := &decide.Inventory{Inventory: pools}
	source := &decide.Host{Offer: oned.Offer{Host: oned.Host{ID: math.MinInt}}} // no VM is on it
	for _, offer := range pools.Hosts {
		h := &decide.Host{Offer: offer}
		machine, _ := spec.MachineOf(offer.Name)
		if machine == node {
			source = h
		}
		if isReturning(spec, offer) {
			h.State = oned.HostMonitored
			h.Free = oned.Size{Memory: math.MaxInt64, CPU: math.MaxInt64}
		}
		s.Hosts = append(s.Hosts, h)
	}

	var migration opennebula.Migration
	var leaving []int
	names := map[int]string{}
	for _, vm := range s.VMs {
		state := vmstate.OfListed(vm)
		isHere := vm.State == oned.StateActive && vm.HostID == source.ID
		isInTransit := state.Phase == vmstate.Migrating && !state.Failed // OpenNebula lists it on its target
		if isHere || isInTransit {
			migration.Listed = append(migration.Listed, vm.ID)
		}
		needsHost := state.IsMeantToRun() || state.Failed
		if isHere && !isInTransit && needsHost {
			leaving = append(leaving, vm.ID)
			names[vm.ID] = core.Truncate(vm.Name, decide.MaxReason/2)
		}
	}
	if len(leaving) == 0 {
		return migration, nil
	}
	if err := s.ReadDetails(ctx, reader, leaving); err != nil {
		return opennebula.Migration{}, err
	}
	if err := new(placementRules).read(ctx, reader, s); err != nil {
		return opennebula.Migration{}, err
	}

	reasons := placeMigrations(s, leaving, source, obstacle)
	for _, id := range leaving {
		details := s.Details[id]
		vm := opennebula.MigratingVM{Service: service, ID: id, Name: names[id]}
		switch {
		case reasons[id] != "":
			migration.Unmovable = append(migration.Unmovable, opennebula.UnmovableVM{
				MigratingVM: vm,
				Reason:      reasons[id],
				Running:     vmstate.Of(details).Phase == vmstate.Running,
				Stoppable:   !needsRepair(details) && details.Lock != oned.LockUse && details.Lock != oned.LockManage,
			})
		case !s.Storage.Shared[details.Last().Datastore]:
			migration.Copied = append(migration.Copied, vm)
		}
	}
	return migration, nil
}

// placeMigrations returns the reason for each of the VMs that can't leave its host.
func placeMigrations(s *decide.Inventory, vms []int, source *decide.Host, obstacle obstacleFunc) map[int]string {
	reasons := map[int]string{}
	moves := decide.Plan{}
	for _, id := range vms {
		details := s.Details[id]
		reasons[id] = obstacle(id, details, source.Offer)
		if reasons[id] != "" {
			continue
		}
		details.Needs.Requirements = slices.DeleteFunc(slices.Clone(details.Needs.Requirements), func(r string) bool { return isUndecidable(s, r) })
		s.Details[id] = details
		moves[id] = decide.Decision{Moves: true, Choice: decide.Choice{IsMigration: true}}
	}
	s.Place(moves, nil, len(moves))
	for id, placed := range moves {
		reasons[id] = placed.Reason
	}
	return reasons
}

// isUndecidable reports whether keepone can't evaluate a requirement for some host. OpenNebula's scheduler may be able to.
func isUndecidable(s *decide.Inventory, requirement string) bool {
	return slices.ContainsFunc(s.Hosts, func(h *decide.Host) bool {
		_, err := h.Meets(requirement)
		return err != nil
	})
}

// migrationObstacle returns why OpenNebula does not migrate a VM to any host, or "". Unlike a restart, a migration can copy
// disks, UEFI variables and the state of a TPM from the old host.
func migrationObstacle(id int, d oned.Details, host oned.Offer) string {
	switch {
	case needsRepair(d):
		return fmt.Sprintf("it is in the state %s. `onevm show %d` shows the cause", vmstate.Of(d).Name, id)
	case d.Lock != oned.Unlocked:
		return fmt.Sprintf("it is locked (%s). `onevm unlock %d` removes the lock", d.Lock, id)
	case d.Needs.PCI:
		return "it has a PCI device of " + host.Name
	case d.RawOn(host).HostDevice:
		return "a RAW section gives it a device of " + host.Name
	case vmstate.UsesDriver(d, "dev"):
		return "its disk is a block device of " + host.Name
	}
	return ""
}

func liveMigrationObstacle(id int, d oned.Details, host oned.Offer) string {
	switch {
	case d.Needs.Topology.IsPinned:
		return "OpenNebula does not migrate a VM with pinned processors live"
	case vmstate.UsesDriver(d, "virtiofs"):
		return "OpenNebula does not migrate a VM with a virtiofs disk live"
	}
	return migrationObstacle(id, d, host)
}

// needsRepair reports whether the VM stays in its state until an operator acts.
func needsRepair(d oned.Details) bool {
	state := vmstate.Of(d)
	return state.Failed || state.Phase == vmstate.Unknown
}

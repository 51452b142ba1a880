package core

import "time"

// This file contains the rules of Apply that depend on a level below OldestLevel. Nothing is proposed at such a level, but
// the disk of a finalized cluster can still have an older snapshot and older entries. Each member must reach the State
// that the version of that time has reached, so these rules never change, and none is added for a newer level until that
// level is below OldestLevel.

// The levels that have changed Apply.
const (
	levelFenceWithoutBMC = 6
	levelContainedProof  = 7
	levelLostClients     = 8
	levelBackups         = 11
	levelNotifications   = 12
	levelHosts           = 13
	levelOperations      = 14
	levelTables          = 15
	levelUpgradeRollback = 16
	levelPatience        = 20
)

// LevelFormat2 is the lowest State.Level at which snapshots are written in format 2.
const LevelFormat2 = levelTables

// acceptsFenceWithoutBMC reports whether Pacemaker may request the fence of a node without a BMC.
func (s *State) acceptsFenceWithoutBMC() bool { return s.Level >= levelFenceWithoutBMC }

// endsContainedByBMC reports whether a bmc-off proof ends a contained grant regardless of the policy.
func (s *State) endsContainedByBMC() bool { return s.Level < levelContainedProof }

// explainsPowerOffs reports whether the event of a power-off contains the reason.
func (s *State) explainsPowerOffs() bool { return s.Level >= levelContainedProof }

// tracksLostClients reports whether the storage clients of earlier holders are tracked until they are cut off.
func (s *State) tracksLostClients() bool { return s.Level >= levelLostClients }

// resumesFailedRuns reports whether a failed service counts as running once it responds.
func (s *State) resumesFailedRuns() bool { return s.Level >= levelLostClients }

// recordsOutages reports whether AddOutage is accepted.
func (s *State) recordsOutages() bool { return s.Level >= levelLostClients }

// recordsOperations reports whether long operations exclude each other.
func (s *State) recordsOperations() bool { return s.Level >= levelOperations }

// recordsRollbacks reports whether State contains the progress of a rollback, and the comparison of VMs afterwards.
func (s *State) recordsRollbacks() bool { return s.Level >= levelOperations }

// recordsMachines reports whether State.Machines is kept, and whether hosts have a power-off limit of their own.
func (s *State) recordsMachines() bool { return s.Level >= levelOperations }

// hasTables reports whether SetRow is accepted. See replay_tables.go for the levels before.
func (s *State) hasTables() bool { return s.Level >= levelTables }

// rollsBackInterruptedUpgrades reports whether the rollback of an upgrade may begin during a drain or a failover.
func (s *State) rollsBackInterruptedUpgrades() bool { return s.Level >= levelUpgradeRollback }

// hasLargeTables reports whether the limits of the tables are those of today.
func (s *State) hasLargeTables() bool { return s.Level >= levelPatience }

// hasEventFacts reports whether events keep their facts.
func (s *State) hasEventFacts() bool { return s.Level >= levelPatience }

// powersOnHosts reports whether a standalone host is powered on after a fence, and an operator's power-on is an event.
func (s *State) powersOnHosts() bool { return s.Level >= levelPatience }

// countsExpiredLeases reports whether a run that has ended with its lease counts as a failure.
func (s *State) countsExpiredLeases() bool { return s.Level < levelPatience }

// defaultGuestsAfter returns the default of guests_after.
func (s *State) defaultGuestsAfter() time.Duration {
	if s.Level < levelPatience {
		return 15 * time.Second
	}
	return DefaultGuestsAfter
}

// acceptsRequest reports whether the cluster's level knows the kind and the fields of a request. Some leaders have
// committed a request that their own version then refused.
func (s *State) acceptsRequest(c AddRequest) bool {
	needed := max(
		levelIf(c.RequestKind == RequestRollback, levelBackups),
		levelIf(c.RequestKind == RequestHostFence, levelHosts),
		levelIf(c.Operation != "", levelOperations),
		levelIf(c.Epoch != 0, levelTables),
		levelIf(c.Basis != RowVersion{}, levelPatience),
	)
	return s.Level >= needed
}

// countsRepeats reports whether a full history counts repeated disturbances, keeps open problems, and records what it removes.
func (s *State) countsRepeats() bool { return s.Level >= LevelSafeDefaults }

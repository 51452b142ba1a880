package opennebula

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/status"
)

// The kinds of this feature's problems.
var (
	// KindUnprotected has events from the holder, which knows the VMs that it has reported before.
	KindUnprotected = status.Declare(status.Kind{
		ID: "unprotected", Title: "VMs are not protected", Rank: status.RankAtRisk,
		Notified: status.ByEvents, AllowsPlannedWork: true,
	})
	// kindCrashed waits for longer than a restart takes, because the holder reports a restart itself.
	kindCrashed = status.Declare(status.Kind{
		ID: "crashed-vms", Title: "VMs stay down after a crash", Rank: status.RankAtRisk,
		After: 30 * time.Second,
	})
	KindDriver = status.Declare(status.Kind{
		ID: "driver", Title: "A driver of OpenNebula can't start", Rank: status.RankAtRisk,
		Notified: status.ByEvents,
	})
	KindMonitoring = status.Declare(status.Kind{
		ID: "monitoring", Title: "OpenNebula does not monitor all hosts", Rank: status.RankAtRisk,
		Notified: status.ByEvents,
	})
	KindRepair = status.Declare(status.Kind{
		ID: "repair", Title: "OpenNebula needs a repair", Rank: status.RankAtRisk,
		AllowsPlannedWork: true,
	})
	kindFailedUnit = status.Declare(status.Kind{
		ID: "unit", Title: "A unit of the front-end has failed", Rank: status.RankServiceDown,
		Notified: status.ByEvents,
	})
	// kindDownUnit needs no further delay, because the holder has waited before it reports a unit.
	kindDownUnit = status.Declare(status.Kind{
		ID: "unit-down", Title: "A part of OpenNebula does not run", Rank: status.RankAtRisk,
		After: 10 * time.Second, AllowsPlannedWork: true,
	})
	kindRestart      = status.Declare(status.Kind{ID: "restart", Title: "The front-end needs a restart", Rank: status.RankNotice})
	kindLocks        = status.Declare(status.Kind{ID: "locks", Title: "The locks of lost VMs were not removed", Rank: status.RankNotice})
	kindStoppedVMs   = status.Declare(status.Kind{ID: "stopped-vms", Title: "VMs have not started after a shutdown", Rank: status.RankAtRisk})
	kindStorageFence = status.Declare(status.Kind{
		ID: "storage-fence", Title: "A host is cut off from Ceph", Rank: status.RankAtRisk,
		Notified: status.ByEvents,
	})
	kindUnconfirmed = status.Declare(status.Kind{ID: "unconfirmed", Title: "VMs are unconfirmed after a rollback", Rank: status.RankAtRisk})
	kindComparison  = status.Declare(status.Kind{ID: "comparison", Title: "VMs were not compared after a rollback", Rank: status.RankAtRisk})
	// KindRollbackNotDone is left by a rollback that fails before the front-end has stopped.
	KindRollbackNotDone = status.Declare(status.Kind{ID: "rollback-not-done", Title: "A rollback was not carried out", Rank: status.RankAtRisk})
)

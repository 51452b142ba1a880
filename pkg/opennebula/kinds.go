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
		Help: "`keepone vm list --unprotected` shows the [reasons](vm-protection.md#why-a-vm-is-not-protected)",
	})
	// kindCrashed waits for longer than a restart takes, because the holder reports a restart itself.
	kindCrashed = status.Declare(status.Kind{
		ID: "crashed-vms", Title: "VMs stay down after a crash", Rank: status.RankAtRisk,
		After: 30 * time.Second,
		Help:  "Find the cause in libvirt's log of the VM, and run `keepone vm start`",
	})
	KindDriver = status.Declare(status.Kind{
		ID: "driver", Title: "A driver of OpenNebula can't start", Rank: status.RankAtRisk,
		Notified: status.ByEvents,
		Help:     "Read the [driver's log](opennebula.md#fast-start)",
	})
	KindMonitoring = status.Declare(status.Kind{
		ID: "monitoring", Title: "OpenNebula does not monitor all hosts", Rank: status.RankAtRisk,
		Notified: status.ByEvents,
		Help: "Run `keepone opennebula setup one --check`. A host that is back gets no VMs until its " +
			"[logins](../how-to/repair-a-node.md#replace-a-dead-node) work",
	})
	KindRepair = status.Declare(status.Kind{
		ID: "repair", Title: "OpenNebula needs a repair", Rank: status.RankAtRisk,
		AllowsPlannedWork: true,
		Help:              "Run [`keepone opennebula reconcile one`](../explanation/vm-recovery.md#repair-after-a-failover)",
	})
	kindFailedUnit = status.Declare(status.Kind{
		ID: "unit", Title: "A unit of the front-end has failed", Rank: status.RankServiceDown,
		Notified: status.ByEvents,
		Help:     "Read the unit's journal and `/var/log/one/oned.log` in the container",
	})
	// kindDownUnit needs no further delay, because the holder has waited before it reports a unit.
	kindDownUnit = status.Declare(status.Kind{
		ID: "unit-down", Title: "A part of OpenNebula does not run", Rank: status.RankAtRisk,
		After: 10 * time.Second, AllowsPlannedWork: true,
		Help: "Restart the [unit](opennebula.md#what-keepone-watches) in the container, or mask it if you do not use it",
	})
	kindRestart = status.Declare(status.Kind{
		ID: "restart", Title: "The front-end needs a restart", Rank: status.RankNotice,
		Help: "Run `keepone service restart one` when a short outage is acceptable",
	})
	kindLocks = status.Declare(status.Kind{
		ID: "locks", Title: "The locks of lost VMs were not removed", Rank: status.RankNotice,
		Help: "Run `keepone opennebula setup one`, which checks the permissions in Ceph",
	})
	kindStoppedVMs = status.Declare(status.Kind{
		ID: "stopped-vms", Title: "VMs have not started after a shutdown", Rank: status.RankAtRisk,
		Help: "`keepone vm show` says what each one waits for",
	})
	kindStorageFence = status.Declare(status.Kind{
		ID: "storage-fence", Title: "A host is cut off from Ceph", Rank: status.RankAtRisk,
		Notified: status.ByEvents,
		Help:     "Bring the host back, and keepone releases it. See [A host stays cut off](../how-to/vm-down.md#a-host-stays-cut-off-from-ceph)",
	})
	kindUnconfirmed = status.Declare(status.Kind{
		ID: "unconfirmed", Title: "VMs are unconfirmed after a rollback", Rank: status.RankAtRisk,
		Help: "[Resolve each VM](../explanation/rollback.md#unconfirmed-vms) that the status names",
	})
	kindComparison = status.Declare(status.Kind{
		ID: "comparison", Title: "VMs were not compared after a rollback", Rank: status.RankAtRisk,
		Help: "`keepone opennebula reconcile one` shows what the [comparison](../explanation/rollback.md) waits for",
	})
	// KindRollbackNotDone is left by a rollback that fails before the front-end has stopped.
	KindRollbackNotDone = status.Declare(status.Kind{
		ID: "rollback-not-done", Title: "A rollback was not carried out", Rank: status.RankAtRisk,
		Help: "Run `keepone switchover one`. No VM is restarted until then",
	})
)

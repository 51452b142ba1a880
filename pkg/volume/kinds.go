package volume

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/status"
)

// The kinds of this feature's problems.
var (
	// kindBackup has events from the node on which a scheduled backup fails. The status shows it once the backup is late.
	kindBackup = status.Declare(status.Kind{
		ID: "backup", Title: "Backup failed", Rank: status.RankMinor,
		Notified: status.ByEvents, AllowsPlannedWork: true,
		Help: "Check that the destination is mounted and has space, and [back up](../how-to/backups.md) by hand. Save the key if only the cluster " +
			"has it",
	})
	kindDamage = status.Declare(status.Kind{
		ID: "backup-damage", Title: "Backups damaged", Rank: status.RankMinor,
		After: time.Minute, AllowsPlannedWork: true,
		Help: "Check that storage, and see [Damaged backups](backups.md#damaged-backups)",
	})
	kindSpace = status.Declare(status.Kind{
		ID: "space", Title: "A volume is almost full", Rank: status.RankMinor,
		AllowsPlannedWork: true,
		Help:              "Free space, or [grow the volume](../how-to/volumes.md#grow-the-volume)",
	})
	kindThinPool = status.Declare(status.Kind{
		ID: "thin-pool", Title: "A thin pool is almost full", Rank: status.RankMinor,
		AllowsPlannedWork: true,
		Help:              "Remove snapshots, or [grow the LUN](../how-to/luns.md#plain-or-thin)",
	})
	kindGrow = status.Declare(status.Kind{
		ID: "grow", Title: "A volume has not finished growing", Rank: status.RankMinor,
		AllowsPlannedWork: true,
		Help:              "Repeat `keepone volume grow`",
	})
	kindShare = status.Declare(status.Kind{
		ID: "share", Title: "A share can't be used", Rank: status.RankAtRisk,
		Help: "Mount or repair the [share](../how-to/shares.md). Restart a service that runs without it",
	})
)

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
	})
	kindDamage = status.Declare(status.Kind{
		ID: "backup-damage", Title: "Backups damaged", Rank: status.RankMinor,
		After: time.Minute, AllowsPlannedWork: true,
	})
	kindSpace = status.Declare(status.Kind{
		ID: "space", Title: "A volume is almost full", Rank: status.RankMinor,
		AllowsPlannedWork: true,
	})
	kindThinPool = status.Declare(status.Kind{
		ID: "thin-pool", Title: "A thin pool is almost full", Rank: status.RankMinor,
		AllowsPlannedWork: true,
	})
	kindGrow = status.Declare(status.Kind{
		ID: "grow", Title: "A volume has not finished growing", Rank: status.RankMinor,
		AllowsPlannedWork: true,
	})
	kindShare = status.Declare(status.Kind{ID: "share", Title: "A share can't be used", Rank: status.RankAtRisk})
)

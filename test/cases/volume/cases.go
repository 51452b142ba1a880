// Package volume tests snapshots, rollbacks, backups and the growth of volumes.
package volume

import (
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// Cases returns the cases of this package.
func Cases() []lab.Case {
	cases := []lab.Case{
		harness.Setup{}.Case("volume/backup-cut", backupCut),
		harness.Setup{Edit: harness.ScheduleBackups}.Case("volume/backup-schedule", backupSchedule),
		harness.Setup{}.Case("volume/restore-cut", restoreCut),
		harness.Setup{}.Case("volume/rollback", volumeRollback),
		harness.Setup{Bare: true, Edit: func(c *harness.Cluster) {
			c.Document = strings.Replace(c.Document, `fs = "ext4"`, `fs = "xfs"`, 1)
		}}.Case("volume/rollback-xfs", rollbackXFS),
		pcmk.Setup{Style: pcmk.StyleOne}.Case("pcmk/volume-rollback", managedRollback),
		harness.Setup{}.Case("volume/rollback-cut", rollbackCut),
		harness.Setup{}.Case("volume/snapshot-killed", snapshotKilled),
		harness.Setup{Edit: withDefaultSnapshots, Takes: 2 * time.Minute}.Case("volume/snapshots-give-way", snapshotsGiveWay),
		harness.Setup{Edit: func(c *harness.Cluster) {
			c.Document = strings.NewReplacer("failures = 4\n", "failures = 4\naction = \"warn\"\n", `stop_limit = "10s"`, fmt.Sprintf("stop_limit = %q", killedAfter)).Replace(c.Document)
		}}.Case("volume/rehearse-booted", rehearseBooted),
	}
	for _, style := range pcmk.Styles {
		cases = append(cases,
			pcmk.Setup{Style: style, Edit: harness.WithGrowingFS}.Case("pcmk/volume-grow-"+style, managedGrow),
		)
	}
	return cases
}

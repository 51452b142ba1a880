package config

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxSnapshots is the most that the schedule keeps of one kind. Each snapshot makes Ceph's maps
// longer.
const maxSnapshots = 200

func readSnapshots(s section) core.SnapshotSpec {
	return core.SnapshotSpec{
		Hourly: s.number("hourly_snapshots", 0, 0, maxSnapshots),
		Daily:  s.number("daily_snapshots", 0, 0, maxSnapshots),
		Weekly: s.number("weekly_snapshots", 0, 0, maxSnapshots),
	}
}

// checkSnapshots reports schedules that keep so many snapshots in all that no node could map the image.
// An older version accepted that, so only new documents are checked.
func checkSnapshots(doc document) {
	for _, service := range doc.services {
		s := service.Volume.Snapshots
		if all := s.Hourly + s.Daily + s.Weekly; all > core.ScheduledSnapshots {
			service.at.table("volume").problem("hourly_snapshots", fmt.Sprintf("the schedules of service %s keep %d snapshots in all: use at most %d. "+
				"The kernel maps no image with more than 510, and manual ones and backups need some too", service.Name, all, core.ScheduledSnapshots))
		}
	}
}

func (w *documentWriter) snapshots(s core.SnapshotSpec) {
	w.line("hourly_snapshots = %d", s.Hourly)
	w.line("daily_snapshots = %d", s.Daily)
	w.line("weekly_snapshots = %d", s.Weekly)
}

func (d *differ) snapshots(old, changed core.SnapshotSpec) {
	const means = "existing ones of a kind that is set to 0 are left"
	d.value("hourly_snapshots", old.Hourly, changed.Hourly, EffectAtOnce, means)
	d.value("daily_snapshots", old.Daily, changed.Daily, EffectAtOnce, means)
	d.value("weekly_snapshots", old.Weekly, changed.Weekly, EffectAtOnce, means)
}

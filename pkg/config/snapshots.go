package config

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxSnapshots limits the snapshots of one schedule, because each snapshot enlarges Ceph's maps.
const maxSnapshots = 200

const snapshotsRemain = "existing snapshots of a schedule that is set to 0 are kept"

func snapshotSettings(s *core.SnapshotSpec) settingTable {
	return settingTable{name: "service.volume", settings: []setting{
		{
			key: "hourly_snapshots", example: "48",
			field:  intField[int]{to: &s.Hourly, byDefault: 24, min: 0, max: maxSnapshots},
			about:  "Hourly snapshots to keep, 0 to 200. At most 350 for all three schedules together",
			effect: EffectAtOnce, consequence: snapshotsRemain,
		},
		{
			key: "daily_snapshots", example: "14",
			field:  intField[int]{to: &s.Daily, byDefault: 7, min: 0, max: maxSnapshots},
			about:  "Daily snapshots to keep. They are taken after midnight UTC",
			effect: EffectAtOnce, consequence: snapshotsRemain,
		},
		{
			key: "weekly_snapshots", example: "4",
			field:  intField[int]{to: &s.Weekly, min: 0, max: maxSnapshots},
			about:  "Weekly snapshots to keep. They are taken on Monday after 00:00 UTC",
			effect: EffectAtOnce, consequence: snapshotsRemain,
		},
	}}
}

func readSnapshots(s section) (keep core.SnapshotSpec) {
	snapshotSettings(&keep).read(s)
	// A default gives way to the document's numbers, so that it never makes a document invalid.
	reduce := func(key string, count *int) {
		switch excess := keep.Hourly + keep.Daily + keep.Weekly - core.ScheduledSnapshots; {
		case s.has(key):
		case s.r.hasFormerDefaults:
			*count = 0
		case excess > 0:
			*count = max(0, *count-excess)
		}
	}
	reduce("hourly_snapshots", &keep.Hourly)
	reduce("daily_snapshots", &keep.Daily)
	return keep
}

// checkSnapshots reports schedules that keep so many snapshots in total that no node could map the image.
// An older version accepted that, so only new documents are checked.
func checkSnapshots(doc document) {
	for _, service := range doc.services {
		s := service.Volume.Snapshots
		if all := s.Hourly + s.Daily + s.Weekly; all > core.ScheduledSnapshots {
			service.at.table("volume").problem("hourly_snapshots", fmt.Sprintf("the schedules of service %s keep %d snapshots in total: use at most %d. "+
				"The kernel maps no image with more than 510, and manual ones and backups need some too", service.Name, all, core.ScheduledSnapshots))
		}
	}
}

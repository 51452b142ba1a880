package config

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
)

// maxSnapshots limits the snapshots of one schedule, because each snapshot enlarges Ceph's maps.
const maxSnapshots = 200

const snapshotsRemain = "existing snapshots of a schedule that is set to 0 are kept"

var snapshotSettings = settingTable[core.SnapshotSpec]{name: "service.volume", settings: []setting[core.SnapshotSpec]{
	{
		key: "hourly_snapshots", kind: kindNumber, example: "48",
		about:  "Hourly snapshots to keep, 0 to 200. At most 350 for all three schedules together",
		value:  func(s core.SnapshotSpec) any { return s.Hourly },
		effect: EffectAtOnce, consequence: snapshotsRemain,
	},
	{
		key: "daily_snapshots", kind: kindNumber, example: "14",
		about:  "Daily snapshots to keep. They are taken after midnight UTC",
		value:  func(s core.SnapshotSpec) any { return s.Daily },
		effect: EffectAtOnce, consequence: snapshotsRemain,
	},
	{
		key: "weekly_snapshots", kind: kindNumber, example: "4",
		about:  "Weekly snapshots to keep. They are taken on Monday after 00:00 UTC",
		value:  func(s core.SnapshotSpec) any { return s.Weekly },
		effect: EffectAtOnce, consequence: snapshotsRemain,
	},
}}

// The snapshots that a volume keeps by default.
const (
	defaultHourlySnapshots = 24
	defaultDailySnapshots  = 7
)

func readSnapshots(s section) core.SnapshotSpec {
	keep := core.SnapshotSpec{
		Hourly: s.number("hourly_snapshots", 0, 0, maxSnapshots),
		Daily:  s.number("daily_snapshots", 0, 0, maxSnapshots),
		Weekly: s.number("weekly_snapshots", 0, 0, maxSnapshots),
	}
	if s.r.hasFormerDefaults {
		return keep
	}
	// A default gives way to the document's numbers, so that it never makes a document invalid.
	room := func() int { return max(0, core.ScheduledSnapshots-keep.Hourly-keep.Daily-keep.Weekly) }
	if !s.has("daily_snapshots") {
		keep.Daily = min(defaultDailySnapshots, room())
	}
	if !s.has("hourly_snapshots") {
		keep.Hourly = min(defaultHourlySnapshots, room())
	}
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

package volume

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The keeper of these tests begins at 2000-01-01 00:00, for which the volume has a snapshot.
const olderSnapshots = "daily-19991230-0000 before-upgrade !hourly-19991230-0100 weekly-19991227-0000 daily-19991231-0000 hourly-19991231-2300 daily-20000101-0000"

var defaultSchedule = core.SnapshotSpec{Hourly: 24, Daily: 7}

// perSnapshot returns the usage of a pool in which each snapshot takes a tenth.
func perSnapshot(base float64) func(int) (float64, error) {
	return func(snapshots int) (float64, error) { return base + float64(snapshots)/10, nil }
}

func TestOldestScheduledSnapshotsGiveWay(t *testing.T) {
	const operators = "before-upgrade !hourly-19991230-0100 weekly-19991227-0000"
	for name, c := range map[string]struct {
		isThin bool
		usage  func(snapshots int) (float64, error)
		after  time.Duration
		left   string
		events int
	}{
		"there is space":           {true, perSnapshot(0.05), time.Minute, olderSnapshots, 0},
		"a thin pool, at once":     {true, perSnapshot(0.25), time.Second, operators + " hourly-19991231-2300 daily-20000101-0000", 1},
		"Ceph, after one reading":  {false, perSnapshot(0.25), 50 * time.Second, strings.TrimPrefix(olderSnapshots, "daily-19991230-0000 "), 1},
		"Ceph, later":              {false, perSnapshot(0.25), 30 * time.Minute, operators + " hourly-19991231-2300 daily-20000101-0000", 1},
		"the pool stays full":      {true, perSnapshot(0.6), 30 * time.Hour, operators, 2},
		"the usage is unknown":     {false, func(int) (float64, error) { return 1, errors.New("no response") }, 30 * time.Minute, olderSnapshots, 0},
		"Ceph's reading is frozen": {false, func(int) (float64, error) { return 0.9, nil }, 5 * time.Hour, strings.TrimPrefix(olderSnapshots, "daily-19991230-0000 "), 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := &volume{names: strings.Fields(olderSnapshots), usage: c.usage}
				keepSnapshots(t, v, core.VolumeSpec{Thin: c.isThin, Snapshots: defaultSchedule}, nil)
				v.after(c.after)
				if left := strings.Join(v.names, " "); left != c.left || v.shortages != c.events {
					t.Errorf("%d events, and left are %s", v.shortages, left)
				}
			})
		})
	}
}

func TestSnapshotInUseIsSkippedForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &volume{names: strings.Fields(olderSnapshots), usage: perSnapshot(0.15), inUse: "daily-19991230-0000"}
		keepSnapshots(t, v, core.VolumeSpec{Thin: true, Snapshots: defaultSchedule}, nil)
		v.after(time.Second)
		if left := strings.Join(v.names, " "); left != strings.Replace(olderSnapshots, "daily-19991231-0000 ", "", 1) {
			t.Errorf("left are %s", left)
		}
	})
}

func TestScheduleContinuesInASmallPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := &volume{usage: perSnapshot(0.45)}
		keepSnapshots(t, v, core.VolumeSpec{Thin: true, Snapshots: defaultSchedule}, nil)
		v.after(10*time.Hour + time.Minute)
		if left := strings.Join(v.names, " "); left != "hourly-20000101-0800 hourly-20000101-0900 hourly-20000101-1000" {
			t.Errorf("left are %s", left)
		}
	})
}

func TestVolumeIsTrimmed(t *testing.T) {
	for name, c := range map[string]struct {
		spec  core.VolumeSpec
		usage func(int) (float64, error)
		after time.Duration
		trims int
	}{
		"not right after a start": {core.VolumeSpec{}, nil, 50 * time.Minute, 0},
		"daily":                   {core.VolumeSpec{}, nil, 72 * time.Hour, 3},
		"never on a plain LUN":    {core.VolumeSpec{LUN: core.LUNPrefix + "1"}, nil, 72 * time.Hour, 0},
		"often in a full pool":    {core.VolumeSpec{Thin: true, Snapshots: defaultSchedule}, perSnapshot(0.9), 30 * time.Minute, 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := &volume{usage: c.usage}
				keepSnapshots(t, v, c.spec, nil)
				v.after(c.after)
				if v.trimmedParts != c.trims*volumeParts {
					t.Errorf("%d parts were trimmed", v.trimmedParts)
				}
			})
		})
	}
}

package volume

import (
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// period is how often a snapshot is taken. Its name is the prefix of the snapshots' names.
type period struct {
	name   string
	length time.Duration
	keeps  func(core.SnapshotSpec) int
}

// periods lists the longest period first. A snapshot also counts for each shorter period.
var periods = []period{
	{"weekly-", 7 * 24 * time.Hour, func(s core.SnapshotSpec) int { return s.Weekly }},
	{"daily-", 24 * time.Hour, func(s core.SnapshotSpec) int { return s.Daily }},
	{"hourly-", time.Hour, func(s core.SnapshotSpec) int { return s.Hourly }},
}

// timeLayout is the format of the suffix of a snapshot's name. The time is in UTC, so that all nodes agree.
const timeLayout = "20060102-1504"

// isScheduled reports whether a name is that of a scheduled snapshot, which the schedule may
// remove.
func isScheduled(name string) bool {
	return slices.ContainsFunc(periods, func(k period) bool { return strings.HasPrefix(name, k.name) })
}

// takenAt returns when a scheduled snapshot of the kind was taken, by the clock of the node that took it.
func (k period) takenAt(s ceph.Snapshot) (time.Time, bool) {
	text, ok := strings.CutPrefix(s.Name, k.name)
	if !ok || !s.Own {
		return time.Time{}, false
	}
	at, err := time.Parse(timeLayout, text)
	return at, err == nil
}

// begin returns the beginning of the period that a time is in. Go counts from a Monday at 00:00 UTC.
func (k period) begin(t time.Time) time.Time { return t.Truncate(k.length) }

// moment is a reading of the wall clock, and of a clock that nobody can set.
type moment struct {
	wall   time.Time // in UTC, and thus without Go's monotonic reading
	steady time.Duration
}

// clockStep is the change of the wall clock from which on the schedule goes by elapsed time. A smaller one can move a
// snapshot by at most as much.
const clockStep = 10 * time.Minute

// schedule decides which snapshots one holder takes and removes. The wall clock only names and aligns them. Their age
// is their order on the volume, so a wrong date neither keeps a snapshot nor expires one.
type schedule struct {
	// last contains, by period, when this holder last took a snapshot that counts for it, or else when it began.
	last map[string]lastSnapshot
}

type lastSnapshot struct {
	moment
	wasTaken bool
}

func newSchedule(now moment) schedule {
	s := schedule{last: map[string]lastSnapshot{}}
	for _, k := range periods {
		s.last[k.name] = lastSnapshot{moment: now}
	}
	return s
}

// due returns the name of the snapshot that has to be taken now, or "", and those that have to be removed after that.
// existing lists the oldest first. Only one snapshot is taken, however many were missed.
func (s schedule) due(keep core.SnapshotSpec, existing []ceph.Snapshot, now moment) (take string, remove []string) {
	var times []time.Time // of this kind and the rarer ones
	for _, k := range periods {
		var names []string
		for _, snapshot := range existing {
			if at, ok := k.takenAt(snapshot); ok {
				names = append(names, snapshot.Name)
				times = append(times, at)
			}
		}
		most := k.keeps(keep)
		if most == 0 { // what was taken before the document changed is the operator's
			continue
		}
		if take == "" && s.isDue(k, times, now) {
			take = k.unusedName(names, now.wall)
			most--
		}
		remove = append(remove, names[:max(0, len(names)-most)]...)
	}
	return take, remove
}

// isDue reports whether the period needs a snapshot. times are those of the snapshots that count for it.
func (s schedule) isDue(k period, times []time.Time, now moment) bool {
	last := s.last[k.name]
	elapsed := now.steady - last.steady
	if elapsed >= k.length { // a clock that was set back must not stop the schedule
		return true
	}
	// A clock that keeps jumping must not replace a week of snapshots within hours.
	if clockWasSet := (now.wall.Sub(last.wall) - elapsed).Abs() > clockStep; clockWasSet {
		return false
	}
	isInPeriod := func(at time.Time) bool { return k.begin(at).Equal(k.begin(now.wall)) }
	if last.wasTaken && isInPeriod(last.wall) { // it may have been removed for space
		return false
	}
	return !slices.ContainsFunc(times, isInPeriod)
}

// unusedName returns the name for a snapshot. A clock that was set back can show the minute of an existing one.
func (k period) unusedName(used []string, at time.Time) string {
	for slices.Contains(used, k.name+at.Format(timeLayout)) {
		at = at.Add(time.Minute)
	}
	return k.name + at.Format(timeLayout)
}

// noteTaken records a snapshot for its period and the shorter ones.
func (s schedule) noteTaken(name string, now moment) {
	kind := slices.IndexFunc(periods, func(k period) bool { return strings.HasPrefix(name, k.name) })
	for _, k := range periods[kind:] {
		s.last[k.name] = lastSnapshot{moment: now, wasTaken: true}
	}
}

// removable returns the snapshots that the schedule may give up for space, the oldest first.
func removable(keep core.SnapshotSpec, existing []ceph.Snapshot) []string {
	var names []string
	for _, snapshot := range existing {
		for _, k := range periods {
			if _, ok := k.takenAt(snapshot); ok && k.keeps(keep) > 0 {
				names = append(names, snapshot.Name)
			}
		}
	}
	return names
}

package volume

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// period is how often a snapshot is taken. Its name is the prefix of the snapshots' names.
type period struct {
	name  string
	begin func(time.Time) time.Time // of the period that a time is in
	keeps func(core.SnapshotSpec) int
}

// periods lists the longest period first. A snapshot also counts for each shorter period.
var periods = []period{
	{"weekly-", func(t time.Time) time.Time {
		day := t.Truncate(24 * time.Hour)
		return day.AddDate(0, 0, -(int(day.Weekday())+6)%7) // Monday
	}, func(s core.SnapshotSpec) int { return s.Weekly }},
	{"daily-", func(t time.Time) time.Time { return t.Truncate(24 * time.Hour) }, func(s core.SnapshotSpec) int { return s.Daily }},
	{"hourly-", func(t time.Time) time.Time { return t.Truncate(time.Hour) }, func(s core.SnapshotSpec) int { return s.Hourly }},
}

// timeLayout is the format of the suffix of a snapshot's name. The time is in UTC, so that all nodes agree.
const timeLayout = "20060102-1504"

// isScheduled reports whether a name is that of a scheduled snapshot, which the schedule may
// remove.
func isScheduled(name string) bool {
	return slices.ContainsFunc(periods, func(k period) bool { return strings.HasPrefix(name, k.name) })
}

// takenAt returns when a scheduled snapshot of the kind was taken.
func (k period) takenAt(s ceph.Snapshot) (time.Time, bool) {
	text, ok := strings.CutPrefix(s.Name, k.name)
	if !ok || !s.Own {
		return time.Time{}, false
	}
	at, err := time.Parse(timeLayout, text)
	return at, err == nil
}

// dueSnapshots returns the name of the snapshot that has to be taken now, or "", and those that have to be removed
// after that. Only one snapshot is taken, however many were missed.
func dueSnapshots(keep core.SnapshotSpec, existing []ceph.Snapshot, now time.Time) (take string, remove []string) {
	now = now.UTC()
	var newest time.Time // of this kind and the rarer ones
	for _, k := range periods {
		var own []ceph.Snapshot
		for _, s := range existing {
			if at, ok := k.takenAt(s); ok {
				own = append(own, s)
				if at.After(newest) {
					newest = at
				}
			}
		}
		most := k.keeps(keep)
		if most == 0 { // what was taken before the document changed is the operator's
			continue
		}
		if take == "" && newest.Before(k.begin(now)) {
			take = k.name + now.Format(timeLayout)
			most--
		}
		slices.SortFunc(own, func(a, b ceph.Snapshot) int { return strings.Compare(a.Name, b.Name) })
		for _, s := range own[:max(0, len(own)-most)] {
			remove = append(remove, s.Name)
		}
	}
	return take, remove
}

const (
	// checkEvery is the interval at which the schedule is checked.
	checkEvery = 10 * time.Second
	// retryAfter is how long a failed attempt is not repeated.
	retryAfter = 5 * time.Minute
	// laterAfter is how long the schedule waits for another operation on the volume.
	laterAfter = time.Minute
)

// errLater is returned for a snapshot that can't be taken while another operation runs on the volume.
var errLater = errors.New("another operation is running on the volume")

// scheduledVolumes takes and removes snapshots on this node.
type scheduledVolumes interface {
	Snapshots(ctx context.Context, service core.ServiceName) ([]ceph.Snapshot, error)
	TakeScheduled(ctx context.Context, service core.ServiceName, name string) error
	RemoveScheduled(ctx context.Context, service core.ServiceName, name string) error
	// ScheduleFailed is called for the first failure after a success.
	ScheduleFailed(ctx context.Context, service core.ServiceName, err error)
}

// snapshotKeeper runs the snapshot schedule of the services that run on this node.
type snapshotKeeper struct {
	Self    core.NodeName
	State   func() core.State
	Volumes scheduledVolumes
	Log     *slog.Logger

	next map[core.ServiceName]nextRun
}

// nextRun is when a service's snapshots must be checked again.
type nextRun struct {
	at    time.Time
	epoch core.Epoch        // another holder may have taken some under a later grant
	keep  core.SnapshotSpec // the document may have changed
	fails bool
}

// Run keeps the schedule until ctx is done.
func (k *snapshotKeeper) Run(ctx context.Context) {
	k.next = map[core.ServiceName]nextRun{}
	for {
		state := k.State()
		for _, spec := range state.Spec.Services {
			g := state.Services[spec.Name].Grant
			runsHere := g != nil && g.Node == k.Self && g.Phase == core.PhaseRunning
			if spec.Volume.Snapshots == (core.SnapshotSpec{}) || !runsHere {
				continue
			}
			next := k.next[spec.Name]
			if next.epoch == g.Epoch && next.keep == spec.Volume.Snapshots && clock.Now(ctx).Before(next.at) {
				continue
			}
			at, err := k.runSchedule(ctx, spec)
			failed := err != nil && !errors.Is(err, errLater)
			if failed && !next.fails {
				k.Volumes.ScheduleFailed(ctx, spec.Name, err)
			}
			k.next[spec.Name] = nextRun{at, g.Epoch, spec.Volume.Snapshots, failed}
		}
		if clock.Pause(ctx, checkEvery) != nil {
			return
		}
	}
}

// runSchedule takes and removes what is due for a service. It returns the time of the next check.
func (k *snapshotKeeper) runSchedule(ctx context.Context, spec core.ServiceSpec) (time.Time, error) {
	now := clock.Now(ctx)
	existing, err := k.Volumes.Snapshots(ctx, spec.Name)
	if err == nil {
		take, remove := dueSnapshots(spec.Volume.Snapshots, existing, now)
		if take != "" {
			err = k.Volumes.TakeScheduled(ctx, spec.Name, take)
		}
		if err != nil {
			remove = nil // the old ones are all there is
		}
		var errs []error
		for _, name := range remove {
			errs = append(errs, k.Volumes.RemoveScheduled(ctx, spec.Name, name))
		}
		err = errors.Join(append(errs, err)...)
	}
	switch {
	case errors.Is(err, errLater):
		return now.Add(laterAfter), err
	case err != nil:
		k.Log.Warn("scheduled snapshots are incomplete", "service", string(spec.Name), "retry", retryAfter, "err", err)
		return now.Add(retryAfter), err
	}
	return now.Truncate(time.Hour).Add(time.Hour), nil
}

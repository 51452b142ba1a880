package volume

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// snapshots returns keepone's snapshots with the names. A name that begins with ! is another
// program's.
func snapshots(names string) (all []ceph.Snapshot) {
	for _, name := range strings.Fields(names) {
		name, foreign := strings.CutPrefix(name, "!")
		all = append(all, ceph.Snapshot{Name: name, Own: !foreign})
	}
	return all
}

func TestDue(t *testing.T) {
	t.Parallel()
	now := moment{wall: time.Date(2026, 12, 23, 14, 5, 0, 0, time.UTC)} // a Wednesday
	for name, c := range map[string]struct {
		keep         core.SnapshotSpec
		existing     string
		take, remove string
	}{
		"nothing wanted":             {core.SnapshotSpec{}, "hourly-20260101-0000", "", ""},
		"first":                      {core.SnapshotSpec{Hourly: 2, Daily: 1, Weekly: 1}, "", "weekly-20261223-1405", ""},
		"taken this hour":            {core.SnapshotSpec{Hourly: 2}, "hourly-20261223-1400", "", ""},
		"a weekly one is also daily": {core.SnapshotSpec{Hourly: 2, Daily: 1, Weekly: 1}, "weekly-20261223-1401", "", ""},
		"of last week":               {core.SnapshotSpec{Weekly: 2}, "weekly-20261220-2359", "weekly-20261223-1405", ""},
		"of this Monday":             {core.SnapshotSpec{Weekly: 2}, "weekly-20261221-0000", "", ""},
		"missed for days":            {core.SnapshotSpec{Hourly: 3}, "hourly-20261220-0100 hourly-20261220-0200", "hourly-20261223-1405", ""},
		"too many":                   {core.SnapshotSpec{Hourly: 2}, "hourly-20261223-1100 hourly-20261223-1200 hourly-20261223-1300", "hourly-20261223-1405", "hourly-20261223-1100 hourly-20261223-1200"},
		"of others":                  {core.SnapshotSpec{Hourly: 1}, "!hourly-20261223-1100 hourly-mine before-upgrade daily-20261222-0000", "hourly-20261223-1405", ""},
		"one from the future":        {core.SnapshotSpec{Hourly: 2, Daily: 7}, "daily-20271223-0200", "daily-20261223-1405", ""},
		"the oldest has a late date": {core.SnapshotSpec{Hourly: 2}, "hourly-20271223-1200 hourly-20261223-1300", "hourly-20261223-1405", "hourly-20271223-1200"},
		"the newest, an early date":  {core.SnapshotSpec{Hourly: 2}, "hourly-20261223-1200 hourly-19700101-0000", "hourly-20261223-1405", "hourly-20261223-1200"},
		"count was lowered":          {core.SnapshotSpec{Daily: 1}, "daily-20261222-0000 daily-20261223-0000", "", "daily-20261222-0000"},
	} {
		take, remove := newSchedule(now).due(c.keep, snapshots(c.existing), now)
		if take != c.take || strings.Join(remove, " ") != c.remove {
			t.Errorf("%s: take %q, remove %q", name, take, remove)
		}
	}
}

// volume is a volume in memory.
type volume struct {
	mu       sync.Mutex
	names    []string
	err      error
	failures int

	usage        func(snapshots int) (float64, error) // nil: the pool is empty
	inUse        string                               // a snapshot that can't be removed
	shortages    int
	trimmedParts int
}

// volumeParts is so many that a trim needs several turns.
const volumeParts = 60

func (v *volume) PoolUsage(context.Context, core.ServiceSpec) (float64, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.usage == nil {
		return 0, nil
	}
	return v.usage(len(v.names))
}

func (v *volume) PoolIsShort(context.Context, core.ServiceSpec) { v.shortages++ }

func (v *volume) Trim(_ context.Context, _ core.ServiceSpec, offset uint64) (uint64, error) {
	v.trimmedParts++
	return (offset + 1) % volumeParts, nil
}

// after lets time pass, and returns while the keeper waits.
func (v *volume) after(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// keepSnapshots runs the keeper of the volume's holder until the test finishes.
func keepSnapshots(t *testing.T, v *volume, spec core.VolumeSpec, wall func() time.Time) {
	t.Helper()
	state := core.State{
		Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one", Volume: spec}}},
		Services: map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: "n1", Epoch: 1, Phase: core.PhaseRunning}}},
	}
	keeper := &snapshotKeeper{Self: "n1", State: func() core.State { return state }, Volumes: v, Log: slog.New(slog.DiscardHandler), Wall: wall}
	go keeper.Run(t.Context())
}

func (v *volume) fail(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.err = err
}

func (v *volume) Snapshots(context.Context, core.ServiceName) ([]ceph.Snapshot, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return snapshots(strings.Join(v.names, " ")), nil
}

func (v *volume) TakeScheduled(_ context.Context, _ core.ServiceName, name string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if slices.Contains(v.names, name) {
		return errors.New("the snapshot exists")
	}
	if v.err == nil {
		v.names = append(v.names, name)
	}
	return v.err
}

func (v *volume) RemoveScheduled(_ context.Context, _ core.ServiceName, name string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if name == v.inUse {
		return rpc.Refuse("the snapshot has clones")
	}
	v.names = slices.DeleteFunc(v.names, func(n string) bool { return n == name })
	return nil
}

func (v *volume) ScheduleFailed(context.Context, core.ServiceName, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.failures++
}

// taken returns the snapshots in their order.
func (v *volume) taken() ([]string, int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.names), v.failures
}

func sorted(v *volume) []string {
	names, _ := v.taken()
	slices.Sort(names)
	return names
}

// TestKeeper runs a day. The holder alone takes snapshots, and a failure is repeated and reported
// once.
func TestKeeper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := core.State{
			Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one", Volume: core.VolumeSpec{Snapshots: core.SnapshotSpec{Hourly: 3, Daily: 2}}}}},
			Services: map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: "n1", Epoch: 1, Phase: core.PhaseRunning}}},
		}
		here, elsewhere := &volume{}, &volume{}
		ctx, cancel := context.WithCancel(t.Context())
		for node, v := range map[core.NodeName]*volume{"n1": here, "n2": elsewhere} {
			go (&snapshotKeeper{Self: node, State: func() core.State { return state }, Volumes: v, Log: slog.New(slog.DiscardHandler)}).Run(ctx)
		}
		time.Sleep(30*time.Hour + time.Minute) // it begins at midnight of 2000-01-01
		synctest.Wait()
		if want := "daily-20000101-0000 daily-20000102-0000 hourly-20000102-0400 hourly-20000102-0500 hourly-20000102-0600"; strings.Join(sorted(here), " ") != want {
			t.Errorf("after a day: %q", sorted(here))
		}
		before := sorted(here)
		here.fail(errors.New("no answer"))
		time.Sleep(2 * time.Hour)
		if left := sorted(here); !slices.Equal(left, before) {
			t.Errorf("during an outage %q became %q", before, left)
		}
		here.fail(nil)
		time.Sleep(10 * time.Minute)
		synctest.Wait()
		names, failures := here.taken()
		if last := names[len(names)-1]; !strings.HasPrefix(last, "hourly-20000102-080") || failures != 1 {
			t.Errorf("after an outage: %q, %d failures", names, failures)
		}
		if names, _ := elsewhere.taken(); len(names) > 0 {
			t.Errorf("a node without the service took %q", names)
		}
		cancel()
	})
}

// TestWrongClock: after a week with the right time, the holder's clock is wrong for six hours, and then right again.
func TestWrongClock(t *testing.T) {
	const day, wrongFor = 24 * time.Hour, 6 * time.Hour
	for name, offset := range map[string]func(since time.Duration) time.Duration{
		"a year ahead":        func(time.Duration) time.Duration { return 365 * day },
		"thirty years behind": func(time.Duration) time.Duration { return -30 * 365 * day },
		"ten hours behind":    func(time.Duration) time.Duration { return -10 * time.Hour },
		"racing":              func(since time.Duration) time.Duration { return 100 * since },
		"stopped":             func(since time.Duration) time.Duration { return -since },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const right = 7*day + 12*time.Hour + 30*time.Minute
				wrongFrom := time.Now().Add(right)
				v := &volume{}
				keepSnapshots(t, v, core.VolumeSpec{Snapshots: defaultSchedule}, func() time.Time {
					if since := time.Since(wrongFrom); since > 0 && since < wrongFor {
						return time.Now().Add(offset(since))
					}
					return time.Now()
				})
				v.after(right)
				before, _ := v.taken()
				v.after(wrongFor)
				during, failures := v.taken()
				lost := slices.DeleteFunc(before, func(name string) bool { return slices.Contains(during, name) })
				if len(during) != 31 || len(lost) < 4 || len(lost) > 6 || failures > 0 {
					t.Errorf("%d failures, and these were replaced: %q", failures, lost)
				}
				if slices.ContainsFunc(lost, func(name string) bool { return strings.HasPrefix(name, "daily-") }) {
					t.Errorf("daily snapshots were removed: %q", lost)
				}
				v.after(8 * day)
				later := sorted(v)
				if len(later) != 31 || later[0] != "daily-20000110-0000" || later[7] != "hourly-20000115-1800" || later[30] != "hourly-20000116-1800" {
					t.Errorf("after another week: %q", later)
				}
			})
		})
	}
}

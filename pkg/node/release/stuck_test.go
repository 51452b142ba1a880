package release

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// newStuckHost returns a machine whose killed processes do not exit, whatever happens to the volume.
func newStuckHost() *fakeHost {
	w := newFakeHost()
	w.unkillable, w.dying, w.deviceStays = true, true, true
	return w
}

// TestStopWithStuckProcesses: processes that wait for a share do not block a stop. Those that may still run, or that
// may wait for the volume, are not contained (I5, I7).
func TestStopWithStuckProcesses(t *testing.T) {
	const leaderWaits = 20 * time.Second
	for _, tt := range []struct {
		name      string
		breakIt   func(*fakeHost)
		contained bool
	}{
		{"they wait for a share", func(*fakeHost) {}, true},
		{"one was not killed", func(w *fakeHost) { w.dying = false }, false},
		{"the volume hangs too", func(w *fakeHost) { w.hangSync = true }, false},
		{"the link stays up", func(w *fakeHost) { w.linkStaysUp = true }, false},
		{"a live process appears", func(w *fakeHost) {
			w.after = func() { w.dying = !slices.Contains(w.log, "unmount") }
		}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, w := t.TempDir(), newStuckHost()
			tt.breakIt(w)
			saveCleanMapperExit(t, dir)
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				res := w.host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults())
				took := time.Since(started)
				if res.Contained != tt.contained || res.Vacated || took > (Options{}).MaxStopTime() {
					t.Errorf("got %+v after %s", res, took)
				}
				if tt.contained && took >= leaderWaits {
					t.Errorf("took %s, after which the leader fences the node", took)
				}
			})
			if sync, cut := slices.Index(w.log, "sync"), slices.Index(w.log, "abort"); sync < 0 || cut < sync {
				t.Errorf("the volume must be written back, then cut off: %v", w.log)
			}
		})
	}
}

// TestStopWithSlowExit: processes that exit late do not cost a fence, neither by the leader nor by Pacemaker.
func TestStopWithSlowExit(t *testing.T) {
	dir, w := t.TempDir(), newStuckHost()
	w.deviceStays = false
	w.after = func() { w.running = !slices.Contains(w.log, "sync") }
	saveCleanMapperExit(t, dir)
	synctest.Test(t, func(t *testing.T) {
		if res := w.host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults()); !res.Contained || !res.Vacated {
			t.Errorf("the first stop: %+v", res)
		}
		if res := w.host().stop(t.Context(), dir, exampleRecord(), Options{}.withDefaults()); !res.Vacated {
			t.Errorf("the second stop: %+v", res)
		}
	})
}

// TestStopContainerWithStuckProcesses: Pacemaker can unmount the volume next, but a restart in place can't follow.
func TestStopContainerWithStuckProcesses(t *testing.T) {
	for _, unmountFollows := range []bool{true, false} {
		dir, w, o := t.TempDir(), newStuckHost(), Options{UnmountFollows: unmountFollows}
		saveCleanMapperExit(t, dir)
		synctest.Test(t, func(t *testing.T) {
			started := time.Now()
			res := w.host().stopContainer(t.Context(), dir, exampleRecord(), o.withDefaults())
			if res.Contained != unmountFollows || time.Since(started) > o.MaxStopContainerTime() || slices.Contains(w.log, "abort") {
				t.Errorf("unmount follows: %t: got %+v after %s, %v", unmountFollows, res, time.Since(started), w.log)
			}
		})
	}
}

package container

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node/nodetest"
)

const monitorInterval = 10 * time.Second

// pausedWithoutDaemon returns a node whose container is paused, and whose keeponed is dead.
func pausedWithoutDaemon(t *testing.T) *nodetest.World {
	w := nodetest.New(t)
	w.Away = true
	pauseRun(t, w, w.Activate(t), "1")
	return w
}

func pauseRun(t *testing.T, w *nodetest.World, r release.Record, sinceBoot string) {
	if err := release.Mark(w.RunDir, r.Service, r.Epoch, r.Run, release.MarkPaused, sinceBoot); err != nil {
		t.Fatal(err)
	}
}

// firstFailure monitors the container for as long as a pause may last, and returns when a monitor has failed.
func firstFailure(t *testing.T, w *nodetest.World, before func(since time.Duration)) (after time.Duration, hasFailed bool) {
	for began := time.Now(); time.Since(began) < 8*time.Minute; time.Sleep(monitorInterval) {
		before(time.Since(began))
		if w.Run(t.Context(), New, ocf.Monitor).Code != ocf.Success {
			return time.Since(began), true
		}
	}
	return 0, false
}

func TestPausedContainerIsGivenUpOnlyForAnotherNode(t *testing.T) {
	eligible := []string{"0", "100"}
	for name, c := range map[string]struct {
		before  func(w *nodetest.World, since time.Duration)
		givesUp bool
	}{
		"another node has a leader": {func(w *nodetest.World, _ time.Duration) { w.OfOthers = eligible }, true},
		"no node has a leader":      {func(w *nodetest.World, _ time.Duration) { w.OfOthers = []string{"0", ""} }, false},
		"keeponed is dead everywhere": {func(w *nodetest.World, since time.Duration) {
			w.OfOthers = nil
			if since <= 15*time.Second { // until the monitor of their controllers notices
				w.OfOthers = eligible
			}
		}, false},
		"a leader comes and goes": {func(w *nodetest.World, since time.Duration) {
			w.OfOthers = nil
			if since%(2*monitorInterval) == 0 {
				w.OfOthers = eligible
			}
		}, false},
		"Pacemaker does not respond": {func(w *nodetest.World, _ time.Duration) {
			w.OfOthers = eligible
			w.NoCluster = errors.New("no attrd")
		}, false},
		"keeponed runs, and decides by itself": {func(w *nodetest.World, _ time.Duration) {
			w.OfOthers = eligible
			w.Away = false
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := pausedWithoutDaemon(t)
				after, hasFailed := firstFailure(t, w, func(since time.Duration) { c.before(w, since) })
				isInTime := after >= pacemaker.IsolatedAfter && after <= pacemaker.IsolatedAfter+monitorInterval
				if hasFailed != c.givesUp || (hasFailed && !isInTime) {
					t.Errorf("a monitor has failed: %t, after %s", hasFailed, after)
				}
			})
		})
	}
}

func TestEachPauseWaitsForTheOtherNodesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := pausedWithoutDaemon(t)
		w.OfOthers = []string{"100"}
		expect(t, w, ocf.Monitor, ocf.Success, "", "")
		time.Sleep(time.Hour)
		later := w.Activate(t)
		later.Run++
		if err := later.Save(w.RunDir); err != nil {
			t.Fatal(err)
		}
		pauseRun(t, w, later, "2")
		expect(t, w, ocf.Monitor, ocf.Success, "", "")
	})
}

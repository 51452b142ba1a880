package server

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestOutdatedPredictionsAreNotShownWhileNewOnesAreComputed(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*api.Snapshot)
		isShown bool
	}{
		"they are due":      {func(*api.Snapshot) { time.Sleep(predictEvery) }, true},
		"they have expired": {func(*api.Snapshot) { time.Sleep(predictionLife) }, false},
		"a node is drained": {func(s *api.Snapshot) { s.State.Nodes["b"] = core.Node{State: core.NodeOnline, Standby: true} }, false},
		"no leader":         {func(s *api.Snapshot) { s.Facts.FromFollower = true }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWatcher(t.Context(), Options{Node: "b", Log: slog.New(slog.DiscardHandler)})
			snapshot := statustest.Healthy()
			snapshot.Facts.View.Settled = true
			if got := w.currentPredictions(t.Context(), snapshot); len(got.losses) == 0 {
				t.Fatalf("%s: no predictions at first", name)
			}
			w.background.Wait()
			c.change(&snapshot)
			w.predictions.running = make(chan struct{}) // the next computation is slow
			ctx, cancel := context.WithTimeout(t.Context(), sourceWait)
			defer cancel()
			if got := w.currentPredictions(ctx, snapshot); (len(got.losses) > 0) != c.isShown {
				t.Errorf("%s: %d predictions", name, len(got.losses))
			}
		})
	}
}

func TestPageDoesNotWaitForSlowPredictions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatcher(t.Context(), Options{Node: "b", Log: slog.New(slog.DiscardHandler)})
		w.predictions.value.isSlow = true
		snapshot := statustest.Healthy()
		snapshot.Facts.View.Settled = true
		began := time.Now()
		got := w.currentPredictions(t.Context(), snapshot)
		if len(got.losses) > 0 || time.Since(began) > 0 {
			t.Errorf("the page has waited %s for %d predictions", time.Since(began), len(got.losses))
		}
		w.background.Wait()
		if time.Since(began) != renderTime {
			t.Errorf("the computation began after %s", time.Since(began))
		}
		if got := w.currentPredictions(t.Context(), snapshot); len(got.losses) == 0 {
			t.Error("the next update has no predictions")
		}
	})
}

package server

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

const (
	predictEvery = 5 * time.Second
	// predictionLife is how long predictions are shown while newer ones are being computed.
	predictionLife = 2 * predictEvery
	// renderTime delays a slow computation until the page that has caused it is sent, because both share one thread.
	renderTime = 500 * time.Millisecond
)

// predictions says what would happen if each node were lost. A large cluster needs a third of a second for that, so it is
// computed in the background.
type predictions struct {
	holders string // see holdersOf
	losses  []report.WhatIf
	drills  map[string]bool // the services whose failover drill would not be refused
	isSlow  bool            // the computation took longer than a poll waits
}

// currentPredictions returns the predictions for a snapshot. It returns none if they are not ready when ctx is done, or if no
// leader has supplied the facts.
func (w *watcher) currentPredictions(ctx context.Context, now api.Snapshot) predictions {
	if !now.Facts.Quorum || now.Facts.FromFollower {
		return predictions{}
	}
	holders := holdersOf(&now.State)
	survey, surveyed := w.survey.newest()
	w.predictions.refresh(w.ctx, &w.background, fmt.Sprint(holders, surveyed), func(ctx context.Context, last predictions) (predictions, error) {
		if last.isSlow {
			if err := clock.Pause(ctx, renderTime); err != nil {
				return last, err
			}
		}
		began := time.Now()
		next := predictions{holders: holders, losses: w.predictLosses(now, survey), drills: w.possibleDrills(now, survey)}
		next.isSlow = time.Since(began) > sourceWait
		return next, nil
	})
	current := func() (predictions, bool) {
		found, computed := w.predictions.newest()
		return found, found.holders == holders && time.Since(computed) < predictionLife
	}
	if last, isCurrent := current(); !isCurrent && !last.isSlow {
		w.predictions.await(ctx)
	}
	if found, isCurrent := current(); isCurrent {
		return found
	}
	return predictions{}
}

// holdersOf returns a string that changes when a service moves, or a node becomes available or unavailable.
func holdersOf(state *core.State) string {
	var b strings.Builder
	for _, name := range state.ServiceNames() {
		fmt.Fprintln(&b, name, state.Services[name].Epoch, state.Services[name].Grant != nil)
	}
	for _, name := range state.NodeNames() {
		fmt.Fprintln(&b, name, state.Nodes[name].State, state.Nodes[name].Standby)
	}
	return b.String()
}

// predictLosses returns a prediction for each node that is online, or nil while a new leader waits for the reports of the nodes.
func (w *watcher) predictLosses(now api.Snapshot, survey ceph.Survey) []report.WhatIf {
	var all []report.WhatIf
	for _, node := range now.State.Spec.Nodes {
		if now.State.Nodes[node.Name].State != core.NodeOnline {
			continue
		}
		one, err := report.NewWhatIfWithUnplugged(now, w.Views, whatif.Loss{Node: node.Name, Ceph: survey.Recovery(node)})
		if err != nil {
			w.Log.Debug("no prediction", "err", err)
			return nil
		}
		all = append(all, one)
	}
	return all
}

// possibleDrills returns the services whose failover drill would not be refused. One plan covers all services with the same
// holder and policy, so that this work grows no faster than that for the losses.
func (w *watcher) possibleDrills(now api.Snapshot, survey ceph.Survey) map[string]bool {
	possible, planned := map[string]bool{}, map[string]bool{}
	for name, svc := range now.State.Services {
		if svc.Grant == nil {
			continue
		}
		alike := fmt.Sprint(svc.Grant.Node, now.State.Spec.PolicyOf(name))
		if _, known := planned[alike]; !known {
			_, err := report.PrepareDrill(now, w.Views, whatif.Drill{Service: name, AskedOn: w.Node, Ceph: survey})
			planned[alike] = err == nil
		}
		possible[string(name)] = planned[alike]
	}
	return possible
}

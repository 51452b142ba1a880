package server

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/web/page"
)

const (
	pollTimeout = 10 * time.Second // keeponed waits up to 1.5 s for its leader
	freshFor    = 900 * time.Millisecond
	// sourceWait is how long a poll waits for values that are missing or outdated. Slower ones arrive with an update.
	sourceWait = 200 * time.Millisecond
)

// clusterView is keeponed's response to one poll.
type clusterView struct {
	at       time.Time
	snapshot api.Snapshot
	view     page.View // without a user
}

// watcher polls keeponed for what the page shows, once for all visitors.
type watcher struct {
	Options
	turn chan struct{} // capacity 1: held by the visitor that polls keeponed

	predictions source[predictions]

	mu     sync.Mutex
	latest clusterView

	*sources
}

// newWatcher returns a watcher whose background work stops when ctx is cancelled.
func newWatcher(ctx context.Context, o Options) *watcher {
	return &watcher{
		Options: o, turn: make(chan struct{}, 1), sources: newSources(ctx, o.Daemon),
		predictions: source[predictions]{every: predictEvery, timeout: time.Minute},
	}
}

// poll returns what keeponed sees, at most freshFor old. It queries keeponed with the visitor's token.
func (w *watcher) poll(ctx context.Context, token string) (clusterView, error) {
	return w.pollAfter(ctx, token, time.Now().Add(-freshFor))
}

// pollAfter returns what keeponed has seen at a time or later.
func (w *watcher) pollAfter(ctx context.Context, token string, at time.Time) (clusterView, error) {
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-ctx.Done():
		return clusterView{}, context.Cause(ctx)
	}
	w.mu.Lock()
	latest := w.latest
	w.mu.Unlock()
	if latest.at.After(at) {
		return latest, nil
	}
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	next := clusterView{at: time.Now()}
	if err := w.Daemon.Call(ctx, token, api.MethodSnapshot, struct{}{}, nil, &next.snapshot); err != nil {
		return clusterView{}, err
	}
	waiting, stopWaiting := context.WithTimeout(ctx, sourceWait)
	defer stopWaiting()
	w.refresh(token, next.snapshot)
	next.view = page.NewView(w.Node, next.snapshot, w.Views)
	next.view.OpenNebulaURL = w.OpenNebulaURL
	w.awaitOutdated(waiting)
	w.addTo(&next.view, next.snapshot)
	predicted := w.currentPredictions(waiting, next.snapshot)
	next.view.WhatIf, next.view.Drills = predicted.losses, predicted.drills
	w.mu.Lock()
	w.latest = next
	w.mu.Unlock()
	return next, nil
}

// outline returns a string that changes when a service, a node or maintenance mode does.
func (l clusterView) outline() string {
	var b strings.Builder
	for _, s := range l.view.Status.Services {
		fmt.Fprintln(&b, s.Name, s.Holder, s.Epoch, s.State)
	}
	for _, n := range l.view.Status.Nodes {
		fmt.Fprintln(&b, n.Name, n.State, n.Standby)
	}
	fmt.Fprintln(&b, l.view.Status.Maintenance)
	return b.String()
}

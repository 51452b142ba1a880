package server

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
	"github.com/keepone-ha/keepone/pkg/operate/whatif"
	"github.com/keepone-ha/keepone/pkg/web"
	"github.com/keepone-ha/keepone/pkg/web/page"
)

const (
	pollTimeout   = 10 * time.Second // keeponed waits up to 1.5 s for its leader
	freshFor      = 900 * time.Millisecond
	predictEvery  = 5 * time.Second
	surveyEvery   = time.Minute
	surveyTimeout = 15 * time.Second
	surveyPending = time.Second // wait for the first survey, without which predictions are not complete
	shownEvents   = 500
)

// clusterView is keeponed's response to one poll.
type clusterView struct {
	at       time.Time
	snapshot op.Snapshot
	view     page.View // without a user
}

// watcher polls keeponed for what the page shows, once for all visitors.
type watcher struct {
	daemon Daemon
	views  []report.Feature
	node   core.NodeName
	log    *slog.Logger
	turn   chan struct{} // capacity 1: held by the visitor that polls keeponed

	mu        sync.Mutex
	latest    clusterView
	predicted time.Time
	ceph      ceph.Survey
	surveyed  time.Time // start of the newest survey
	surveying chan struct{}
	surveys   sync.WaitGroup
}

func newWatcher(daemon Daemon, views []report.Feature, node core.NodeName, log *slog.Logger) *watcher {
	return &watcher{daemon: daemon, views: views, node: node, log: log, turn: make(chan struct{}, 1)}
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
	if err := w.daemon.Call(ctx, token, op.MethodSnapshot, struct{}{}, nil, &next.snapshot); err != nil {
		return clusterView{}, err
	}
	next.view = page.View{
		Node: string(w.node), Status: report.NewStatus(next.snapshot, w.views), History: report.NewHistory(next.snapshot.State.History, "", shownEvents),
		Pages: web.Pages(&next.snapshot.State),
	}
	next.view.WhatIf, next.view.Drills = w.predict(ctx, token, latest, next.snapshot)
	w.mu.Lock()
	w.latest = next
	w.mu.Unlock()
	return next, nil
}

// predict returns what would happen if each node were lost now, and which drills are possible. Only a leader has
// the necessary facts.
func (w *watcher) predict(ctx context.Context, token string, last clusterView, now op.Snapshot) ([]report.WhatIf, map[string]bool) {
	if !now.Facts.Quorum || now.Facts.FromFollower {
		return nil, nil
	}
	if len(last.view.WhatIf) > 0 && time.Since(w.predicted) < predictEvery && sameHolders(last.snapshot.State, now.State) {
		return last.view.WhatIf, last.view.Drills
	}
	survey := w.survey(ctx, token)
	var all []report.WhatIf
	for _, node := range now.State.Spec.Nodes {
		if now.State.Nodes[node.Name].State != core.NodeOnline {
			continue // only the loss of a node that is online can be predicted
		}
		one, err := report.NewWhatIf(now, w.views, whatif.Loss{Node: node.Name, Ceph: survey.Recovery(node)})
		if err != nil { // a new leader waits for the reports of the nodes
			w.log.Debug("no prediction", "err", err)
			return nil, nil
		}
		all = append(all, one)
	}
	w.predicted = time.Now()
	return all, w.drills(now, survey)
}

// drills returns the services whose failover drill would not be refused. One plan covers all services with the same
// holder and policy, so that this work grows no faster than that for the predictions.
func (w *watcher) drills(now op.Snapshot, survey ceph.Survey) map[string]bool {
	possible, planned := map[string]bool{}, map[string]bool{}
	for name, svc := range now.State.Services {
		if svc.Grant == nil {
			continue
		}
		alike := fmt.Sprint(svc.Grant.Node, now.State.Spec.PolicyOf(name))
		if _, known := planned[alike]; !known {
			_, err := report.PrepareDrill(now, w.views, whatif.Drill{Service: name, AskedOn: w.node, Ceph: survey})
			planned[alike] = err == nil
		}
		possible[string(name)] = planned[alike]
	}
	return possible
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

func sameHolders(a, b core.State) bool {
	if len(a.Services) != len(b.Services) || len(a.Nodes) != len(b.Nodes) {
		return false
	}
	for name, service := range a.Services {
		if service.Epoch != b.Services[name].Epoch || (service.Grant == nil) != (b.Services[name].Grant == nil) {
			return false
		}
	}
	for name, node := range a.Nodes {
		if node.State != b.Nodes[name].State || node.Standby != b.Nodes[name].Standby {
			return false
		}
	}
	return true
}

// survey returns the newest survey of Ceph's layout. It starts a new survey each minute, and waits only for the
// first one.
func (w *watcher) survey(ctx context.Context, token string) ceph.Survey {
	w.mu.Lock()
	first := w.surveyed.IsZero()
	if first || (time.Since(w.surveyed) > surveyEvery && ended(w.surveying)) {
		done := make(chan struct{})
		w.surveyed, w.surveying = time.Now(), done
		asking := context.WithoutCancel(ctx)
		w.surveys.Go(func() {
			defer close(done)
			ctx, cancel := context.WithTimeout(asking, surveyTimeout)
			defer cancel()
			var found op.Ceph
			if err := w.daemon.Call(ctx, token, op.MethodCeph, struct{}{}, nil, &found); err != nil {
				w.log.Debug("no survey of Ceph", "err", err)
				return
			}
			w.mu.Lock()
			defer w.mu.Unlock()
			w.ceph = found.Survey
		})
	}
	running := w.surveying
	w.mu.Unlock()
	if first {
		select {
		case <-running:
		case <-time.After(surveyPending):
		case <-ctx.Done():
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ceph
}

func ended(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

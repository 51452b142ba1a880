package doctor

import (
	"context"
	"reflect"
	"slices"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

const (
	// firstOutlookInterval follows a change, because Ceph is then often in transition. It doubles up to outlookInterval.
	firstOutlookInterval = 2 * time.Second
	outlookInterval      = 20 * time.Second
	// remoteOutlookInterval applies if no machine of the cluster has a monitor or an OSD.
	remoteOutlookInterval = 5 * time.Minute
	// trialInterval is how long the result of a successful test of the key is used.
	trialInterval = time.Hour
)

// OutlookWatch queries regularly whether Ceph would survive the loss of each machine, while this node runs a service. The
// leader can't do that, because it may be a witness without access to Ceph.
type OutlookWatch struct {
	Self    core.NodeName
	Ceph    *Ceph
	Watch   func() (core.State, <-chan struct{})
	Now     func() core.Time
	Changed func()

	newest       atomic.Pointer[api.CephOutlook]
	interval     time.Duration
	markedDownAt time.Time // when the key last passed that test
}

// AddOwn adds the newest outlook to the node's report.
func (w *OutlookWatch) AddOwn(own *api.Own) { own.Ceph = w.newest.Load() }

// Run returns when ctx is cancelled.
func (w *OutlookWatch) Run(ctx context.Context) {
	var due time.Time
	for ctx.Err() == nil {
		state, changed := w.Watch()
		if !w.runsService(&state) {
			w.newest.Store(nil)
			_, _ = clock.Wait(ctx, clock.Ever, changed)
			continue
		}
		if !clock.Now(ctx).Before(due) || !w.newest.Load().IsCurrent(&state, w.Now()) {
			w.update(ctx, &state)
			due = clock.Now(ctx).Add(w.interval)
		}
		_, _ = clock.Wait(ctx, max(time.Millisecond, due.Sub(clock.Now(ctx))), changed)
	}
}

func (w *OutlookWatch) runsService(state *core.State) bool {
	return state.Spec.UsesCeph() && slices.ContainsFunc(state.Spec.Services, func(spec core.ServiceSpec) bool {
		g := state.Services[spec.Name].Grant
		return g != nil && g.Node == w.Self && g.Phase == core.PhaseRunning
	})
}

// update takes one survey, and sets the interval until the next one.
func (w *OutlookWatch) update(ctx context.Context, state *core.State) {
	began := max(w.Now(), state.Now)
	isTried := clock.Since(ctx, w.markedDownAt) < trialInterval
	survey, err := w.Ceph.survey(ctx, state.Spec, surveyTimeout, storage.Survey{SkipTrials: isTried})
	if survey.Access.MarksDown {
		w.markedDownAt = clock.Now(ctx)
	}
	survey.Access.MarksDown = survey.Access.MarksDown || isTried
	found := api.Ceph{Survey: survey}
	if err != nil {
		found.Problem = err.Error()
	}
	outlook := NewCephOutlook(state.Spec, found, began)
	last := w.newest.Swap(outlook)
	isSame := last.IsCurrent(state, began) && reflect.DeepEqual(last.Recoveries, outlook.Recoveries)
	w.interval = min(2*w.interval, longestInterval(outlook))
	if !isSame {
		w.interval = firstOutlookInterval
		w.Changed()
	}
	if longestInterval(outlook) == remoteOutlookInterval {
		w.interval = remoteOutlookInterval
	}
}

func longestInterval(o *api.CephOutlook) time.Duration {
	if o.Problem == "" && len(o.Recoveries) == 0 {
		return remoteOutlookInterval
	}
	return outlookInterval
}

// NewCephOutlook returns the outlook for a survey that began at the given time.
func NewCephOutlook(spec core.Spec, found api.Ceph, at core.Time) *api.CephOutlook {
	const maxProblem = 300
	o := &api.CephOutlook{Recoveries: map[core.NodeName]ceph.Recovery{}, Problem: core.Truncate(found.Problem, maxProblem), At: at}
	for _, machine := range spec.Machines() {
		if monitors, osds := found.Survey.Layout.CountOn(machine); monitors+osds > 0 {
			recovery := found.Survey.Recovery(machine)
			recovery.Lost = nil // the names would enlarge every report
			o.Recoveries[machine.Name] = recovery
		}
	}
	o.Expires = at.Add(longestInterval(o) + 3*surveyTimeout) // two slow surveys, and the report
	return o
}

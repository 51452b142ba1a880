package agent

import (
	"context"
	"reflect"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// warner runs the probes that only warn, concurrently with the runner. One that hangs delays neither the other
// probes nor a stop.
type warner struct {
	probes []core.ProbeSpec // of the current round
	due    []time.Time      // time of each probe's next run
	ended  chan struct{}    // closed when the last round has finished; nil if there was none
	join   func()           // waits for the end of the round
}

// warn starts a round of the probes that are due, if the last round has finished.
func (r *runner) warn(ctx context.Context, spec core.ServiceSpec, pace time.Duration) {
	w := &r.warner
	if w.ended != nil && !isClosed(w.ended) {
		return
	}
	spec = spec.WithProbes(true)
	if !slices.EqualFunc(w.probes, spec.Probes, func(a, b core.ProbeSpec) bool { return reflect.DeepEqual(a, b) }) {
		w.probes, w.due = spec.Probes, make([]time.Time, len(spec.Probes))
		r.noteWarnings(len(spec.Probes))
	}
	var round []int
	now, slack := clock.Now(ctx), pace/2 // calls are never exactly one interval apart
	for i, p := range w.probes {
		if !now.Before(w.due[i]) {
			w.due[i] = now.Add(p.Interval - slack)
			round = append(round, i)
		}
	}
	if len(round) == 0 {
		return
	}
	ended := make(chan struct{})
	w.ended = ended
	w.join = goBounded(ctx, func(ctx context.Context) {
		defer close(ended)
		for _, i := range round {
			one := spec
			one.Probes = spec.Probes[i : i+1]
			if err := r.probe(ctx, one); ctx.Err() == nil { // a canceled probe says nothing about the service
				r.noteWarning(ctx, i, err, one.Probes[0].Failures)
			}
		}
	})
}

// endWarnings waits for the current round, whose context is done.
func (r *runner) endWarnings() {
	if r.warner.join != nil {
		r.warner.join()
	}
}

// noteWarnings makes the list long enough for so many probes.
func (r *runner) noteWarnings(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.probed.warnings = make([]*failingProbe, n)
}

// noteWarning records the result of one probe. It becomes a problem after enough failures in a row.
func (r *runner) noteWarning(ctx context.Context, i int, err error, least int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i < len(r.probed.warnings) { // otherwise another run has started
		was := r.probed.warnings[i]
		r.probed.warnings[i] = was.afterProbe(err, clock.Now(ctx), least)
		r.logProbe(was, r.probed.warnings[i])
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

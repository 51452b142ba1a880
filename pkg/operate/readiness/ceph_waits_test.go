package readiness

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/worker"
)

// probedCeph gives one response after some time. Like the helper, it fails when the request's limit is over.
type probedCeph struct {
	after time.Duration
	up    *worker.Up
	err   error
}

func (p probedCeph) Do(ctx context.Context, r worker.Request) (worker.Response, error) {
	select {
	case <-time.After(p.after):
		return worker.Response{Up: p.up}, p.err
	case <-time.After(r.Limit):
		return worker.Response{}, &worker.Failure{Code: worker.CodeCephAway}
	case <-ctx.Done():
		return worker.Response{}, ctx.Err()
	}
}

func (probedCeph) Close() {}

func TestCephWaitsForANode(t *testing.T) {
	byDefault := core.Timing{Suspect: time.Second, Down: 3 * time.Second}
	patient := core.Timing{Suspect: 4 * time.Second, Down: 30 * time.Second}
	hasty := core.Timing{Suspect: time.Second, Down: 1500 * time.Millisecond}
	respondsAfter := func(d time.Duration) probedCeph { return probedCeph{after: d, up: &worker.Up{}} }
	for name, c := range map[string]struct {
		ceph    probedCeph
		timing  core.Timing
		isApart bool
		want    bool
	}{
		"its daemons hang":                 {ceph: probedCeph{up: &worker.Up{Hang: true}}, timing: byDefault, want: true},
		"it has no daemons":                {ceph: respondsAfter(time.Second), timing: byDefault},
		"no permission":                    {ceph: probedCeph{err: &worker.Failure{Code: worker.CodeNoCap}}, timing: byDefault},
		"no response until it is down":     {ceph: respondsAfter(2 * time.Second), timing: byDefault, want: true},
		"slow leader with a longer timing": {ceph: respondsAfter(20 * time.Second), timing: patient},
		"no response with a longer timing": {ceph: respondsAfter(time.Hour), timing: patient, want: true},
		"a shorter timing":                 {ceph: respondsAfter(time.Second), timing: hasty},
		"slow leader, no OSD on the nodes": {ceph: respondsAfter(5 * time.Second), timing: byDefault, isApart: true},
		"no response, no OSD on the nodes": {ceph: respondsAfter(time.Hour), timing: byDefault, isApart: true, want: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			ceph := NewCeph(func() Connection { return c.ceph })
			if got := ceph.WaitsForNode(t.Context(), nil, WaitsTimeout(c.timing, c.isApart)); got != c.want {
				t.Errorf("%s: %t", name, got)
			}
		})
	}
}

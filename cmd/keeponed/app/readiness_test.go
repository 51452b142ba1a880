package app

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/readiness"
)

// TestChecksAreShared: all who ask for a check while it runs get its answer. This checker has nothing to
// run another one with.
func TestChecksAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &App{checks: &checks{}}
		c := a.checks
		var all sync.WaitGroup
		run := func(begin func()) { all.Go(begin); synctest.Wait() }
		run(func() {
			_, _ = c.findings.do(t.Context(), "", func(context.Context) readiness.Findings {
				time.Sleep(time.Second)
				return readiness.Findings{Version: "x"}
			})
		})
		run(func() {
			_, _ = c.doctors.do(t.Context(), "", func(context.Context) op.Doctor {
				time.Sleep(time.Second)
				return op.Doctor{Checks: make([]op.Check, 7)}
			})
		})
		run(func() {
			_, _ = c.fenceChecks.do(t.Context(), "", func(context.Context) op.FenceCheck {
				time.Sleep(time.Second)
				return op.FenceCheck{Silent: map[core.NodeName]string{"b": "x"}}
			})
		})
		run(func() {
			_, _ = c.surveys.do(t.Context(), "", func(context.Context) op.Ceph { time.Sleep(time.Second); return op.Ceph{User: "x"} })
		})
		run(func() {
			_, _ = c.costs.do(t.Context(), "b", func(context.Context) op.Cost { time.Sleep(time.Second); return op.Cost{Reason: "x"} })
		})
		for name, ask := range map[string]func() (any, error){
			"findings":    func() (any, error) { return c.serveFindings(t.Context(), "b", nil) },
			"doctor":      func() (any, error) { return c.opDoctor(t.Context(), api.Caller{}, nil, nil) },
			"fence check": func() (any, error) { return c.opFenceCheck(t.Context(), api.Caller{}, nil, nil) },
			"ceph":        func() (any, error) { return c.opCeph(t.Context(), api.Caller{}, nil, nil) },
			"costs":       func() (any, error) { return a.opCosts(t.Context(), api.Caller{}, op.Costs{Node: "b"}, nil) },
		} {
			all.Go(func() {
				answer, err := ask()
				shared := false
				switch answer := answer.(type) {
				case readiness.Findings:
					shared = answer.Version == "x"
				case op.Doctor:
					shared = len(answer.Checks) == 7
				case op.FenceCheck:
					shared = answer.Silent["b"] == "x"
				case op.Ceph:
					shared = answer.User == "x"
				case op.Cost:
					shared = answer.Reason == "x"
				}
				if !shared || err != nil {
					t.Errorf("%s: %+v, %v", name, answer, err)
				}
			})
		}
		all.Wait()
	})
}

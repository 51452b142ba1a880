package app

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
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
			_, _ = c.findings.do(t.Context(), "", func(context.Context) doctor.Findings {
				time.Sleep(time.Second)
				return doctor.Findings{Version: "x"}
			})
		})
		run(func() {
			_, _ = c.doctors.do(t.Context(), "", func(context.Context) api.Doctor {
				time.Sleep(time.Second)
				return api.Doctor{Checks: make([]api.Check, 7)}
			})
		})
		run(func() {
			_, _ = c.fenceChecks.do(t.Context(), "", func(context.Context) api.FenceCheck {
				time.Sleep(time.Second)
				return api.FenceCheck{Silent: map[core.NodeName]string{"b": "x"}}
			})
		})
		run(func() {
			_, _ = c.surveys.do(t.Context(), "", func(context.Context) api.Ceph { time.Sleep(time.Second); return api.Ceph{User: "x"} })
		})
		run(func() {
			_, _ = c.costs.do(t.Context(), "b", func(context.Context) api.Cost { time.Sleep(time.Second); return api.Cost{Reason: "x"} })
		})
		for name, ask := range map[string]func() (any, error){
			"findings":    func() (any, error) { return c.serveFindings(t.Context(), "b", nil) },
			"doctor":      func() (any, error) { return c.opDoctor(t.Context(), rpc.Caller{}, nil, nil) },
			"fence check": func() (any, error) { return c.opFenceCheck(t.Context(), rpc.Caller{}, nil, nil) },
			"ceph":        func() (any, error) { return c.opCeph(t.Context(), rpc.Caller{}, nil, nil) },
			"costs":       func() (any, error) { return a.opCosts(t.Context(), rpc.Caller{}, api.Costs{Node: "b"}, nil) },
		} {
			all.Go(func() {
				answer, err := ask()
				shared := false
				switch answer := answer.(type) {
				case doctor.Findings:
					shared = answer.Version == "x"
				case api.Doctor:
					shared = len(answer.Checks) == 7
				case api.FenceCheck:
					shared = answer.Silent["b"] == "x"
				case api.Ceph:
					shared = answer.User == "x"
				case api.Cost:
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

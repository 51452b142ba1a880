package setup

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/faststart/driver"
)

// TestEachFrontEndHasItsOwnInterval: a healthy front-end does not delay the check of one with a failed driver.
func TestEachFrontEndHasItsOwnInterval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := core.State{Services: map[core.ServiceName]core.Service{"removed": {}, "stopped": {}}}
		checks := map[core.ServiceName]*atomic.Int64{"a": {}, "b": {}, "c": {}, "d": {}}
		for _, name := range []core.ServiceName{"a", "b", "c", "d", "stopped"} {
			state.Spec.Services = append(state.Spec.Services, core.ServiceSpec{Name: name, Probes: []core.ProbeSpec{{Kind: "opennebula"}}})
		}
		for name := range checks {
			state.Services[name] = core.Service{Grant: &core.Grant{BootID: "here", Phase: core.PhaseRunning}}
		}
		exec := func(name core.ServiceName) container.Exec {
			return func(context.Context, []string) (int, string, error) {
				checks[name].Add(1)
				if name == "b" || name == "c" {
					return driver.ExitFailed, "one_tm ends", nil
				}
				return 0, "", nil
			}
		}
		var drivers DriverWatch
		drivers.Run(accesstest.Within(t, driversEvery-time.Second), "here", func() (core.State, <-chan struct{}) { return state, nil }, exec)
		if checks["a"].Load() != 1 || checks["b"].Load() != int64(driversEvery/failedDriversEvery) || len(drivers.Failed()) != 2 {
			t.Errorf("%d checks of a, %d of b; failed %v", checks["a"].Load(), checks["b"].Load(), drivers.Failed())
		}
	})
}

// TestDriversOfANewGrant: they are checked at once. A check that fails is not recorded as the end of a fault.
func TestDriversOfANewGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &watched{grant: core.Grant{BootID: "here", Phase: core.PhaseRunning}, changed: make(chan struct{}), output: "a"}
		var recorded []int
		drivers := DriverWatch{record: func(_ context.Context, _ core.ServiceName, failed []string) { recorded = append(recorded, len(failed)) }}
		go drivers.Run(t.Context(), "here", w.watch, w.exec)
		synctest.Wait()
		w.mu.Lock()
		w.grant.Epoch++
		w.err = accesstest.ErrBroken
		close(w.changed)
		w.changed = make(chan struct{})
		w.mu.Unlock()
		synctest.Wait()
		if w.looks != 2 || !slices.Equal(recorded, []int{1}) {
			t.Errorf("%d checks; recorded %v", w.looks, recorded)
		}
	})
}

// TestFaultsAreUnknown: an upgrade would take "no faults" for a success.
func TestFaultsAreUnknown(t *testing.T) {
	for name, change := range map[string]func(*Server, *accesstest.Cluster){
		"the service is stopped": func(_ *Server, c *accesstest.Cluster) { c.StopService() },
		"the command fails": func(s *Server, _ *accesstest.Cluster) {
			accesstest.RespondWith(s.Daemon, driver.ExitFailed, "", accesstest.ErrBroken)
		},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, _ := newCloud(t, "")
			change(s, cluster)
			if failed, known := s.FaultsOf(t.Context(), accesstest.Root, "one"); known {
				t.Errorf("%q", failed)
			}
		})
	}
}

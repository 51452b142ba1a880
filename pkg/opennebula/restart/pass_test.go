package restart

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// onePass makes a pass that must succeed.
func (w *world) onePass(r *Restarter) pace {
	w.t.Helper()
	next, err := r.pass(w.t.Context())
	if err != nil {
		w.t.Errorf("the pass has failed: %v", err)
	}
	return next
}

// A command that follows a step which has failed could start a VM on a dead host, or one that nobody tracks.
func TestPassStopsAtTheFirstStepThatFails(t *testing.T) {
	for broken, want := range map[string]string{
		"LeaderView": "",
		"Offers":     "",
		"MarkLost":   "",
		"disable":    "failed: disable n1",
		"Details":    "disable n1",
		"Propose":    "disable n1",
		"migrate":    "disable n1; block client of vm0; failed: migrate vm0 to n2",
	} {
		t.Run(broken, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("UNKNOWN", n1)
				w.cutPower(n1)
				w.broken[broken] = true
				if next, err := w.idleRestarter().pass(w.t.Context()); !errors.Is(err, errBroken) || next == paceNone {
					t.Errorf("pace %d, %v", next, err)
				}
				w.wantSent(want)
			})
		})
	}
}

// interrupting is a world in which something happens at the first of a pass's commands.
type interrupting struct {
	*world
	then func()
}

func (i interrupting) SetHost(ctx context.Context, host int, status oned.HostStatus) error {
	defer i.change(0, i.then)
	return i.world.SetHost(ctx, host, status)
}

func (i interrupting) Migrate(ctx context.Context, vm, host int) error {
	defer i.change(0, i.then)
	return i.world.Migrate(ctx, vm, host)
}

func TestPassSendsNothingMoreOnceAMachineHasChanged(t *testing.T) {
	for name, c := range map[string]struct {
		n1     oned.HostState
		vms    []string
		change func(*world)
		want   string
	}{
		"the lost node boots":    {oned.HostMonitored, []string{"RUNNING"}, func(w *world) { w.boot(n1) }, "disable n1"},
		"another node boots":     {oned.HostMonitored, []string{"RUNNING"}, func(w *world) { w.boot(n3) }, "disable n1"},
		"another node is silent": {oned.HostMonitored, []string{"RUNNING"}, func(w *world) { w.silence(n3, "on") }, "disable n1"},
		"between two of its VMs": {
			oned.HostDisabled,
			[]string{"UNKNOWN", "UNKNOWN", "BOOT"},
			func(w *world) { w.boot(n1) },
			"block client of vm0, client of vm1, client of vm2; migrate vm0 to n2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				for i, state := range c.vms {
					w.addVM(state, n1).Needs.Priority = -i // VMs of one priority get their commands at the same time
				}
				w.hosts[n1].State = c.n1
				w.cutPower(n1)
				r := w.idleRestarter()
				r.Cloud = interrupting{w, func() { c.change(w) }}
				if next := w.onePass(r); next == paceNone || w.hosts[n1].loginChecks > 0 {
					t.Errorf("pace %d, after closing the connections %d times", next, w.hosts[n1].loginChecks)
				}
				w.wantSent(c.want)
			})
		})
	}
}

func TestRestarterBelongsToOneRunOfTheFrontEnd(t *testing.T) {
	for name, change := range map[string]func(*core.State, *core.Grant){
		"it runs on another node": func(_ *core.State, g *core.Grant) { g.Node = "n3" },
		"it was granted again":    func(_ *core.State, g *core.Grant) { g.Epoch++ },
		"it was restarted":        func(_ *core.State, g *core.Grant) { g.Run++ },
		"it is starting":          func(_ *core.State, g *core.Grant) { g.Phase = core.PhaseStarting },
		"it is stopped":           func(s *core.State, _ *core.Grant) { s.Services["one"] = core.Service{Name: "one"} },
		"the host hook takes over": func(s *core.State, _ *core.Grant) {
			s.Spec.Services = []core.ServiceSpec{{Name: "one", Guests: core.GuestsSpec{ByHook: true}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.addVM("RUNNING", n1)
				returned := make(chan struct{})
				go func() {
					defer close(returned)
					w.restarter().Run(w.t.Context())
				}()
				w.pass(time.Second)
				w.change(time.Second, func() {
					grant := *w.state.Services["one"].Grant
					w.state.Services["one"] = core.Service{Name: "one", Grant: &grant}
					change(&w.state, &grant)
					w.cutPower(n1)
				})
				w.wantSent("")
				select {
				case <-returned:
				default:
					t.Error("the Restarter still runs")
				}
			})
		})
	}
}

func TestPassesSlowDownWhenNothingChanges(t *testing.T) {
	nothing := func(*world) {}
	unknown := func(w *world) { w.hosts[n1].live = core.LiveUnknown }
	starting := func(w *world) {
		w.addVM("RUNNING", n1)
		w.cutPower(n1)
	}
	booting := func(w *world) {
		w.addVM("UNKNOWN", n1)
		w.cutPower(n1)
	}
	failing := func(w *world) {
		starting(w)
		w.broken["lose"] = true
	}
	relocking := func(w *world) {
		put, _ := opennebula.UnlockedVMs.Put(&w.state, "one", map[int]opennebula.RemovedLock{0: {At: w.Now()}})
		w.state.Tables[put.Table] = map[string]core.Row{put.Key: {Value: put.Value}}
	}
	for name, c := range map[string]struct {
		prepare     func(*world)
		quiet, want time.Duration // want is 0 if no pass is due
	}{
		"nothing is lost":                    {nothing, 0, 0},
		"a VM is about to start":             {starting, 0, quickPause},
		"a VM is being started":              {booting, 0, busyPause},
		"that has lasted for minutes":        {starting, watchFor + 1, watchPause},
		"a node is not heard yet":            {unknown, 0, watchPause},
		"it has not been heard for minutes":  {unknown, watchFor + 1, restingPause},
		"a command fails":                    {failing, 0, watchPause},
		"a VM has to be locked again, later": {relocking, 0, watchPause},
	} {
		inWorld(t, func(w *world) {
			c.prepare(w)
			var pause time.Duration
			if due := w.idleRestarter().timedPass(w.t.Context(), time.Now().Add(-c.quiet)); !due.IsZero() {
				pause = time.Until(due)
			}
			if pause != c.want {
				t.Errorf("%s: the next pass is in %s, want %s", name, pause, c.want)
			}
		})
	}
}

func TestBusyPassesKeepTheirPause(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("BOOT", n1)
		w.loseN1(2 * time.Second)
		if want := int(2*time.Second/busyPause + 2*time.Second/plansEvery); w.passes < want-2 || w.passes > want+4 {
			t.Errorf("%d passes, want about %d", w.passes, want)
		}
	})
}

func TestLastingFailureIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	r := New(Parts{Log: slog.New(slog.NewTextHandler(&log, nil))})
	stopped, cancel := context.WithCancel(t.Context())
	cancel()
	for i, step := range []struct {
		ctx   context.Context
		err   error
		lines int
	}{
		{t.Context(), errBroken, 1},
		{t.Context(), errBroken, 1},
		{t.Context(), errors.New("another cause"), 2},
		{t.Context(), nil, 2},
		{t.Context(), errBroken, 3},
		{stopped, context.Canceled, 3},
	} {
		r.logFailure(step.ctx, step.err)
		if got := strings.Count(log.String(), "\n"); got != step.lines {
			t.Fatalf("%d lines after step %d, want %d", got, i, step.lines)
		}
	}
}

// Only the heartbeats show such a boot, so no change of State announces it.
func TestRebootOfAStandaloneHostIsNoticed(t *testing.T) {
	inWorld(t, func(w *world) {
		h1 := w.addHost("h1")
		w.addVM("RUNNING", h1)
		w.start()
		w.pass(time.Second)
		w.change(5*time.Second, func() {
			w.hosts[h1].guardBoot = "second"
			w.endVMs(h1)
		})
		if w.vms[0].state() != "RUNNING" || len(w.vms[0].runsOn) != 1 || w.rowOf("h1").Open || w.hosts[h1].queries > 0 {
			t.Errorf("the VM runs on %v, and the loss is %+v", w.vms[0].runsOn, w.rowOf("h1"))
		}
	})
}

func TestOpenNebulaIsReadOnceWhileNothingIsLost(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		r := w.idleRestarter()
		w.onePass(r)
		w.onePass(r)
		if w.passes != 1 || w.hosts[n1].queries > 0 {
			t.Errorf("%d readings of OpenNebula, %d queries of a hypervisor", w.passes, w.hosts[n1].queries)
		}
	})
}

// sluggish is an OpenNebula that accepts a migration, and has not begun it yet.
type sluggish struct{ *world }

func (f sluggish) Migrate(ctx context.Context, vm, _ int) error {
	return f.send(ctx, nil, "migrate "+f.vms[vm].name, func() {})
}

func TestCommandIsRepeatedOnlyAfterAPause(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("UNKNOWN", n1)
		w.cutPower(n1)
		r := w.idleRestarter()
		r.Cloud = sluggish{w}
		w.onePass(r)
		w.onePass(r)
		w.wantSent("disable n1; block client of vm0; migrate vm0")
		time.Sleep(decide.RepeatAfter)
		w.onePass(r)
		w.wantSent("migrate vm0")
	})
}

func TestStartOfAStoppedServiceIsNow(t *testing.T) {
	if got := StartOrdered(core.State{Now: 7}, "one"); got != 7 {
		t.Errorf("%d", got)
	}
}

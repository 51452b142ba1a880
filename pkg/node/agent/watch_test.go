package agent

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

func TestInitEnds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		b.progress = []helper.Progress{{Step: helper.StepLease}, {Step: helper.StepStarted}}
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		synctest.Wait()
		b.mu.Lock()
		b.ends()
		b.mu.Unlock()
		time.Sleep(time.Millisecond) // before the next probe: the kernel reports it
		wantSaid(t, b.events(), "run failed 5/1: the container exited")
		time.Sleep(time.Minute)
		b.commit(core.Restart{Service: one, Epoch: 5, Run: 1})
		time.Sleep(time.Second)
		cancel()
		<-ended
		wantSaid(t, b.events(), "run failed 5/1: the container exited", "stop container 5/1", "start 5/2", "announce", "started 5/2", "announced")
		if p := b.plans[0]; !p.Restart || p.Attempt != 2 {
			t.Errorf("plan %+v", p)
		}
	})
}

// TestRestartFails: the volume stays, and nothing is retried without the leader's order.
func TestRestartFails(t *testing.T) {
	for name, script := range map[string][]helper.Progress{
		"before its record": {{Step: helper.StepFailed, Failure: &fault.Failure{Message: "no lease"}}},
		"after its record":  {{Step: helper.StepLease}, {Step: helper.StepFailed, Failure: &fault.Failure{Message: "no lease"}}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, in(core.PhaseStarting, 5, 2))
				b.runs(5, 1)
				b.progress = script
				events := b.run(time.Minute)
				absent(t, events, "stop 5")
				absent(t, events, "vacated")
				if n := len(b.plans); n != 1 || events[len(events)-1] != "run failed 5/2: no lease" {
					t.Errorf("%d starts, events %q", n, events)
				}
				if !b.here.Facts.Mounted {
					t.Error("the volume went")
				}
			})
		})
	}
}

func TestProbesFail(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		b.health = errAway
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		busy := time.NewTicker(probing / 3) // frequent changes of State must not prevent probes
		defer busy.Stop()
		for range 7 {
			<-busy.C
			b.commit(core.BlockService{Service: one})
		}
		absent(t, b.events(), "run failed")
		for range 4 {
			<-busy.C
			b.commit(core.BlockService{Service: one})
		}
		cancel()
		<-ended
		wantSaid(t, b.events(), "run failed 5/1: 3 probes failed in a row: away")
		if !b.here.Facts.InitAlive {
			t.Error("the container was ended before the leader events so")
		}
	})
}

// TestNoRestartInMaintenance: an operator may upgrade the front-end, which does not answer
// meanwhile.
func TestNoRestartInMaintenance(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		b.health = errAway
		b.commit(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Hour, By: "test"})
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(10 * probing)
		b.mu.Lock()
		b.health = nil
		b.mu.Unlock()
		b.commit(core.AddRequest{RequestKind: core.RequestMaintenanceOff, By: "test"})
		time.Sleep(10 * probing)
		cancel()
		<-ended
		absent(t, b.events(), "run failed")
	})
}

// TestNoRestartWhileSuspended: an operator's command runs in the container. Failures count again when
// it has ended.
func TestNoRestartWhileSuspended(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		b.health = errAway
		a, suspended := b.agent(), true
		a.cfg.Suspended = func(core.ServiceName) bool { b.mu.Lock(); defer b.mu.Unlock(); return suspended }
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.work(ctx, a)
		time.Sleep(10*probing + probing/2)
		absent(t, b.events(), "run failed")
		if why, _ := a.ProbeFailure(one); why != "" {
			t.Errorf("Pacemaker's monitor fails: %s", why)
		}
		b.mu.Lock()
		suspended = false
		b.mu.Unlock()
		time.Sleep(2 * probing)
		absent(t, b.events(), "run failed")
		time.Sleep(2 * probing)
		cancel()
		<-ended
		wantSaid(t, b.events(), "run failed 5/1: 3 probes failed in a row: away")
	})
}

// TestNewPassword: a running service is probed with the newest password of the cluster document at
// once. The old password would make it fail.
func TestNewPassword(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(2 * probing)
		b.mu.Lock()
		b.password = "new"
		b.mu.Unlock()
		b.commit(core.Configure{Document: core.Document{Text: "new"}, Spec: b.respecified("new")})
		time.Sleep(10 * probing)
		cancel()
		<-ended
		absent(t, b.events(), "run failed")
	})
}

// respecified returns the cluster's document with another password for the service.
func (b *testNode) respecified(password string) core.Spec {
	b.mu.Lock()
	defer b.mu.Unlock()
	spec := b.state.Spec
	spec.Services = slices.Clone(spec.Services)
	spec.Services[0].Probes = slices.Clone(spec.Services[0].Probes)
	spec.Services[0].Probes[0].Password = password
	return spec
}

// TestVolumeFails: probes may pass although the volume was cut off. Another run on it would fail
// too, so the grant is returned. With Pacemaker, its own monitor decides.
func TestVolumeFails(t *testing.T) {
	for manager, want := range map[core.Manager][]string{
		core.ManagerKeepone:   {"stop 5/1", "vacated 5: can't be read"},
		core.ManagerPacemaker: nil,
	} {
		bubble(t, func(t *testing.T) {
			b := newTestNode(t, in(core.PhaseRunning, 5, 1))
			b.state.Spec.Manager = manager
			b.runs(5, 1)
			b.volumeFailure = "can't be read"
			ctx, cancel := context.WithCancel(t.Context())
			ended := b.start(ctx)
			time.Sleep(volumeEvery + lookTwice + time.Second)
			cancel()
			<-ended
			if want == nil {
				absent(t, b.events(), "stop 5/1")
				return
			}
			wantSaid(t, b.events(), want...)
		})
	}
}

// TestNoRestartOnFailingVolume: a service whose volume failed is not restarted on the same volume.
func TestNoRestartOnFailingVolume(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseStarting, 5, 2))
		b.runs(5, 1)
		b.ends()
		b.volumeFailure = "can't be read"
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(lookTwice + time.Second)
		cancel()
		<-ended
		wantSaid(t, b.events(), "stop container 5/1", "stop 5/1", "vacated 5: can't be read")
	})
}

// TestStopDoesNotWaitForLink: an announcement that hangs in the kernel does not prevent a stop
// (I7).
func TestStopDoesNotWaitForLink(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.announceBlocked = make(chan struct{})
		defer close(b.announceBlocked)
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(5 * time.Second)
		b.commit(core.Release{Service: one, Epoch: 5})
		time.Sleep(joinTimeout + time.Second)
		if events := b.events(); !slices.Contains(events, "stop 5/1") {
			t.Errorf("not stopped: %q", events)
		}
		cancel()
		<-ended
	})
}

// TestContainedAtLeaseEnd: the guard contained the service. The agent takes down the volume and
// returns the grant. It counts as a failure with Pacemaker too.
func TestContainedAtLeaseEnd(t *testing.T) {
	manager := func(b *testNode) { b.state.Spec.Manager = core.ManagerPacemaker }
	for name, c := range map[string]struct {
		grant core.Grant
		with  func(*testNode)
		want  []string
	}{
		"by keepone": {in(core.PhaseRunning, 5, 1), func(*testNode) {}, []string{"stop 5/1", "vacated 5: " + leaseEnded}},
		"for an operator's failover": {in(core.PhaseRunning, 5, 1), func(b *testNode) {
			svc := b.state.Services[one]
			svc.Epoch, svc.Move = 5, &core.Move{Epoch: 5, FenceHolder: true}
			b.state.Services[one] = svc
		}, []string{"stop 5/1", "vacated 5: "}},
		"by a cluster manager": {in(core.PhaseRunning, 5, 1), manager, []string{"stop 5/1", "vacated 5: " + leaseEnded}},
		"by a cluster manager, which was first": {in(core.PhaseRunning, 5, 1), func(b *testNode) {
			manager(b)
			b.here.Record.Marks.Vacated, b.here.Facts = true, release.Facts{}
		}, []string{"vacated 5: " + leaseEnded}},
		"staged": {staged(core.PhaseRunning, core.StageRunning, 1), func(b *testNode) {
			manager(b)
			b.here.Record.Storage.ExternalMount = true
		}, []string{"run failed 5/1: " + leaseEnded, "promoted 5/1"}},
		"staged, an earlier run": {staged(core.PhaseStarting, core.StageRunning, 2), func(b *testNode) {
			manager(b)
			b.here.Record.Storage.ExternalMount = true
		}, []string{"promoted 5/2"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, c.grant)
				b.runs(5, 1)
				b.here.Stopped, b.here.StoppedByGuard = true, true
				b.here.Record.Marks = release.Marks{Contained: true, Reason: "stopped"}
				b.here.Facts.InitAlive = false
				c.with(b)
				wantSaid(t, b.run(time.Second), c.want...)
			})
		})
	}
}

// TestStoppedByAnotherProgram: during an operator's stop on this node the front-end stops answering
// long before its init ends. The agent reports no failed run and does not interfere. Nothing starts
// before the grant has ended, not even a restart that the leader ordered a moment earlier (I7).
func TestStoppedByAnotherProgram(t *testing.T) {
	for name, tt := range map[string]struct {
		restart bool          // ordered when the stop begins
		ends    time.Duration // when the init ends; 0: the other program hangs
		want    []string
	}{
		"in good time":          {ends: 7 * probing, want: []string{"stop 5/1", "vacated 5: stopped: by an operator"}},
		"the program hangs":     {want: []string{"stop 5/1", "vacated 5: stopped: by an operator"}},
		"a restart was ordered": {restart: true, ends: 7 * probing, want: []string{"stop 5/1", "vacated 5: stopped: by an operator"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, in(core.PhaseRunning, 5, 1))
				b.state.Spec.Services[0].StopLimit = 10 * probing
				b.runs(5, 1)
				ctx, cancel := context.WithCancel(t.Context())
				ended := b.start(ctx)
				time.Sleep(2 * probing)
				b.change(func(h *LocalService) {
					h.Stopped, h.Record.Marks = true, release.Marks{ShutdownRequested: true, Reason: "by an operator"}
					b.health = errAway
				})
				if tt.restart {
					b.commit(core.Restart{Service: one, Epoch: 5, Run: 1})
				}
				time.Sleep(6 * probing)
				if events := b.events(); !tt.restart && len(events) > 0 {
					t.Errorf("while it shuts down: %q", events)
				}
				if tt.ends > 0 {
					b.change(func(*LocalService) { b.ends() })
				}
				time.Sleep(10 * probing)
				cancel()
				<-ended
				wantSaid(t, b.events(), tt.want...)
			})
		})
	}
}

package agent

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// staged is a grant with separate resources for volume and container.
func staged(phase core.Phase, stage core.Stage, run int) core.Grant {
	g := in(phase, 5, run)
	g.Stage, g.Staged, g.Clients = stage, true, []string{client}
	return g
}

// keeps makes the volume of the grant mapped here. With up, its container runs too.
func (b *testNode) keeps(attempt int, up bool) {
	b.runs(5, attempt)
	b.here.Record.Storage.ExternalMount = true
	b.here.Facts.InitAlive = up
}

// live runs the agent while f acts, then stops it and returns the events.
func (b *testNode) live(f func()) []string {
	b.t.Helper()
	ctx, cancel := context.WithCancel(b.t.Context())
	ended := b.start(ctx)
	synctest.Wait()
	f()
	time.Sleep(5 * time.Second)
	cancel()
	<-ended
	return b.events()
}

func (b *testNode) change(f func(h *LocalService)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f(&b.here)
}

// raising has the steps of a helper that starts a container on a mounted volume.
var raising = []helper.Progress{{Step: helper.StepLease}, {Step: helper.StepStarted}}

// TestNotClaimed: a grant without a claim is returned at once. That is no failure.
func TestNotClaimed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, starts(5))
		b.claimed = false
		wantSaid(t, b.run(time.Second), "vacated 5: ")
		if n := len(b.state.Services[one].Failures); n != 0 {
			t.Errorf("%d failures", n)
		}
	})
}

// The leader repeats its order while it has not received the report that withdraws the claim.
func TestStartsAreDeclinedAtALimitedRate(t *testing.T) {
	for name, grant := range map[string]core.Grant{"grant": starts(5), "container": staged(core.PhaseStarting, core.StageRunning, 2)} {
		bubble(t, func(t *testing.T) {
			b := newManagedTestNode(t, grant)
			b.claimed = false
			if grant.Staged {
				b.keeps(1, false)
			}
			declined := 0
			b.propose = func(core.Command) (core.Outcome, error) { // the order stays in State
				declined++
				return core.Refused, core.ErrStale
			}
			b.run(1900 * time.Millisecond)
			if declined != 4 {
				t.Errorf("%s: declined %d starts, want 4", name, declined)
			}
		})
	}
}

// TestClaimWithdrawn: when the claim ends, at any moment of a start, the start is taken down. That
// is no failure.
func TestClaimWithdrawn(t *testing.T) {
	for after := time.Duration(0); after < 300*time.Millisecond; after += 7 * time.Millisecond {
		bubble(t, func(t *testing.T) {
			b := newManagedTestNode(t, starts(5))
			b.health = errAway
			events := b.live(func() {
				time.Sleep(after)
				b.claim(false)
			})
			if last := events[len(events)-1]; last != "vacated 5: " {
				t.Errorf("after %s: events %q", after, events)
			}
			absent(t, events, "started")
			absent(t, events, "run failed")
			if b.here.Facts != (release.Facts{}) {
				t.Errorf("after %s: left %+v", after, b.here.Facts)
			}
		})
	}
}

// TestClaimWithdrawnOnceUp: once the service has answered, the end of its claim changes nothing.
func TestClaimWithdrawnOnceUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, starts(5))
		events := b.live(func() {
			time.Sleep(time.Second)
			b.claim(false)
			time.Sleep(30 * time.Second)
		})
		wantSaid(t, events, "start 5/1", "client "+client, "go", "mount", "announce", "started 5/1", "announced")
	})
}

func TestPromotion(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, core.Grant{Node: self, BootID: bootID, Epoch: 5, Phase: core.PhaseStarting, Run: 1, Stage: core.StagePromoted, Staged: true})
		events := b.live(func() {
			time.Sleep(time.Second)
			b.claim(false) // the claim is met
			time.Sleep(time.Hour)
		})
		wantSaid(t, events, "start 5/1", "client "+client, "go", "promoted 5/1") // not mounted, announced or probed
		if p := b.plans[0]; p.Stage != core.StagePromoted || !b.here.Facts.MapperAlive {
			t.Errorf("plan %+v, here %+v", p, b.here)
		}
	})
}

func TestPromotionFails(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, core.Grant{Node: self, BootID: bootID, Epoch: 5, Phase: core.PhaseStarting, Run: 1, Stage: core.StagePromoted, Staged: true})
		b.progress = []helper.Progress{{Step: helper.StepLease}, {Step: helper.StepFailed, Failure: &fault.Failure{Message: "image has size 0"}}}
		wantSaid(t, b.run(time.Second), "start 5/1", "stop 5/1", "vacated 5: image has size 0")
	})
}

func TestStartContainer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, staged(core.PhasePromoted, core.StagePromoted, 1))
		b.keeps(1, false)
		b.progress = raising
		events := b.live(func() {
			b.commit(core.StartContainer{Service: one, Epoch: 5, Run: 1})
			time.Sleep(time.Second)
			b.claim(false) // the claim is met
		})
		wantSaid(t, events, "stop container 5/1", "start 5/2", "announce", "started 5/2", "announced")
		if p := b.plans[0]; !p.Restart || p.Attempt != 2 || p.Stage != core.StageRunning {
			t.Errorf("plan %+v", p)
		}
	})
}

// TestStartContainerFails: one failure is reported with its reason, the volume stays, and nothing
// is retried without an order.
func TestStartContainerFails(t *testing.T) {
	for name, script := range map[string][]helper.Progress{
		"not mounted":      {{Step: helper.StepFailed, Failure: &fault.Failure{Code: fault.CodeBusy, Message: "not mounted"}}},
		"after its record": {{Step: helper.StepLease}, {Step: helper.StepFailed, Failure: &fault.Failure{Message: "not mounted"}}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newManagedTestNode(t, staged(core.PhaseStarting, core.StageRunning, 2))
				b.keeps(1, false)
				b.progress = script
				events := b.run(time.Minute)
				failed := slices.DeleteFunc(slices.Clone(events), func(s string) bool { return !strings.HasPrefix(s, "run failed") })
				wantSaid(t, failed, "run failed 5/2: not mounted")
				absent(t, events, "stop 5")
				absent(t, events, "vacated")
				if len(b.plans) != 1 || !b.here.Facts.MapperAlive {
					t.Errorf("%d starts, here %+v", len(b.plans), b.here.Facts)
				}
			})
		})
	}
}

// TestStartContainerNotClaimed: the claim ended before the container started. The volume stays, and
// that is no failure.
func TestStartContainerNotClaimed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, staged(core.PhaseStarting, core.StageRunning, 2))
		b.claimed = false
		b.keeps(1, false)
		wantSaid(t, b.run(time.Minute), "promoted 5/2")
		if g := b.grant(); g.Phase != core.PhasePromoted || len(b.state.Services[one].Failures) != 0 {
			t.Errorf("%+v", g)
		}
	})
}

// TestStartContainerWithdrawn: when the claim ends, at any moment, the container is stopped and the
// volume stays.
func TestStartContainerWithdrawn(t *testing.T) {
	for after := time.Duration(0); after < 200*time.Millisecond; after += 3 * time.Millisecond {
		bubble(t, func(t *testing.T) {
			b := newManagedTestNode(t, staged(core.PhaseStarting, core.StageRunning, 2))
			b.keeps(1, false)
			b.progress, b.health = raising, errAway
			events := b.live(func() {
				time.Sleep(after)
				b.claim(false)
			})
			if b.here.Facts.InitAlive || !b.here.Facts.MapperAlive || b.grant().Phase != core.PhasePromoted {
				t.Errorf("after %s: here %+v, grant %+v, events %q", after, b.here.Facts, b.grant(), events)
			}
			absent(t, events, "stop 5")
			absent(t, events, "started")
			absent(t, events, "run failed")
		})
	}
}

// TestStartContainerNeedsLease: the container is not started without a live lease, although the
// volume is mapped (I4).
func TestStartContainerNeedsLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, staged(core.PhaseStarting, core.StageRunning, 2))
		b.keeps(1, false)
		b.leased = false
		events := b.run(starting + time.Second)
		absent(t, events, "start 5")
		absent(t, events, "stop 5/1")
		if !slices.Contains(events, "run failed 5/2: no lease from the leader within 20 s: heartbeats or their acknowledgements (UDP) are lost; run `keepone doctor`") {
			t.Errorf("events %q", events)
		}
	})
}

// TestContainerStopped: Pacemaker stopped the container. The grant is promoted again, and the
// volume stays.
func TestContainerStopped(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, staged(core.PhaseRunning, core.StageRunning, 2))
		b.keeps(2, true)
		b.claimed = false
		events := b.live(func() {
			b.change(func(h *LocalService) { h.Stopped, h.Record.Marks.ShutdownRequested = true, true })
			time.Sleep(3 * time.Second)
			wantSaid(t, b.events()) // it is shutting down
			b.change(func(h *LocalService) { h.Record.Marks.Contained = true; b.ends() })
		})
		wantSaid(t, events, "promoted 5/2")
	})
}

// TestContainerDies: one failure is reported, once.
func TestContainerDies(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, staged(core.PhaseRunning, core.StageRunning, 2))
		b.keeps(2, true)
		b.claimed = false
		events := b.live(func() {
			b.change(func(*LocalService) { b.ends() })
			time.Sleep(time.Hour)
			wantSaid(t, b.events(), "run failed 5/2: the container exited")
			b.change(func(h *LocalService) { h.Stopped, h.Record.Marks.Contained = true, true }) // the stop that follows
		})
		wantSaid(t, events, "run failed 5/2: the container exited", "promoted 5/2")
	})
}

// TestStoppedByManager: a stop by Pacemaker's agents returns the grant and is no failure of the
// node.
func TestStoppedByManager(t *testing.T) {
	gone := release.Marks{ShutdownRequested: true, Contained: true, Vacated: true, Reason: "stopped"}
	for name, g := range map[string]core.Grant{
		"running":                        in(core.PhaseRunning, 5, 1),
		"starting":                       starts(5),
		"promoted":                       staged(core.PhasePromoted, core.StagePromoted, 1),
		"raised":                         staged(core.PhaseRunning, core.StageRunning, 1),
		"a container start was canceled": staged(core.PhasePromoted, core.StagePromoted, 2), // nothing of run 2 was ever here
		"a raise is given":               staged(core.PhaseStarting, core.StageRunning, 2),
		"a raise failed at once":         staged(core.PhaseFailed, core.StageRunning, 2),
	} {
		for _, claimed := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					b := newManagedTestNode(t, g)
					b.claimed = claimed // a start right after the stop waits for another grant
					b.keeps(1, false)
					b.here.Record.Marks, b.here.Facts, b.here.Stopped = gone, release.Facts{}, true
					wantSaid(t, b.run(5*time.Second), "vacated 5: ")
				})
			})
		}
	}
}

// TestStopUnderWay: the agent sees a half-finished stop by Pacemaker and completes it. That is no
// failure.
func TestStopUnderWay(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, in(core.PhaseRunning, 5, 1))
		b.claimed = false
		b.runs(5, 1)
		b.here.Stopped, b.here.Record.Marks = true, release.Marks{ShutdownRequested: true, Reason: "stopped"}
		wantSaid(t, b.run(5*time.Second), "stop 5/1", "vacated 5: ")
	})
}

// TestGuardContainsPromoted: the lease ends while only the volume is here. The volume stays, and a
// container can start on it when the lease is live again.
func TestGuardContainsPromoted(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newManagedTestNode(t, staged(core.PhasePromoted, core.StagePromoted, 1))
		b.keeps(1, false)
		b.here.Stopped, b.here.Record.Marks = true, release.Marks{Contained: true, Reason: "lease ended"}
		b.progress = raising
		events := b.live(func() {
			time.Sleep(time.Minute)
			wantSaid(t, b.events())
			b.commit(core.StartContainer{Service: one, Epoch: 5, Run: 1})
		})
		wantSaid(t, events, "stop container 5/1", "start 5/2", "announce", "started 5/2", "announced")
	})
}

// TestStagedVolumeIsReleased: after a grant is released or lost, nothing of it is left (I3).
func TestStagedVolumeIsReleased(t *testing.T) {
	for name, c := range map[string]struct {
		grant   core.Grant
		stopped release.Result
		want    []string
	}{
		"released":         {staged(core.PhaseReleasing, core.StagePromoted, 1), release.Result{}, []string{"stop 5/1", "vacated 5: "}},
		"can't be vacated": {staged(core.PhaseReleasing, core.StagePromoted, 1), release.Result{Contained: true, Reasons: []string{"unmap: busy"}}, []string{"stop 5/1", "contained 5: unmap: busy"}},
		"lost":             {core.Grant{Node: "b", BootID: "boot/b1", Epoch: 6, Phase: core.PhaseStarting, Run: 1}, release.Result{}, []string{"stop 5/1"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newManagedTestNode(t, c.grant)
				b.keeps(1, false)
				b.stopResult = c.stopped
				wantSaid(t, b.run(1500 * time.Millisecond)[:len(c.want)], c.want...)
			})
		})
	}
}

// TestStagedAdopt: a restarted daemon continues in each state.
func TestStagedAdopt(t *testing.T) {
	for name, c := range map[string]struct {
		grant   core.Grant
		attempt int
		up      bool
		change  func(*LocalService)
		want    []string
	}{
		"mapped, unreported":            {staged(core.PhaseStarting, core.StagePromoted, 1), 1, false, nil, []string{"promoted 5/1"}},
		"promoted":                      {staged(core.PhasePromoted, core.StagePromoted, 1), 1, false, nil, nil},
		"container started, unreported": {staged(core.PhaseStarting, core.StageRunning, 2), 2, true, nil, []string{"started 5/2"}},
		"raised":                        {staged(core.PhaseRunning, core.StageRunning, 2), 2, true, nil, nil},
		"ended, unreported":             {staged(core.PhaseRunning, core.StageRunning, 2), 2, false, nil, []string{"run failed 5/2: the container exited"}},
		"ended":                         {staged(core.PhaseFailed, core.StageRunning, 2), 2, false, nil, nil},
		"stopped, unreported":           {staged(core.PhaseRunning, core.StageRunning, 2), 2, false, func(h *LocalService) { h.Stopped, h.Record.Marks.Contained = true, true }, []string{"promoted 5/2"}},
		"cut short before kept":         {staged(core.PhaseStarting, core.StagePromoted, 1), 1, false, func(h *LocalService) { h.Record.Storage.ExternalMount = false }, []string{"stop 5/1", "vacated 5: its start was interrupted, or its storage became unavailable"}},
		"the mapper died":               {staged(core.PhasePromoted, core.StagePromoted, 1), 1, false, func(h *LocalService) { h.Facts.MapperAlive = false }, []string{"stop 5/1", "vacated 5: its start was interrupted, or its storage became unavailable"}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newManagedTestNode(t, c.grant)
				b.claimed = false
				b.keeps(c.attempt, c.up)
				if c.change != nil {
					c.change(&b.here)
				}
				wantSaid(t, b.run(time.Minute), c.want...)
			})
		})
	}
}

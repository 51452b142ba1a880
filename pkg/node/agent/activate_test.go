package agent

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
)

func TestActivation(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		// I6: the client is committed before Go, and the volume is mounted after Go.
		wantSaid(t, b.run(10*time.Second), "start 5/1", "client "+client, "go", "mount", "announce", "started 5/1", "announced")
		if g := b.grant(); g.Phase != core.PhaseRunning || !slices.Contains(g.Clients, client) {
			t.Errorf("grant %+v", g)
		}
		p := b.plans[0]
		if p.Restart || p.BootID != bootID || p.Cgroup != "/sys/fs/cgroup/keepone/one/run" || p.Limit != starting {
			t.Errorf("plan %+v", p)
		}
	})
}

// TestContestedAddress: an old holder's kernel that still answers does not prevent a takeover. The
// new holder must announce its addresses more often.
func TestContestedAddress(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.addressOwner.OldHolder = true
		wantSaid(t, b.run(10 * time.Second)[4:6], "announce contested", "started 5/1")
	})
}

func TestPlanCutsOffLostClients(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		svc := b.state.Services[one]
		svc.LostClients = []core.Client{{Node: "b", BootID: "boot/b1", Epoch: 4, Addresses: []string{"10.0.0.2:0/1"}}}
		b.state.Services[one] = svc
		b.run(time.Second)
		if got := b.plans[0].Takeover; got.Epoch != 5 || !slices.Equal(got.Addresses, []string{"10.0.0.2:0/1"}) {
			t.Errorf("takeover %+v", got)
		}
	})
}

// TestMountNotApproved: the volume is not mounted unless the client was committed (I6).
func TestMountNotApproved(t *testing.T) {
	for _, tt := range []struct {
		name    string
		outcome core.Outcome
		bearer  string
		words   string
	}{
		{"refused", core.Refused, "", "commit storage client"},
		{"always unknown", core.Unknown, "", "no quorum responded in time"},
		{"address in use", core.Done, "address 10.0.0.9 is in use", "address 10.0.0.9 is in use"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, starts(5))
				b.addressOwner.Other = tt.bearer
				b.propose = func(c core.Command) (core.Outcome, error) {
					if _, ok := c.(core.CommitClient); ok {
						return tt.outcome, errAway
					}
					return core.Done, nil
				}
				events := b.run(starting + 5*time.Second)
				absent(t, events, "go")
				absent(t, events, "mount")
				last := events[len(events)-1]
				if !slices.Contains(events, "stop 5/1") || !strings.HasPrefix(last, "vacated 5: ") || !strings.Contains(last, tt.words) {
					t.Errorf("events %q", events)
				}
			})
		})
	}
}

// TestUnknownCommit: after an unknown outcome the commit is tried again, at intervals, until State
// has the client.
func TestUnknownCommit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		asked := 0
		b.propose = func(c core.Command) (core.Outcome, error) {
			if _, ok := c.(core.CommitClient); !ok {
				return core.Done, nil
			}
			if asked++; asked == 10 {
				return core.Unknown, b.apply(c) // committed, but the answer was lost
			}
			return core.Unknown, errAway
		}
		events := b.run(10 * time.Second)
		if asked != 10 || !slices.Contains(events, "go") || !slices.Contains(events, "started 5/1") {
			t.Errorf("asked %d times, events %q", asked, events)
		}
	})
}

func TestStartWaitsForLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.leased = false
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(5 * time.Second)
		absent(t, b.events(), "start") // I4
		b.mu.Lock()
		b.leased = true
		b.mu.Unlock()
		time.Sleep(2 * time.Second)
		cancel()
		<-ended
		if !slices.Contains(b.events(), "started 5/1") {
			t.Errorf("events %q", b.events())
		}
	})
}

func TestNoLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.leased = false
		wantSaid(t, b.run(starting+time.Second), "vacated 5: no lease from the leader within 20 s: heartbeats or their acknowledgements (UDP) are lost; run `keepone doctor`")
	})
}

// TestFailedActivation: after each kind of failure the start is taken down, and the report has the
// helper's reason.
func TestFailedActivation(t *testing.T) {
	for _, tt := range []struct {
		name    string
		script  []helper.Progress
		stopped release.Result
		want    string
	}{
		{"fails", []helper.Progress{
			{Step: helper.StepLease},
			{Step: helper.StepFailed, Failure: &fault.Failure{Code: fault.CodeImageEmpty, Message: "image has size 0"}},
		}, release.Result{}, "vacated 5: image has size 0"},
		{"ends without a result", []helper.Progress{{Step: helper.StepLease}}, release.Result{}, "vacated 5: the activation process exited without a result; see the journal of keeponed"},
		{"names no client", []helper.Progress{
			{Step: helper.StepLease},
			{Step: helper.StepMapped},
		}, release.Result{}, "vacated 5: the mapper reported no client address"},
		{"can't vacate", []helper.Progress{{Step: helper.StepLease}}, release.Result{Contained: true, Reasons: []string{"unmount: busy"}}, "contained 5: the activation process exited without a result; see the journal of keeponed; unmount: busy"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, starts(5))
				b.progress, b.stopResult = tt.script, tt.stopped
				events := b.run(time.Second)
				wantSaid(t, events[:3], "start 5/1", "stop 5/1", tt.want)
				if b.storageChecks == 0 {
					t.Error("the node still reports that it could take the volume")
				}
			})
		})
	}
}

// TestStoppedStart: a stop on this node kills the helper, or the container before it answers. The
// report names the stop as the cause.
func TestStoppedStart(t *testing.T) {
	const byGuard = "vacated 5: " + core.StoppedAtLeaseEnd
	for name, tt := range map[string]struct {
		steps int // completed by the helper
		lease bool
		by    string
		run   int // the one that was stopped
		want  string
	}{
		"by the guard, during the mapping": {steps: 1, lease: true, run: 1, want: byGuard},
		"by the guard, before it answers":  {steps: 4, lease: true, run: 1, want: byGuard},
		"by a shutdown":                    {steps: 3, by: "this node goes down", run: 1, want: "vacated 5: the start was interrupted: this node goes down"},
		"by a stop in progress":            {steps: 3, run: 1, want: "vacated 5: the start was interrupted: another program on this node stopped it"},
		"an earlier run was":               {steps: 3, lease: true, want: "vacated 5: the activation process exited without a result; see the journal of keeponed"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, starts(5))
				b.progress, b.hangs, b.health = b.progress[:tt.steps], true, errAway
				ctx, cancel := context.WithCancel(t.Context())
				ended := b.start(ctx)
				time.Sleep(time.Second)
				b.change(func(h *LocalService) {
					h.Stopped, h.StoppedByGuard, h.Record.Run = true, tt.lease, tt.run
					h.Record.Marks = release.Marks{Contained: true, Reason: tt.by}
					b.ends()
					b.helper.Kill()
				})
				time.Sleep(time.Second)
				cancel()
				<-ended
				if events := b.events(); !slices.Contains(events, tt.want) {
					t.Errorf("events %q, want %q", events, tt.want)
				}
			})
		})
	}
}

// TestStartFailsWithOldRecord: the record of an earlier grant that was cut off stays dirty. A later
// start that fails before its first effect is not dirty.
func TestStartFailsWithOldRecord(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.leased = false
		b.runs(4, 1)
		b.here.Record.Marks, b.here.Facts = release.Marks{Contained: true, Dirty: true}, release.Facts{}
		events := b.run(starting + time.Second)
		wantSaid(t, events[:1], "vacated 5: no lease from the leader within 20 s: heartbeats or their acknowledgements (UDP) are lost; run `keepone doctor`")
	})
}

// TestNeverAnswers: a container that never answers is stopped at its start limit.
func TestNeverAnswers(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.health = errAway
		events := b.run(starting + 2*time.Second)
		wantSaid(t, events[4:8], "announce", "announced", "stop 5/1", "vacated 5: does not respond within its start limit of 20s: away")
	})
}

// TestNeverAnswersWithoutVolume: the start fails early if the volume accepts no writes.
func TestNeverAnswersWithoutVolume(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.health, b.volumeError = errAway, "4 errors"
		events := b.run(3 * time.Second)
		wantSaid(t, events[4:8], "announce", "announced", "stop 5/1", "vacated 5: its volume fails: 4 errors")
	})
}

func TestAHangingLUNIsNoFaultOfCeph(t *testing.T) {
	plan := helper.Plan{Volume: storage.Volume{Spec: core.VolumeSpec{LUN: core.LUNPrefix + "6001"}}}
	for _, last := range []helper.Step{helper.StepLease, helper.StepRollingBack} {
		if text := unfinishedStep(plan, last); !strings.Contains(text, "multipath -ll") || strings.Contains(strings.ToLower(text), "ceph") {
			t.Errorf("after %s: %s", last, text)
		}
	}
}

// TestHangsWhileStarting: the agent reports which step hangs. The helper's own report would come
// too late, because its limit starts later.
func TestHangsWhileStarting(t *testing.T) {
	const late = "did not start within its start limit of 20s: "
	steps := []helper.Progress{{Step: helper.StepLease}, {Step: helper.StepMapped, Address: client}, {Step: helper.StepMounted}}
	for n, want := range []string{
		"its volume could not be mapped: Ceph hangs, or is very slow; check `ceph status`",
		"its volume could not be mapped: Ceph hangs, or is very slow; check `ceph status`",
		"the check of its file system, or the mount, did not finish: raise start_limit, or check it by hand (/usr/share/doc/keepone/how-to/volumes.md, Repair the file system)",
		"its container did not start: see /run/keepone/services/one/lxc.log",
	} {
		bubble(t, func(t *testing.T) {
			b := newTestNode(t, starts(5))
			b.progress, b.hangs = steps[:n], true
			if events := b.run(starting + 500*time.Millisecond); !slices.Contains(events, "vacated 5: "+late+want) {
				t.Errorf("after %d steps: %q", n, events)
			}
		})
	}
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseStarting, 5, 2))
		b.runs(5, 1)
		b.progress, b.hangs = steps[:1], true
		if events := b.run(starting + 500*time.Millisecond); !slices.Contains(events, "run failed 5/2: "+late+"its container did not start: see /run/keepone/services/one/lxc.log") {
			t.Errorf("restart: %q", events)
		}
	})
}

// TestSlowToAnswer: a service that refuses connections is probed until its start limit.
func TestSlowToAnswer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.health = errAway
		ctx, cancel := context.WithCancel(t.Context())
		a := b.agent()
		ended := b.work(ctx, a)
		time.Sleep(starting - time.Second)
		booting := a.Booting()
		b.mu.Lock()
		b.health = nil
		b.mu.Unlock()
		time.Sleep(5 * time.Second)
		if after := a.Booting(); len(booting) != 1 || len(after) != 0 {
			t.Errorf("booting before the answer: %v, after it: %v", booting, after)
		}
		cancel()
		<-ended
		if events := b.events(); !slices.Contains(events, "started 5/1") {
			t.Errorf("events %q", events)
		}
	})
}

// TestFailureKeepsItsReason: if the report of a failed start is lost, the next one has the same
// reason.
func TestFailureKeepsItsReason(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.addressOwner.Other = "address in use"
		lost := 0
		b.propose = func(c core.Command) (core.Outcome, error) {
			if _, ok := c.(core.Vacated); ok && lost < 3 {
				lost++
				return core.Unknown, errAway
			}
			return core.Done, nil
		}
		events := b.run(5 * time.Second)
		wantSaid(t, events, "start 5/1", "client "+client, "stop 5/1", "vacated 5: address in use")
	})
}

// TestStopWhileStarting: an operator's stop does not wait for a start that hangs.
func TestStopWhileStarting(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.health = errAway
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(3 * time.Second)
		b.commit(core.Release{Service: one, Epoch: 5, Cause: core.CauseStart, Reason: "stopped by an operator"})
		time.Sleep(time.Second)
		events := b.events()
		if b.grant() != nil || events[len(events)-1] != "vacated 5: " {
			t.Errorf("events %q", events)
		}
		cancel()
		<-ended
	})
}

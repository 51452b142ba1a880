package agent

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

func wantSaid(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("events\n  %s\nwant\n  %s", strings.Join(got, "\n  "), strings.Join(want, "\n  "))
	}
}

func absent(t *testing.T, got []string, words string) {
	t.Helper()
	if slices.ContainsFunc(got, func(s string) bool { return strings.HasPrefix(s, words) }) {
		t.Errorf("%q was events: %q", words, got)
	}
}

func TestRelease(t *testing.T) {
	for _, tt := range []struct {
		name    string
		stopped release.Result
		want    string
	}{
		{"vacates", release.Result{}, "vacated 5: "},
		{"contains alone", release.Result{Contained: true, Reasons: []string{"sync: I/O error", "unmap: busy"}}, "contained 5: sync: I/O error; unmap: busy"},
		{"does not contain", release.Result{Reasons: []string{"process 7 can't be killed"}}, "stop 5/1"}, // and nothing is reported (I7)
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, in(core.PhaseReleasing, 5, 1))
				b.runs(5, 1)
				b.stopResult = tt.stopped
				events := b.run(3 * time.Second)
				wantSaid(t, events[:2], "stop 5/1", tt.want)
			})
		})
	}
}

// TestHeldStop: the stop of a service that can't be vacated is repeated at growing intervals. It is
// repeated at once after a change, on request, and while the leader does not know that the service
// is contained.
func TestHeldStop(t *testing.T) {
	stops := func(b *testNode) int {
		n := 0
		for _, events := range b.events() {
			if events == "stop 5/1" {
				n++
			}
		}
		return n
	}
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseReleasing, 5, 1))
		b.runs(5, 1)
		b.stopResult = release.Result{Contained: true, Reasons: []string{"unmount: busy"}}
		heard := false
		b.propose = func(c core.Command) (core.Outcome, error) {
			if c.Kind() == (core.Contained{}).Kind() && !heard {
				return core.Unknown, errAway
			}
			return core.Done, nil
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		wait := func(d time.Duration, least, most int) {
			t.Helper()
			before := stops(b)
			time.Sleep(d)
			if n := stops(b) - before; n < least || n > most {
				t.Errorf("%d stops in %s, want %d to %d", n, d, least, most)
			}
		}
		wait(20*time.Second, 9, 11)
		b.mu.Lock()
		heard = true
		b.mu.Unlock()
		wait(2*time.Minute, 1, 7)
		if g := b.grant(); g == nil || g.Phase != core.PhaseContained {
			t.Errorf("grant %+v", g)
		}
		wait(10*time.Minute, 9, 11)
		b.mu.Lock()
		b.here.Facts.Mounted = false
		b.mu.Unlock()
		wait(recheckInterval+time.Millisecond, 1, 2)
		wait(100*time.Second, 4, 5) // the next one is due after more than 20 s
		b.mu.Lock()
		b.here.Record.Marks.Contained, b.stopResult = false, release.Result{Reasons: []string{"process 7 can't be killed"}}
		b.mu.Unlock()
		wait(20*time.Second, 9, 11)
		b.mu.Lock()
		b.stopResult = release.Result{}
		b.mu.Unlock()
		wait(recheckInterval+time.Millisecond, 1, 1)
		if g := b.grant(); g != nil {
			t.Errorf("vacated, and %+v stays", g)
		}
		cancel()
		<-ended
	})
}

// TestRunningServiceReportsNothing: after a stop that did not contain the service, it is reported
// neither as stopped nor as started (I7).
func TestRunningServiceReportsNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.addressOwner.Other = "address in use"
		b.stopResult = release.Result{Reasons: []string{"process 7 can't be killed"}}
		events := b.run(15 * time.Second)
		absent(t, events, "vacated")
		absent(t, events, "contained")
		absent(t, events, "started")
	})
}

func TestAdopt(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		wantSaid(t, b.run(time.Minute))
		if !b.here.Facts.InitAlive {
			t.Error("the daemon's end took the container with it")
		}
	})
}

// TestRunStatesFollowTheService: the status uses these states instead of the description of the activity.
func TestRunStatesFollowTheService(t *testing.T) {
	for phase, want := range map[core.Phase]core.RunState{
		core.PhaseRunning:   core.RunRunning,
		core.PhaseReleasing: "", // the node has vacated the service, and is idle
	} {
		bubble(t, func(t *testing.T) {
			b := newTestNode(t, in(phase, 5, 1))
			b.runs(5, 1)
			ctx, cancel := context.WithCancel(t.Context())
			agent := b.agent()
			exited := b.work(ctx, agent)
			time.Sleep(3 * time.Second)
			states := slices.Collect(maps.Values(agent.RunStates()))
			if !slices.Equal(states, []core.RunState{want}) {
				t.Errorf("in phase %s the states are %q, want %q", phase, states, want)
			}
			cancel()
			<-exited
		})
	}
}

// TestAdoptContested: the next daemon also announces against an old holder's kernel.
func TestAdoptContested(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		b.here.Record.Marks.AddressConflict = true
		wantSaid(t, b.run(10*time.Second), "announce contested", "announced")
	})
}

// TestAdoptUnreported: the report of the start was lost with the daemon. The next daemon continues
// a slow start.
func TestAdoptUnreported(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.runs(5, 1)
		b.health = errAway
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(10 * time.Second)
		wantSaid(t, b.events())
		b.mu.Lock()
		b.health = nil
		b.mu.Unlock()
		time.Sleep(2 * time.Second)
		cancel()
		<-ended
		wantSaid(t, b.events(), "started 5/1")
	})
}

// TestServiceOutlivesDaemon: when the daemon ends, at any moment of a start, nothing is taken down
// or reported.
func TestServiceOutlivesDaemon(t *testing.T) {
	for after := time.Duration(0); after < 200*time.Millisecond; after += 5 * time.Millisecond {
		bubble(t, func(t *testing.T) {
			b := newTestNode(t, starts(5))
			b.health = errAway
			events := b.run(after)
			absent(t, events, "stop")
			absent(t, events, "vacated")
		})
	}
}

// TestInterruptedStartIsCleanedUp: the next daemon takes down a start that the last one did not
// finish, and reports it.
func TestInterruptedStartIsCleanedUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.runs(5, 1)
		b.here.Facts = release.Facts{MapperAlive: true}
		wantSaid(t, b.run(time.Second), "stop 5/1", "vacated 5: its start was interrupted, or its storage became unavailable")
	})
}

func TestOlderEpochIsCleanedUpFirst(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.runs(4, 2)
		events := b.run(5 * time.Second)
		wantSaid(t, events[:2], "stop 4/2", "start 5/1")
	})
}

func TestServiceWithoutGrantIsCleanedUp(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, core.Grant{Node: "b", BootID: "boot/b1", Epoch: 6, Phase: core.PhaseRunning, Run: 1})
		b.runs(5, 1)
		wantSaid(t, b.run(5*time.Second), "stop 5/1")
	})
}

// TestStoppedOnThisNode: a local stop ends the grant. The service never starts again with the same
// grant (I7).
func TestStoppedOnThisNode(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		b.here.Record.Marks, b.here.Facts, b.here.Stopped = release.Marks{Contained: true, Vacated: true}, release.Facts{}, true
		b.propose = func(c core.Command) (core.Outcome, error) { return core.Refused, errAway }
		wantSaid(t, b.run(5*time.Second))
		b.propose = nil
		wantSaid(t, b.run(5*time.Second), "vacated 5: it was stopped on this node")
	})
}

func TestUnreadableRecord(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.inspectError = errors.New("decode record")
		wantSaid(t, b.run(time.Minute)) // unreadable does not mean absent
		b.inspectError = nil
		b.services = errors.New("list records")
		if events := b.run(5 * time.Second); !slices.Contains(events, "started 5/1") {
			t.Errorf("events %q", events)
		}
	})
}

// TestAnnounceNeedsLease: addresses are announced only while the lease is live (I5).
func TestAnnounceNeedsLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(10 * time.Second)
		b.mu.Lock()
		b.leased = false
		b.mu.Unlock()
		got := len(b.events())
		time.Sleep(5 * time.Minute)
		if more := b.events()[got:]; slices.Contains(more, "announce") {
			t.Errorf("announced without a lease: %q", more)
		}
		cancel()
		<-ended
	})
}

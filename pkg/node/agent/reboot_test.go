package agent

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// firstInit is the process ID of the init with which a run starts.
const firstInit = 1

// rebootable is a node with a running container whose init is known.
func rebootable(t *testing.T, g core.Grant) *testNode {
	b := newTestNode(t, g)
	b.runs(g.Epoch, g.Run)
	b.here.Record.Init = release.Process{PID: firstInit}
	return b
}

// reboot ends the container's init. LXC starts the next one after gap, or never if gap is 0. The
// service answers again after quiet.
func (b *testNode) reboot(gap, quiet time.Duration) {
	b.mu.Lock()
	next := b.here.Record.Init.PID + 1
	b.here.Record.Init.PID = firstInit // the stored record names the first init, and no other one runs
	b.here.Facts.InitAlive, b.health = false, errAway
	if b.exited != nil {
		close(b.exited)
		b.exited = nil
	}
	b.mu.Unlock()
	if gap == 0 {
		return
	}
	time.Sleep(gap)
	b.mu.Lock()
	b.here.Facts.InitAlive = b.here.Facts.HasProcesses
	b.here.Record.Init.PID = next
	b.mu.Unlock()
	time.Sleep(quiet)
	b.mu.Lock()
	b.health = nil
	b.mu.Unlock()
}

// failures returns the runs that were reported as failed.
func failures(events []string) string {
	return strings.Join(slices.DeleteFunc(events, func(s string) bool { return !strings.HasPrefix(s, "run failed") }), "\n")
}

// TestReboot: a container that reboots stays the same run, if it answers within its start limit.
func TestReboot(t *testing.T) {
	const more = "run failed 1/1: its container rebooted 6 times within 1m0s"
	for name, c := range map[string]struct {
		do   func(b *testNode)
		want string // start of the reported reason; empty: no failure
	}{
		"it answers again":    {func(b *testNode) { b.reboot(100*time.Millisecond, 12*time.Second) }, ""},
		"LXC is slow":         {func(b *testNode) { b.reboot(release.RebootLimit/2, time.Second) }, ""},
		"no next init":        {func(b *testNode) { b.reboot(0, 0) }, "run failed 1/1: the container exited"},
		"it never answers":    {func(b *testNode) { b.reboot(100*time.Millisecond, time.Hour) }, "run failed 1/1: 3 probes failed in a row"},
		"reboots rarely":      {func(b *testNode) { b.oftenReboot(9, 20*time.Second) }, ""},
		"reboots often":       {func(b *testNode) { b.oftenReboot(9, 5*time.Second) }, more},
		"it shuts down alone": {func(b *testNode) { b.mu.Lock(); b.ends(); b.mu.Unlock() }, "run failed 1/1: the container exited"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := rebootable(t, in(core.PhaseRunning, 1, 1))
				go func() { time.Sleep(3 * time.Second); c.do(b) }()
				if got := failures(b.run(4 * time.Minute)); !strings.HasPrefix(got, c.want) || (c.want == "") != (got == "") {
					t.Errorf("got %q, want %q", got, c.want)
				}
				time.Sleep(2 * time.Hour)
			})
		})
	}
}

func (b *testNode) oftenReboot(times int, every time.Duration) {
	for range times {
		b.reboot(100*time.Millisecond, time.Second)
		time.Sleep(every)
	}
}

// TestRebootAnnounces: the addresses are announced again, because the container has a new link.
func TestRebootAnnounces(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := rebootable(t, in(core.PhaseRunning, 1, 1))
		go func() { time.Sleep(3 * time.Second); b.reboot(100*time.Millisecond, time.Second) }()
		if events := b.run(10 * time.Second); !slices.Contains(events, "announce") {
			t.Errorf("events %v", events)
		}
	})
}

// TestRebootDuringStart: the start continues until the service answers or the limit is reached.
func TestRebootDuringStart(t *testing.T) {
	for quiet, want := range map[time.Duration]string{10 * time.Second: "started 1/1", time.Hour: "vacated 1: does not respond within its start limit of 20s: away"} {
		bubble(t, func(t *testing.T) {
			b := newTestNode(t, starts(1))
			b.health = errAway
			go func() {
				time.Sleep(3 * time.Second)
				b.mu.Lock()
				b.here.Record.Init, b.here.Facts.HasProcesses = release.Process{PID: firstInit}, true
				b.mu.Unlock()
				b.reboot(100*time.Millisecond, quiet)
			}()
			if events := b.run(30 * time.Second); !slices.Contains(events, want) {
				t.Errorf("events %v, want %q", events, want)
			}
			time.Sleep(2 * time.Hour)
		})
	}
}

// TestTwoRebootsDuringStart: LXC gets its full time for each reboot.
func TestTwoRebootsDuringStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(1))
		b.health = errAway
		go func() {
			time.Sleep(3 * time.Second)
			b.mu.Lock()
			b.here.Record.Init, b.here.Facts.HasProcesses = release.Process{PID: firstInit}, true
			b.mu.Unlock()
			go b.reboot(time.Second, time.Hour)
			time.Sleep(2 * release.RebootLimit)
			b.reboot(time.Second, time.Second)
		}()
		if events := b.run(30 * time.Second); !slices.Contains(events, "started 1/1") {
			t.Errorf("events %v", events)
		}
		time.Sleep(2 * time.Hour)
	})
}

// TestAnswersAfterMaintenance: a run that was reported as failed and answers again is not
// restarted.
func TestAnswersAfterMaintenance(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := rebootable(t, in(core.PhaseFailed, 1, 1))
		b.state.Level = core.Level
		b.state.Maintenance = core.Maintenance{On: true, End: core.Time(time.Hour)}
		if events := b.run(10 * time.Second); !slices.Contains(events, "started 1/1") || b.grant().Phase != core.PhaseRunning {
			t.Errorf("events %v, the grant is %s", events, b.grant().Phase)
		}
	})
}

// TestShutdownBeforeReboot: the service does not answer while the container shuts down. Within the
// start limit that is no failure.
func TestShutdownBeforeReboot(t *testing.T) {
	for leaving, want := range map[bool]string{true: "", false: "run failed 1/1: 3 probes failed in a row"} {
		bubble(t, func(t *testing.T) {
			b := rebootable(t, in(core.PhaseRunning, 1, 1))
			b.health = errAway
			a := New(Config{
				Self: self, BootID: bootID, Replica: b, Starter: b, Node: b, Net: b, Prober: b, Claims: b, Log: slog.New(slog.DiscardHandler),
				Leased: func(core.ServiceName, core.Epoch) bool { return true }, StartFailed: func() {}, ShuttingDown: func(release.Record) bool { return leaving },
			})
			ctx, cancel := context.WithTimeout(t.Context(), starting-time.Second)
			defer cancel()
			if err := a.Run(ctx); err != nil {
				t.Fatal(err)
			}
			if got := failures(b.events()); !strings.HasPrefix(got, want) || (want == "") != (got == "") {
				t.Errorf("leaving %t: got %q, want %q", leaving, got, want)
			}
		})
	}
}

// TestRebootWhileProbesFail: the container ends while its units are being read. The run has not
// failed.
func TestRebootWhileProbesFail(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := rebootable(t, in(core.PhaseRunning, 1, 1))
		b.health = errAway
		a := New(Config{
			Self: self, BootID: bootID, Replica: b, Starter: b, Node: b, Net: b, Prober: b, Claims: b, Log: slog.New(slog.DiscardHandler),
			Leased: func(core.ServiceName, core.Epoch) bool { return true }, StartFailed: func() {},
			PendingUnit: func(context.Context, core.ServiceName) Unit { b.reboot(100*time.Millisecond, 0); return Unit{} },
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := a.Run(ctx); err != nil {
			t.Fatal(err)
		}
		if got := failures(b.events()); got != "" {
			t.Errorf("got %q", got)
		}
	})
}

package agent

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// because returns a probe failure with this cause.
func because(cause core.ProbeCause) error {
	return &ProbeError{Probe: core.ProbeSpec{Kind: "opennebula", Port: 2633}, Cause: cause, Reason: string(cause)}
}

// TestLimits: a running service is restarted when the limit for the cause of its failure is
// reached, and not earlier.
func TestLimits(t *testing.T) {
	const never = 0
	for name, tt := range map[string]struct {
		health   error
		failures int // in the document; 0: the default
		unit     Unit
		deaf     bool          // the container's init does not answer
		well     time.Duration // when the service answers again; 0: never
		want     time.Duration // when the run counts as failed, within two probes
	}{
		"dead":                                    {health: because(core.ProbeRefused), want: 3 * probing},
		"not well":                                {health: because(core.ProbeWrongAnswer), want: 3 * probing},
		"a cause that is not known":               {health: errAway, want: 3 * probing},
		"hangs":                                   {health: because(core.ProbeTimeout), want: noResponseTimeout},
		"pauses under load":                       {health: because(core.ProbeTimeout), well: 30 * time.Second, want: never},
		"hangs, with failures set":                {health: because(core.ProbeTimeout), failures: 5, want: 5 * probing},
		"dead, with failures set":                 {health: because(core.ProbeRefused), failures: 8, want: 8 * probing},
		"refuses the login":                       {health: because(core.ProbeLogin), want: never},
		"is restarted in its container":           {health: because(core.ProbeRefused), unit: Unit{Name: "opennebula.service"}, well: 18 * time.Second, want: never},
		"its unit never finishes starting":        {health: because(core.ProbeRefused), unit: Unit{Name: "opennebula.service"}, want: unitTimeout + 3*probing},
		"its unit needs 90 s to stop, and starts": {health: because(core.ProbeRefused), unit: Unit{Name: "opennebula.service", Stopping: true}, well: 120 * time.Second, want: never},
		"its unit never finishes stopping":        {health: because(core.ProbeRefused), unit: Unit{Name: "opennebula.service", Stopping: true}, want: 2*unitTimeout + 3*probing},
		"dead, in a container that hangs":         {health: because(core.ProbeRefused), deaf: true, want: 3*probing + queryTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, in(core.PhaseRunning, 5, 1))
				if tt.failures > 0 {
					b.state.Spec.Services[0].Probes[0].Failures = tt.failures
				}
				b.runs(5, 1)
				b.health, b.unit, b.hung = tt.health, tt.unit, tt.deaf
				ctx, cancel := context.WithCancel(t.Context())
				ended := b.start(ctx)
				failed := time.Duration(never)
				for now := time.Duration(0); now < 4*time.Minute && failed == never; now += probing / 4 {
					if tt.well > 0 && now >= tt.well {
						b.change(func(*LocalService) { b.health, b.unit = nil, Unit{} })
					}
					if len(b.events()) > 0 {
						failed = now
					}
					time.Sleep(probing / 4)
				}
				cancel()
				<-ended
				if failed != never && (failed < tt.want || failed > tt.want+3*probing) || (failed == never) != (tt.want == never) {
					t.Errorf("failed after %s, want %s: %q", failed, tt.want, b.events())
				}
			})
		})
	}
}

// TestMaintenanceBeginsAtLimit: maintenance begins when a restart is due and the units are being
// read. Nothing is restarted.
func TestMaintenanceBeginsAtLimit(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		b.health, b.hung = because(core.ProbeRefused), true
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(3*probing + queryTimeout/2)
		b.commit(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Hour, By: "test"})
		time.Sleep(10 * probing)
		cancel()
		<-ended
		absent(t, b.events(), "run failed")
	})
}

// TestUnitsAreReadRarely: the container's units are read only when a restart would be due, and a
// few times a minute.
func TestUnitsAreReadRarely(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		b.unit = Unit{Name: "opennebula.service"}
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(time.Minute)
		b.change(func(*LocalService) {
			if b.unitQueries > 0 {
				t.Errorf("asked %d times while the service answers", b.unitQueries)
			}
			b.health = because(core.ProbeRefused)
		})
		time.Sleep(time.Minute)
		b.change(func(*LocalService) {
			if b.unitQueries == 0 || b.unitQueries > 21 {
				t.Errorf("asked %d times in a minute", b.unitQueries)
			}
		})
		cancel()
		<-ended
	})
}

// TestFailingProbeIsReported: status shows a failing probe, whether or not the service is restarted
// for it.
func TestFailingProbeIsReported(t *testing.T) {
	for name, with := range map[string]func(b *testNode){
		"maintenance": func(b *testNode) {
			b.commit(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Hour, By: "test"})
		},
		"a cluster manager": func(b *testNode) { b.state.Spec.Manager = core.ManagerPacemaker },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, in(core.PhaseRunning, 5, 1))
				b.runs(5, 1)
				with(b)
				b.health = because(core.ProbeRefused)
				a := b.agent()
				ctx, cancel := context.WithCancel(t.Context())
				ended := b.work(ctx, a)
				time.Sleep(10*probing + time.Millisecond*500)
				if got := a.Probes()[one]; len(got) != 1 || got[0].Cause != core.ProbeRefused || got[0].Probe != "opennebula:2633" || got[0].For < 8*probing {
					t.Errorf("got %+v", got)
				}
				absent(t, b.events(), "run failed")
				b.change(func(*LocalService) { b.health = nil })
				time.Sleep(2 * probing)
				if got := a.Probes(); len(got) != 0 {
					t.Errorf("reported although the service answers: %+v", got)
				}
				cancel()
				<-ended
			})
		})
	}
}

// TestMonitorHasTheSameLimits: Pacemaker's monitor fails at the moment when keepone would restart
// the service.
func TestMonitorHasTheSameLimits(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.state.Spec.Manager = core.ManagerPacemaker
		b.runs(5, 1)
		a := b.agent()
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.work(ctx, a)
		wants := func(after time.Duration, health error, unit, want string) {
			t.Helper()
			b.change(func(*LocalService) { b.health, b.unit = health, Unit{Name: unit} })
			time.Sleep(after)
			if why, asked := a.ProbeFailure(one); why != want || !asked {
				t.Errorf("failed %q, asked %t; want %q", why, asked, want)
			}
		}
		wants(2*probing+probing/2, nil, "", "")
		wants(2*probing, because(core.ProbeRefused), "", "")
		wants(2*probing, because(core.ProbeRefused), "opennebula.service", "")
		wants(2*probing, nil, "", "")
		wants(3*probing, because(core.ProbeRefused), "", "3 probes failed in a row: opennebula probe: refused")
		wants(probing, nil, "", "")
		cancel()
		<-ended
	})
}

// TestNewPasswordDuringStart: a running start uses the newest password of the cluster document.
func TestNewPasswordDuringStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.password = "new"
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(5 * time.Second)
		absent(t, b.events(), "started")
		b.commit(core.Configure{Document: core.Document{Text: "new"}, Spec: b.respecified("new")})
		time.Sleep(2 * time.Second)
		cancel()
		<-ended
		if events := b.events(); !slices.Contains(events, "started 5/1") {
			t.Errorf("events %q", events)
		}
	})
}

// TestNewAddressAppliesAtNextStart: until then the service is probed at the address that it was
// started with.
func TestNewAddressAppliesAtNextStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		old := netip.MustParsePrefix("10.0.0.9/24")
		b.here.Record.Network.Addresses = []netip.Prefix{old}
		b.state.Spec.Services[0].Network.Addresses = []netip.Prefix{netip.MustParsePrefix("10.0.0.8/24")}
		b.run(3 * probing)
		if b.address != old {
			t.Errorf("asked at %s", b.address)
		}
	})
}

// TestWarnings: a probe that only warns is reported, and delays neither a start nor a run.
func TestWarnings(t *testing.T) {
	for name, tt := range map[string]struct {
		probes []core.ProbeSpec
		want   []string
	}{
		"beside another one": {[]core.ProbeSpec{
			{Kind: "tcp", Port: 2633, Interval: probing, Failures: 3},
			{Kind: "http", Port: 2616, Path: "/", Interval: 2 * probing, Failures: 2, Action: core.ActionWarn},
		}, nil},
		"alone": {[]core.ProbeSpec{
			{Kind: "http", Port: 2616, Path: "/", Interval: 2 * probing, Failures: 2, Action: core.ActionWarn},
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, starts(5))
				b.state.Spec.Services[0].Probes = tt.probes
				b.warning = because(core.ProbeWrongAnswer)
				a := b.agent()
				ctx, cancel := context.WithCancel(t.Context())
				ended := b.work(ctx, a)
				time.Sleep(3 * probing)
				if got := a.Probes(); len(got) != 0 {
					t.Errorf("reported before it failed twice: %+v", got)
				}
				time.Sleep(time.Minute)
				if got := a.Probes()[one]; len(got) != 1 {
					t.Errorf("got %+v", got)
				}
				if b.warned < 25 || b.warned > 35 {
					t.Errorf("asked %d times in a minute", b.warned)
				}
				if events := b.events(); !slices.Contains(events, "started 5/1") || slices.ContainsFunc(events, func(s string) bool { return strings.Contains(s, "failed") }) {
					t.Errorf("events %q", events)
				}
				cancel()
				<-ended
			})
		})
	}
}

func TestHealthy(t *testing.T) {
	for err, want := range map[error]bool{
		nil: true, because(core.ProbeLogin): true, because(core.ProbeTimeout): false, because(core.ProbeRefused): false, errors.New("x"): false,
	} {
		if Healthy(err) != want {
			t.Errorf("%v: %t", err, !want)
		}
	}
}

// TestStoppedProcessIsEnded: a process that a signal has stopped never answers. It is killed after three probes, and
// not while an operator works in the container.
func TestStoppedProcessIsEnded(t *testing.T) {
	for name, change := range map[string]func(*testNode){
		"as usual": func(*testNode) {},
		"maintenance mode": func(b *testNode) {
			b.state.Spec.Services[0].Probes[0].Failures = 1 // failures do not add up in this mode
			b.commit(core.AddRequest{RequestKind: core.RequestMaintenance, For: time.Hour, By: "test"})
		},
		"under Pacemaker": func(b *testNode) { b.state.Spec.Manager = core.ManagerPacemaker },
	} {
		bubble(t, func(t *testing.T) {
			b := newTestNode(t, in(core.PhaseRunning, 5, 1))
			b.runs(5, 1)
			change(b)
			b.health = because(core.ProbeTimeout)
			began, ended := time.Now(), time.Duration(0)
			a := b.agent()
			a.cfg.EndStopped = func(core.ServiceSpec) string {
				ended = time.Since(began)
				b.change(func(*LocalService) { b.health = nil }) // its unit has started it again
				return "oned"
			}
			ctx, cancel := context.WithCancel(t.Context())
			over := b.work(ctx, a)
			time.Sleep(noResponseTimeout / 2)
			cancel()
			<-over
			if killed := ended > 0; killed != (name == "as usual") || ended > 4*probing {
				t.Errorf("%s: killed after %s", name, ended)
			}
			absent(t, b.events(), "run failed")
		})
	}
}

package guard

import (
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

var errWatchdog = errors.New("watchdog failed")

// fakeWatchdog counts the calls, and returns the errors that a test sets.
type fakeWatchdog struct {
	timeout                            time.Duration
	opened, petted, stopped, left      int
	openErr, petErr, stopErr, unfitErr error
}

func (f *fakeWatchdog) open(device string, timeout time.Duration) (Watchdog, error) {
	f.opened++
	if f.openErr != nil || device != testWatchdog.Device {
		return nil, errors.Join(f.openErr, errWatchdog)
	}
	f.timeout = timeout + time.Second // a device may not have the timeout that it is asked for
	return f, nil
}

func (f *fakeWatchdog) KeepAlive() error                { f.petted++; return f.petErr }
func (f *fakeWatchdog) Timeout() (time.Duration, error) { return f.timeout, f.unfitErr }
func (f *fakeWatchdog) CausedReset() bool               { return true }
func (f *fakeWatchdog) CloseRunning() error             { f.left++; return nil }

func (f *fakeWatchdog) Stop() error {
	if f.stopErr == nil {
		f.stopped++
	}
	return f.stopErr
}

var testWatchdog = WatchdogConf{"/dev/watchdog0", 30 * time.Second}

// testTime is what the guard's clock reads in these tests.
const testTime = boottime.Time(time.Hour)

// guardWithWatchdog returns a guard whose configuration has a watchdog. It does not run: tests call
// its steps.
func guardWithWatchdog(t *testing.T, f *fakeWatchdog) *Guard {
	t.Helper()
	p, err := NewProcess(Options{RunDir: t.TempDir(), Log: slog.New(slog.DiscardHandler), OpenWatchdog: f.open})
	if err != nil {
		t.Fatal(err)
	}
	p.machine.now = func() boottime.Time { return testTime }
	p.guard.conf.Watchdog = testWatchdog
	return p.guard
}

// addService gives the guard a service whose record is seen at testTime.
func addService(g *Guard, state ServiceState) {
	g.services.all["one"] = &service{record: release.Record{Service: "one", Epoch: 1}, state: state, containing: true}
	g.leases.NoteRecord(GrantID{"one", 1}, testTime)
}

// saveRecord writes a record that the guard reads later.
func saveRecord(t *testing.T, g *Guard) {
	t.Helper()
	if err := (release.Record{Service: "one", Epoch: 1, Run: 1}).Save(g.Files.(*runFiles).dir); err != nil {
		t.Fatal(err)
	}
}

// TestWatchdogNotPettedWhenOverdue: the watchdog resets the node if a service can't be contained
// (I5).
func TestWatchdogNotPettedWhenOverdue(t *testing.T) {
	f := &fakeWatchdog{}
	g := guardWithWatchdog(t, f)
	addService(g, ServiceStuck)
	g.updateWatchdog(testTime)
	g.updateWatchdog(testTime.Add(defaultLease + overdueAfter))
	if f.petted != 2 {
		t.Errorf("petted %d times before the containment was overdue, want 2", f.petted)
	}
	g.updateWatchdog(testTime.Add(defaultLease + overdueAfter + 1))
	if f.petted != 2 || f.opened != 1 || f.left+f.stopped != 0 {
		t.Errorf("the watchdog is kept from resetting the node: %+v", f)
	}
	if g.watchdog.timeout() != 31*time.Second {
		t.Error("the watchdog is about to reset the node and is not reported as armed")
	}
	g.services.all["one"].state = ServiceContained
	g.updateWatchdog(testTime.Add(time.Hour))
	if f.petted != 3 {
		t.Error("not petted although the service is contained")
	}
}

// TestWatchdogNotOpenedWhenOverdue: a watchdog that is opened while a containment is overdue would
// not be petted.
func TestWatchdogNotOpenedWhenOverdue(t *testing.T) {
	f := &fakeWatchdog{}
	g := guardWithWatchdog(t, f)
	addService(g, ServiceStuck)
	g.updateWatchdog(testTime.Add(time.Hour))
	if f.opened != 0 || g.watchdog.timeout() != 0 || g.watchdogStatus().Reason == "" {
		t.Errorf("armed: %+v, %+v", f, g.watchdogStatus())
	}
	delete(g.services.all, "one")
	g.updateWatchdog(testTime.Add(time.Hour))
	if f.opened != 1 || g.watchdog.timeout() != 31*time.Second {
		t.Errorf("not armed: %+v", f)
	}
}

func TestWatchdogStatus(t *testing.T) {
	for _, tt := range []struct {
		name string
		f    fakeWatchdog
		conf WatchdogConf
		want WatchdogStatus
	}{
		{"none configured", fakeWatchdog{}, WatchdogConf{}, WatchdogStatus{}},
		{"armed", fakeWatchdog{}, testWatchdog, WatchdogStatus{"/dev/watchdog0", true, 31 * time.Second, "", true}},
		{"missing", fakeWatchdog{}, WatchdogConf{"/dev/watchdog7", time.Minute}, WatchdogStatus{"/dev/watchdog7", false, 0, errWatchdog.Error(), false}},
		{"unfit, can't be stopped", fakeWatchdog{unfitErr: errWatchdog}, testWatchdog, WatchdogStatus{"/dev/watchdog0", false, 0, errWatchdog.Error(), true}},
		{"can't be petted", fakeWatchdog{petErr: errWatchdog}, testWatchdog, WatchdogStatus{"/dev/watchdog0", false, 0, errWatchdog.Error(), true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			g := guardWithWatchdog(t, &tt.f)
			g.conf.Watchdog = tt.conf
			g.updateWatchdog(testTime)
			if got := g.watchdogStatus(); got != tt.want || (g.watchdog.timeout() > 0) != tt.want.Armed {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
		})
	}
}

// TestWatchdogReopened: a watchdog that fails is closed without stopping it, and opened again
// later.
func TestWatchdogReopened(t *testing.T) {
	f := &fakeWatchdog{}
	g := guardWithWatchdog(t, f)
	g.updateWatchdog(testTime)
	f.petErr, f.openErr = errWatchdog, errWatchdog
	g.updateWatchdog(testTime.Add(time.Second))
	if g.watchdog.timeout() != 0 || f.left != 1 || f.stopped != 0 {
		t.Errorf("after the failure: %+v", f)
	}
	f.petErr = nil
	g.updateWatchdog(testTime.Add(2 * time.Second))
	f.openErr = nil
	g.updateWatchdog(testTime.Add(2*time.Second + retryWatchdog - 1))
	if f.opened != 2 || g.watchdog.timeout() != 0 {
		t.Errorf("opened again too early: %+v", f)
	}
	g.updateWatchdog(testTime.Add(2*time.Second + retryWatchdog))
	if g.watchdog.timeout() == 0 || g.watchdogStatus().Reason != "" {
		t.Errorf("not armed again: %+v, %+v", f, g.watchdogStatus())
	}
}

// TestCloseWatchdog: a guard that ends stops the watchdog only if no service needs it (I5).
func TestCloseWatchdog(t *testing.T) {
	for _, tt := range []struct {
		name        string
		state       ServiceState
		held        bool
		maintenance bool
		stopErr     error
		want        fakeWatchdog
	}{
		{name: "no service", want: fakeWatchdog{stopped: 1}},
		{name: "a service runs", held: true, state: ServiceRunning, want: fakeWatchdog{left: 1}},
		{name: "a service is stuck", held: true, state: ServiceStuck, want: fakeWatchdog{left: 1}},
		{name: "a service is contained", held: true, state: ServiceContained, want: fakeWatchdog{stopped: 1}},
		{name: "a service runs in maintenance mode", held: true, maintenance: true, want: fakeWatchdog{stopped: 1}},
		{name: "it can't be stopped", stopErr: errWatchdog, want: fakeWatchdog{left: 1}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := &fakeWatchdog{stopErr: tt.stopErr}
			g := guardWithWatchdog(t, f)
			g.updateWatchdog(testTime)
			if tt.held {
				saveRecord(t, g)
				g.readRecords(testTime)
				g.services.all["one"].state = tt.state
			}
			if tt.maintenance {
				g.leases.maintenance = testTime.Add(time.Hour)
			}
			g.closeWatchdog()
			if f.stopped != tt.want.stopped || f.left != tt.want.left {
				t.Errorf("stopped %d times, left running %d times", f.stopped, f.left)
			}
		})
	}
}

// TestCloseWatchdogReadsRecords: a service that was started after the last heartbeat counts too.
func TestCloseWatchdogReadsRecords(t *testing.T) {
	f := &fakeWatchdog{}
	g := guardWithWatchdog(t, f)
	g.updateWatchdog(testTime)
	saveRecord(t, g)
	if g.closeWatchdog(); f.stopped != 0 || f.left != 1 {
		t.Errorf("stopped although a service runs: %+v", f)
	}
}

// TestWatchdogReplaced: a new configuration waits until no service needs the watchdog. One that
// can't be stopped is still petted.
func TestWatchdogReplaced(t *testing.T) {
	f := &fakeWatchdog{}
	g := guardWithWatchdog(t, f)
	g.updateWatchdog(testTime)
	addService(g, ServiceRunning)
	g.conf.Watchdog = WatchdogConf{}
	g.updateWatchdog(testTime)
	if f.stopped != 0 || g.watchdog.timeout() == 0 {
		t.Errorf("stopped although a service runs: %+v", f)
	}
	delete(g.services.all, "one")
	f.stopErr = errWatchdog
	g.updateWatchdog(testTime)
	g.updateWatchdog(testTime.Add(time.Second))
	if f.left+f.stopped != 0 || f.petted != 4 || g.watchdog.timeout() == 0 {
		t.Errorf("one that can't be stopped is not petted: %+v", f)
	}
	f.stopErr = nil
	g.conf.Watchdog = testWatchdog
	g.conf.Watchdog.Timeout *= 2
	g.updateWatchdog(testTime.Add(2 * time.Second))
	if f.stopped != 1 || g.watchdog.timeout() != 61*time.Second {
		t.Errorf("not opened again with the new timeout: %+v", f)
	}
}

// TestLeasesRevokedWithWatchdog: when the watchdog is stopped, the leases that were given under it
// end. A late acknowledgement does not renew them (I5).
func TestLeasesRevokedWithWatchdog(t *testing.T) {
	id := GrantID{"one", 1}
	for name, stop := range map[string]func(*Guard){
		"removed from guard.conf": func(g *Guard) { g.conf.Watchdog = WatchdogConf{}; g.updateWatchdog(testTime) },
		"guard ends": func(g *Guard) {
			g.closeWatchdog()
			text, err := g.Files.LoadLeases()
			if err != nil {
				t.Fatal(err)
			}
			g.leases = NewLeases(defaultLease)
			if err := g.leases.Decode(string(text)); err != nil {
				t.Fatal(err)
			}
		},
	} {
		f := &fakeWatchdog{}
		g := guardWithWatchdog(t, f)
		g.updateWatchdog(testTime)
		g.leases.NoteHeartbeat(1, testTime)
		g.leases.NoteHeartbeat(2, testTime)
		ack := Ack{Seq: 1, Sent: testTime, Lease: defaultLease, Grants: []GrantID{id}}
		if _, err := g.leases.Acknowledge(ack, testTime); err != nil {
			t.Fatal(err)
		}
		g.saveLeases()
		stop(g)
		if _, ok := g.leases.Lease(id, testTime); ok || f.stopped != 1 {
			t.Errorf("%s: the lease has not ended: %+v", name, f)
		}
		ack.Seq = 2
		if _, err := g.leases.Acknowledge(ack, testTime); !errors.Is(err, ErrNotSent) {
			t.Errorf("%s: a late acknowledgement was accepted: %v", name, err)
		}
	}
}

// TestHungBeatDoesNotPet: a beat that has hung must not pet the watchdog if a containment is
// overdue by now.
func TestHungBeatDoesNotPet(t *testing.T) {
	f := &fakeWatchdog{}
	g := guardWithWatchdog(t, f)
	g.updateWatchdog(testTime)
	addService(g, ServiceStuck)
	g.Node.(*machine).now = func() boottime.Time { return testTime.Add(time.Minute) }
	if g.beat(t.Context(), testTime); f.petted != 1 {
		t.Errorf("petted %d times, want 1", f.petted)
	}
}

// TestGuardWithWatchdog: a running guard opens the watchdog of guard.conf and names it in its
// heartbeats. It stops the watchdog when it ends, but not while a service runs.
func TestGuardWithWatchdog(t *testing.T) {
	f := &fakeWatchdog{}
	h := newHarness(t)
	h.openWatchdog = f.open
	stop := h.start()
	h.writeConf()
	h.waitHeartbeat("no watchdog is armed", func(b Heartbeat) bool { return b.Watchdog == 0 })
	h.conf.Watchdog = testWatchdog
	h.writeConf()
	h.waitHeartbeat("the watchdog is armed", func(b Heartbeat) bool { return b.Watchdog == 31*time.Second })
	stop()
	if f.stopped != 1 || f.petted == 0 || f.left != 0 {
		t.Errorf("after a stop without services: %+v", f)
	}
	id := GrantID{"one", 1}
	h.grant(id)
	stop = h.start()
	_ = h.waitLease(id).Close()
	h.saveRecord("one", 1, 1)
	h.waitHeartbeat("one runs", func(b Heartbeat) bool { return len(b.Services) == 1 && b.Watchdog != 0 })
	stop()
	if f.stopped != 1 || f.left != 1 {
		t.Errorf("after a stop with a running service: %+v", f)
	}
}

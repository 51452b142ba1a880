package restart

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// inventory reads the world as a pass does.
func (w *world) inventory(r *Restarter) *decide.Inventory {
	w.t.Helper()
	state, _ := w.Watch()
	s, err := r.reader.read(w.t.Context(), &state, r.powerReader().Machines(w.t.Context(), &state, w.OwnView(state)))
	if err != nil {
		w.t.Fatal(err)
	}
	return s
}

// ask returns a new inventory with the responses of the hosts, and how long the pass has waited for them.
func (w *world) ask(r *Restarter, needed map[int]bool, testLogins bool) (*decide.Inventory, time.Duration) {
	s := w.inventory(r)
	r.hypervisors.ask(w.t.Context(), s, needed, testLogins)
	synctest.Wait()
	return s, time.Since(s.Now)
}

// calls returns, for each host, how often keeponed has queried its hypervisor and how often the front-end has logged in.
func (w *world) calls() (text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, h := range w.hosts {
		text += fmt.Sprintf("%s %d/%d ", h.Name, h.queries, h.logins)
	}
	return text[:len(text)-1]
}

func (w *world) wantCalls(when, want string) {
	w.t.Helper()
	if got := w.calls(); got != want {
		w.t.Errorf("%s: queries/logins %s, want %s", when, got, want)
	}
}

func TestHostIsQueriedOnlyIfItIsNeededOrDue(t *testing.T) {
	inWorld(t, func(w *world) {
		r := w.idleRestarter()
		w.ask(r, nil, false)
		w.wantCalls("at first", "n1 1/0 n2 1/0 n3 1/0")
		w.ask(r, map[int]bool{n2: true}, true)
		w.wantCalls("n2 is needed", "n1 1/1 n2 2/1 n3 1/1")
		time.Sleep(queryAgain)
		w.ask(r, nil, true)
		w.wantCalls("the responses are due", "n1 2/1 n2 3/1 n3 2/1")
		time.Sleep(loginAgain)
		w.ask(r, nil, true)
		w.wantCalls("the logins are due", "n1 3/2 n2 4/2 n3 3/2")
	})
}

func TestLoginIsTestedOnlyOnNodesThatCanTakeVMs(t *testing.T) {
	inWorld(t, func(w *world) {
		h1, container := w.addHost("h1"), w.addHost("h2")
		w.cutPower(n1)
		w.hosts[n2].sshDown = true
		w.hosts[n3].State = oned.HostDisabled
		w.hosts[container].Driver = "lxc"
		s, _ := w.ask(w.idleRestarter(), nil, true)
		w.wantCalls("after one pass", "n1 0/0 n2 1/1 n3 1/0 h1 0/1 h2 0/0")
		if !s.Hosts[n2].NoLogin || s.Hosts[n3].NoLogin || s.Hosts[h1].NoLogin {
			t.Errorf("no login on n2, n3, h1: %t, %t, %t", s.Hosts[n2].NoLogin, s.Hosts[n3].NoLogin, s.Hosts[h1].NoLogin)
		}
	})
}

func TestPassWaitsForASlowHostOnlyOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		const lag = queryWait + 2*time.Second
		r, needed := w.idleRestarter(), map[int]bool{n3: true}
		w.hosts[n3].libvirtLag = lag
		if s, took := w.ask(r, needed, false); took != queryWait || s.Hosts[n3].Domains != nil || s.Hosts[n3].Failure == "" {
			t.Errorf("the first pass took %s: %+v", took, s.Hosts[n3].Response)
		}
		if _, took := w.ask(r, needed, false); took > 0 {
			t.Errorf("the second pass took %s", took)
		}
		w.wantCalls("while the query runs", "n1 1/0 n2 1/0 n3 1/0")
		time.Sleep(lag)
		if s, took := w.ask(r, needed, false); took > time.Second || s.Hosts[n3].Domains == nil {
			t.Errorf("the pass after the response took %s: %+v", took, s.Hosts[n3].Response)
		}
	})
}

// I3: an old response says nothing about what the host runs now.
func TestOldResponseDoesNotCount(t *testing.T) {
	s := newSurvey()
	s.At = core.Time(time.Hour)
	for name, c := range map[string]struct {
		age  time.Duration
		down core.Time
		want bool
	}{
		"a new one":                {time.Second, 0, true},
		"a very old one":           {responseValid + 1, 0, false},
		"one from after the boot":  {time.Second, s.At.Add(-2 * time.Second), true},
		"one from before the boot": {3 * time.Second, s.At.Add(-2 * time.Second), false},
	} {
		s.Hosts[1].Machine.Down = c.down
		q := &queries{last: decide.Response{AskedAt: s.Now.Add(-c.age), Domains: libvirt.Domains{}}}
		if got := responseOf(s, s.Hosts[1], q); (got.Domains != nil) != c.want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// hypervisor is a Machines whose hosts respond as the function does.
type hypervisor struct {
	Machines
	respond func(context.Context) error
}

func (h hypervisor) Domains(ctx context.Context, _ core.NodeName, _ string) (libvirt.Domains, error) {
	return nil, h.respond(ctx)
}

func TestEmptyHostIsToldFromOneThatDoesNotRespond(t *testing.T) {
	timeout := "no response within " + queryTimeout.String()
	for name, c := range map[string]struct {
		respond func(context.Context) error
		failure string
	}{
		"it runs no VM":     {func(context.Context) error { return nil }, ""},
		"it fails":          {func(context.Context) error { return errBroken }, "broken"},
		"its node gives up": {func(context.Context) error { return context.DeadlineExceeded }, timeout},
		"the query is killed": {func(ctx context.Context) error {
			<-ctx.Done()
			return errBroken
		}, timeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			if got := askHypervisor(t.Context(), hypervisor{respond: c.respond}, route{node: "n1"}); got.Failure != c.failure || (got.Domains != nil) != (c.failure == "") {
				t.Errorf("%s: %+v", name, got)
			}
		})
	}
}

func TestResponseOfAStandaloneHostProvesItsLogin(t *testing.T) {
	s, r := newSurvey(), New(Parts{})
	if !r.hypervisors.hasLoggedIn(s, s.Hosts[1]) || r.hypervisors.hasLoggedIn(s, s.Hosts[0]) {
		t.Error("the login does not follow the response")
	}
}

// A query costs time, which the first VM would lose. A start without a query could be a second copy.
func TestHostsAreQueriedOnlyIfADecisionDependsOnThem(t *testing.T) {
	const nobody = "n1 0/0 n2 0/0 n3 0/0"
	off := func(w *world) { w.cutPower(n1) }
	for name, c := range map[string]struct {
		state  string
		change func(*world)
		want   string
	}{
		"no VM was running":          {"POWEROFF", off, nobody},
		"a VM is about to move":      {"UNKNOWN", off, "n1 0/0 n2 1/1 n3 1/1"},
		"a VM is reported as lost":   {"RUNNING", off, "n1 0/0 n2 1/1 n3 1/1"},
		"a shutdown is finished":     {"SHUTDOWN_POWEROFF", off, "n1 0/0 n2 1/0 n3 1/0"},
		"a VM waits for an operator": {"PROLOG_MIGRATE", off, nobody},
		"a VM is to stay off": {"RUNNING", func(w *world) {
			off(w)
			w.vms[0].Needs.NoRestart = true
		}, nobody},
		"a VM may run on another host": {"PROLOG_MIGRATE_UNKNOWN", func(w *world) {
			off(w)
			w.beginMigration(w.vms[0], n3)
			w.failMigration(w.vms[0])
			w.vms[0].set("UNKNOWN")
		}, "n1 0/0 n2 1/1 n3 1/1"},
		"a VM was migrating to a host that is up": {"RUNNING", func(w *world) {
			off(w)
			w.beginMigration(w.vms[0], n3)
		}, "n1 0/0 n2 1/0 n3 1/0"},
	} {
		inWorld(t, func(w *world) {
			w.addVM(c.state, n1)
			c.change(w)
			w.onePass(w.idleRestarter())
			w.wantCalls(name, c.want)
		})
	}
}

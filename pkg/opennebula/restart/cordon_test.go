package restart

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
	"github.com/keepone-ha/keepone/pkg/opennebula/logins"
)

func TestSilentHostIsDisabledUntilItIsHeard(t *testing.T) {
	for before, sent := range map[oned.HostState]string{oned.HostMonitored: "disable n1; enable n1", oned.HostDisabled: "", oned.HostOffline: ""} {
		inWorld(t, func(w *world) {
			w.hosts[n1].State = before
			w.silenceN1(core.PowerPending, time.Second)
			if got := w.hosts[n1].State; got == oned.HostMonitored {
				t.Errorf("a silent host that was %s is %s", before, got)
			}
			w.change(5*time.Second, func() { w.hearAgain(n1) })
			w.wantSent(sent)
			if h := w.hosts[n1]; h.Lost || (before != oned.HostMonitored && h.State != before) {
				t.Errorf("a host that was %s is %s, marked as lost: %t", before, h.State, h.Lost)
			}
		})
	}
}

func TestNextHolderEnablesAHostThatWasOnlySilent(t *testing.T) {
	inWorld(t, func(w *world) {
		w.silenceN1(core.PowerPending, time.Second)
		w.stop()
		w.hearAgain(n1)
		w.start()
		w.pass(5 * time.Second)
		w.wantSent("disable n1; enable n1")
	})
}

func TestOperatorMayEnableASilentHost(t *testing.T) {
	inWorld(t, func(w *world) {
		w.silenceN1(core.PowerPending, time.Second)
		w.change(5*time.Second, func() { w.hosts[n1].State = oned.HostMonitored })
		w.wantSent("disable n1")
	})
}

func TestWhichPlanIsDeleted(t *testing.T) {
	toN1, toN3 := []oned.PlannedMove{{VM: 9, Host: n1}}, []oned.PlannedMove{{VM: 9, Host: n3}}
	silence := func(w *world) { w.silence(n1, core.PowerPending) }
	cutPower := func(w *world) { w.cutPower(n1) }
	for name, c := range map[string]struct {
		plan      oned.Plan
		fault     func(*world)
		isDeleted bool
	}{
		"it sends a VM to a silent host": {oned.Plan{IsRunning: true, Open: toN1}, silence, true},
		"it involves other hosts":        {oned.Plan{IsRunning: true, Open: toN3}, silence, false},
		"a proposal, and a silent host":  {oned.Plan{Open: toN1}, silence, false},
		"a proposal, and a dead host":    {oned.Plan{Open: toN1}, cutPower, true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.plan = c.plan
				w.start()
				w.pass(time.Hour)
				if w.planReadings > 0 {
					t.Errorf("%d readings on an ordinary day", w.planReadings)
				}
				w.change(2*time.Second, func() { c.fault(w) })
				if isDeleted := len(w.plan.Open) == 0; isDeleted != c.isDeleted {
					t.Errorf("deleted: %t", isDeleted)
				}
			})
		})
	}
}

func TestReplacedHostGetsNoVMUntilItsLoginsWork(t *testing.T) {
	inWorld(t, func(w *world) {
		w.loginFaults = []logins.Fault{{From: "n3", To: "n1", Cause: ssh.ErrHostKeyChanged}}
		w.loseN1(time.Minute)
		w.change(10*time.Minute, func() { w.boot(n1) })
		w.wantSent("disable n1")
		if row := w.row(); !strings.Contains(row.Obstacle, "n3 can't log in to n1") || !strings.Contains(row.Advice, "ssh-keygen -R n1") {
			t.Errorf("the status says %q, and advises %q", row.Obstacle, row.Advice)
		}
		w.change(time.Minute, func() { w.loginFaults = nil })
		w.wantN1(oned.HostMonitored, false)
	})
}

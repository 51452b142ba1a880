package restart

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

func (w *world) wantN1(state oned.HostState, isOpen bool) {
	w.t.Helper()
	if h := w.hosts[n1]; h.State != state || w.row().Open != isOpen || (h.Lost && !isOpen) {
		w.t.Errorf("n1 is %s, marked as lost: %t, and its loss is %+v", h.State, h.Lost, w.row())
	}
}

func TestHostIsBackOnlyWhenItIsMonitored(t *testing.T) {
	inWorld(t, func(w *world) {
		w.hosts[n1].agentFails = true
		w.loseN1(time.Minute)
		w.change(offlinePause-time.Millisecond, func() { w.boot(n1) })
		w.pass(time.Millisecond)
		w.wantSent("disable n1")
		w.pass(2 * time.Second) // the check of its logins takes one pass
		w.wantSent("offline n1")
		w.pass(agentTime - 10*time.Second)
		w.wantSent("enable n1")
		w.wantN1(oned.HostInit, true)
		if len(w.events()) > 0 {
			t.Errorf("too early: %q", w.events())
		}

		w.pass(30 * time.Second)
		w.wantSent("offline n1; enable n1")
		w.wantReason("n1 is not back in use in OpenNebula. n1 is back, but OpenNebula does not monitor it*")
		w.pass(time.Hour)
		if attempts := len(w.sent) / 2; attempts < 6 || attempts > 10 || len(w.events()) != 1 {
			t.Errorf("%d attempts in an hour, events %q", attempts, w.events())
		}
		w.change(time.Minute, func() { w.hosts[n1].agentFails = false })
		if events := w.events(); len(events) != 2 {
			t.Errorf("the end of the problem is not reported: %q", events)
		}
		w.wantN1(oned.HostMonitored, false)
	})
}

func TestAgentIsStartedOnceTheFrontEndCanLogIn(t *testing.T) {
	for name, sshDownFor := range map[string]time.Duration{"sshd starts late": 20 * time.Second, "the test is wrong": time.Hour} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.hosts[n1].sshDown = true
				w.loseN1(time.Minute)
				w.change(min(sshDownFor, bootTime-time.Second), func() { w.boot(n1) })
				w.wantSent("disable n1")
				w.change(10*time.Second, func() { w.hosts[n1].sshDown = sshDownFor > bootTime })
				w.wantSent("offline n1; enable n1")
				w.wantN1(oned.HostMonitored, false)
			})
		})
	}
}

func TestAgentThatRunsIsLeftAlone(t *testing.T) {
	inWorld(t, func(w *world) {
		w.loseN1(time.Minute)
		w.stop()
		w.change(time.Minute, func() {
			w.boot(n1)
			w.boot(n3)
		})
		w.hosts[n1].Heard, w.hosts[n3].Heard = time.Now(), time.Now()
		w.start()
		w.pass(time.Minute)
		w.wantSent("disable n1; enable n1")
		w.wantN1(oned.HostMonitored, false)
	})
}

func TestHostStaysOutOfUseIfSomebodyWantsThat(t *testing.T) {
	drain := func(w *world) {
		node := w.state.Nodes["n1"]
		node.Standby = true
		w.state.Nodes["n1"] = node
	}
	for name, c := range map[string]struct {
		before  oned.HostState
		while   func(*world) // it is off
		want    oned.HostState
		drained bool
	}{
		"disabled before":       {before: oned.HostDisabled, while: func(*world) {}, want: oned.HostDisabled},
		"offline before":        {before: oned.HostOffline, while: func(*world) {}, want: oned.HostOffline},
		"set offline meanwhile": {before: oned.HostMonitored, while: func(w *world) { w.hosts[n1].State = oned.HostOffline }, want: oned.HostOffline},
		"drained meanwhile":     {before: oned.HostMonitored, while: drain, want: oned.HostDisabled, drained: true},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.hosts[n1].State = c.before
				w.loseN1(time.Minute)
				w.forgetSent()
				w.change(time.Minute, func() { c.while(w) })
				w.change(time.Minute, func() { w.boot(n1) })
				w.wantSent("")
				w.wantN1(c.want, false)
				if w.hosts[n1].drained != c.drained {
					t.Errorf("marked as drained: %t", !c.drained)
				}
			})
		})
	}
}

func TestHostDoesNotStayOfflineAfterAnInterruption(t *testing.T) {
	for name, interrupt := range map[string]func(*world){
		"a failover": func(w *world) { w.start() },
		"a second loss": func(w *world) {
			w.change(time.Minute, func() { w.cutPower(n1) })
			w.wantN1(oned.HostDisabled, true)
			w.change(0, func() { w.boot(n1) })
		},
		"a second boot": func(w *world) { w.change(0, func() { w.boot(n1) }) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.loseN1(time.Minute)
				w.change(2500*time.Millisecond, func() { w.boot(n1) })
				w.wantN1(oned.HostOffline, true)
				interrupt(w)
				w.pass(time.Minute)
				w.wantN1(oned.HostMonitored, false)
			})
		})
	}
}

func TestUnfitHostIsNotEnabled(t *testing.T) {
	for want, spoil := range map[string]func(*world){
		"libvirt on n1 does not respond: connection refused": func(w *world) { w.hosts[n1].libvirtDown = true },
		"VM vm0 runs on n1, but OpenNebula lists it on n2":   func(w *world) { w.vms[0].runsOn = []int{n1, n2} },
		"OpenNebula does not enable it":                      func(w *world) { w.refuses["offline"] = "no" },
	} {
		inWorld(t, func(w *world) {
			w.addVM("RUNNING", n1)
			w.loseN1(time.Minute)
			w.change(10*time.Minute, func() {
				w.boot(n1)
				spoil(w)
			})
			w.wantN1(oned.HostDisabled, true)
			w.wantReason("*" + want + "*")
		})
	}
}

func TestMarksOfAnEarlierVolumeAreRemoved(t *testing.T) {
	inWorld(t, func(w *world) {
		for _, h := range w.hosts {
			h.Lost, h.State = true, oned.HostDisabled
		}
		w.hosts[n2].State = oned.HostMonitored
		w.hosts[n3].live = core.LiveSuspect
		w.start()
		w.pass(5 * time.Second)
		w.wantSent("enable n1")
		w.change(5*time.Second, func() { w.hosts[n3].live = core.LiveOnline })
		w.wantSent("enable n3")
		for _, h := range w.hosts {
			if h.Lost || h.drained {
				t.Errorf("%s is still marked", h.Name)
			}
		}
	})
}

func TestNoAlarmWhileTheOnlyOtherHostsReturn(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.start()
		w.change(1500*time.Millisecond, func() {
			w.boot(n2)
			w.boot(n3)
		})
		w.change(time.Minute, func() { w.cutPower(n1) })
		if events := w.events(); len(events) != 1 {
			t.Errorf("events: %q", events)
		}
		w.wantReason("1 VM of n1 runs again on n2 after *")
	})
}

func TestHostOfALossBeforeARollbackIsStillLookedAfter(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.addVM("RUNNING", n3)
		w.change(time.Second, func() {
			w.cutPower(n1)
			w.boot(n3)
		})
		w.change(time.Second, w.turnBack)
		w.storeUnconfirmed() // even then
		w.start()
		w.pass(time.Minute)
		w.wantSent("disable n1; offline n3; enable n3")
	})
}

func TestVMsOfARebootedHostWithoutLibvirtAreNamed(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.start()
		w.pass(time.Second)
		w.change(5*time.Minute, func() {
			w.boot(n1)
			w.hosts[n1].libvirtDown = true
		})
		w.wantReason("1 VM of n1 may be down*libvirt on n1 does not respond*")
	})
}

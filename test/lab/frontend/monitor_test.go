package main

import (
	"strings"
	"testing"
	"time"
)

const longSilence = 3 * time.Minute

// inSlowSite is inSite with a host "a" that runs guest 0, and whose agent is started again as late as in OpenNebula.
func inSlowSite(t *testing.T, test func(s *site)) {
	t.Helper()
	inSite(t, []string{"a"}, func(s *site) {
		s.call("one.host.update", 0, "LAB_SILENCE = "+longSilence.String(), 1)
		s.call("one.vm.allocate", "NAME = web\nLAB_SHUTDOWN = 1h", false)
		time.Sleep(3 * monitorInterval)
		s.is(0, stateActive, lcmRunning, "a")
		test(s)
	})
}

// responds checks that the response to a call contains a text.
func (s *site) responds(want, method string, args ...any) {
	s.t.Helper()
	if got := s.call(method, args...); !strings.Contains(got, want) {
		s.t.Errorf("%s %v: expected %s in %s", method, args, want, got)
	}
}

func TestAgentIsStartedLateAfterAReboot(t *testing.T) {
	for name, postpone := range map[string]func(*site){
		"disable and enable": func(s *site) { s.call("one.host.status", 0, 1); s.call("one.host.status", 0, 0) },
		"update":             func(s *site) { s.call("one.host.update", 0, "MARK = yes", 1) },
		"deployment":         func(s *site) { s.call("one.vm.allocate", "NAME = new", false) },
		"start of oned":      func(s *site) { s.end(); s.open() },
	} {
		t.Run(name, func(t *testing.T) {
			inSlowSite(t, func(s *site) {
				s.reboot("a")
				time.Sleep(longSilence / 2)
				postpone(s)
				time.Sleep(longSilence - monitorInterval)
				s.responds("<STATE>2</STATE>", "one.host.info", 0)
				s.is(0, stateActive, lcmRunning, "a")
				time.Sleep(3 * monitorInterval)
				s.is(0, statePoweroff, lcmInit, "a")
			})
		})
	}
}

func TestOfflineAndEnableStartTheAgent(t *testing.T) {
	inSlowSite(t, func(s *site) {
		s.reboot("a")
		s.call("one.host.status", 0, 2)
		s.call("one.host.status", 0, 0)
		s.responds("<STATE>0</STATE>", "one.host.info", 0)
		s.responds("<MAX_MEM>0</MAX_MEM>", "one.host.info", 0)
		time.Sleep(monitorInterval)
		s.responds("<STATE>2</STATE>", "one.host.info", 0)
		s.responds("<MAX_MEM>67108864</MAX_MEM>", "one.host.info", 0)
		s.is(0, statePoweroff, lcmInit, "a")
	})
}

func TestHostThatDoesNotRespondAfterEnableIsInError(t *testing.T) {
	inSlowSite(t, func(s *site) {
		s.kill("a")
		s.call("one.host.status", 0, 2)
		s.call("one.host.status", 0, 0)
		time.Sleep(monitorInterval)
		s.reboot("a")
		time.Sleep(longSilence - 2*monitorInterval)
		s.responds("<STATE>3</STATE>", "one.host.info", 0)
		time.Sleep(3 * monitorInterval)
		s.responds("<STATE>2</STATE>", "one.host.info", 0)
	})
}

func TestOfflineHostHasNoValuesAndTakesNoVM(t *testing.T) {
	inSite(t, []string{"a"}, func(s *site) {
		s.call("one.host.status", 0, 2)
		time.Sleep(2 * hostSilence)
		s.responds("<CAPACITY></CAPACITY>", "one.hostpool.monitoring")
		s.call("one.vm.allocate", "NAME = web", true)
		s.responds("offline", "one.vm.deploy", 0, 0, false, sharedDatastore, "")
		s.call("one.host.status", 0, 1)
		s.call("one.host.status", 0, 0) // it has no capacity yet
		s.responds("<STATE>0</STATE>", "one.host.info", 0)
	})
}

func TestEndedVMIsNoticedLate(t *testing.T) {
	inSlowSite(t, func(s *site) {
		_, _ = s.obey(t.Context(), "a", "stop 0")
		time.Sleep(noticeDelay - monitorInterval)
		s.is(0, stateActive, lcmRunning, "a")
		time.Sleep(2 * monitorInterval)
		s.is(0, statePoweroff, lcmInit, "a")
	})
}

func TestOnlyAnAgentEndsAnInterruptedTermination(t *testing.T) {
	inSlowSite(t, func(s *site) {
		s.call("one.vm.action", "terminate", 0)
		s.end()
		s.reboot("a")
		s.open()
		time.Sleep(longSilence / 2)
		s.is(0, stateActive, lcmShutdown, "a")
		time.Sleep(longSilence)
		s.is(0, stateDone, lcmInit, "a")
		s.responds("<VM_POOL></VM_POOL>", "one.vmpool.info")
		s.responds("<VMS></VMS>", "one.host.info", 0)
	})
}

func TestMeasuredValuesAreNotInThePoolOfHosts(t *testing.T) {
	inSite(t, []string{"a", "b"}, func(s *site) {
		const busy = "<FREE_CPU><![CDATA[50]]></FREE_CPU>"
		s.call("one.host.update", 0, "LAB_USED_CPU = 6350", 1)
		time.Sleep(monitorInterval)
		s.responds(busy, "one.host.info", 0)
		s.responds(busy, "one.hostpool.monitoring")
		if got := s.call("one.hostpool.info"); strings.Contains(got, "FREE_CPU") {
			t.Errorf("the pool has measured values: %s", got)
		}
		s.call("one.vm.allocate", `SCHED_REQUIREMENTS = "FREE_CPU > 60"`, false)
		time.Sleep(monitorInterval)
		s.is(0, stateActive, lcmRunning, "b")
	})
}

func TestOnlyARunningAgentReports(t *testing.T) {
	var host kvmHost
	for _, c := range []struct{ order, want string }{
		{orderReport, "error"}, {orderList, "ok"}, {orderStartAgent, "ok"}, {orderReport, "ok"}, {orderStopAgent, "ok"}, {orderReport, "error"},
	} {
		if got := host.obey([]string{c.order}); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %s, expected %s", c.order, got, c.want)
		}
	}
}

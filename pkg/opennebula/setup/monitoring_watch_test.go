package setup

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestIncompleteMonitoringIsAnError(t *testing.T) {
	accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		m := newMonitored(t)
		return m.Daemon, m.cloud, func() error {
			_, err := m.readMonitoring(t.Context(), "one")
			return err
		}
	})
}

// TestHostWithoutData: the default period is the least that a host gets, and an operator's wish outranks a reason that
// ends by itself.
func TestHostWithoutData(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*monitored)
		faulty bool
		exempt string
	}{
		"for an hour": {change: func(*monitored) {}, faulty: true},
		"for less than two default periods": {change: func(m *monitored) {
			m.conf, m.cloud.Host(3).Heard = "MONITOR_HOST = 10", time.Now().Add(-2*defaultDataPeriod)
		}},
		"the front-end has just stopped": {func(m *monitored) { m.cluster.StopService() }, true, justStarted},
		"drained, after a failover": {func(m *monitored) {
			m.setGrant(core.PhaseRunning, "n2")
			m.cluster.Change(func(s *core.State) {
				accesstest.SetNode(s, core.Node{Name: "n3", State: core.NodeOnline, Standby: true})
			})
		}, true, "it is drained"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newMonitored(t)
			m.cloud.Host(3).NoAgent = true
			c.change(m)
			if got := accesstest.Must(m.readMonitoring(t.Context(), "one"))[2]; (got.fault != "") != c.faulty || got.exempt != c.exempt {
				t.Errorf("%+v", got)
			}
		})
	}
}

func TestHostOfANewClusterHasNotJustBooted(t *testing.T) {
	if got := exemptFromMonitoring(&core.State{}, core.View{}, core.Time(time.Minute), oned.Host{Name: "kvm1"}); got != "" {
		t.Errorf("without a known boot: %q", got)
	}
}

// TestWhenAReadingIsFinal: only a final reading may report that the fault is over.
func TestWhenAReadingIsFinal(t *testing.T) {
	for name, c := range map[string]struct {
		host  hostMonitoring
		final bool
	}{
		"it is monitored":                {hostMonitoring{}, true},
		"it is monitored after its boot": {hostMonitoring{exempt: justBooted}, true},
		"it is drained":                  {hostMonitoring{fault: "is in state error", exempt: "it is drained"}, true},
		"a new fault":                    {hostMonitoring{fault: "is in state error"}, false},
		"a fault after its boot":         {hostMonitoring{fault: "is in state error", exempt: justBooted}, false},
		"a fault after a failover":       {hostMonitoring{fault: "sends no monitoring data", exempt: justStarted}, false},
	} {
		var w monitoringWatch
		if found, final := w.update("one", []hostMonitoring{c.host}, time.Now()); final != c.final || found.Count > 0 || len(w.unmonitored()) > 0 {
			t.Errorf("%s: %+v, final: %t", name, found, final)
		}
	}
}

func TestReportOfManyUnmonitoredHosts(t *testing.T) {
	hosts := []hostMonitoring{{}}
	for id := 1; id <= maxNamedHosts+2; id++ {
		hosts = append(hosts, hostMonitoring{Host: oned.Host{ID: id, Name: fmt.Sprint("kvm", id)}, fault: "is in state error"})
	}
	var w monitoringWatch
	began := time.Now()
	w.update("one", hosts, began)
	if w.hasLasted("one", 1, began.Add(unmonitoredAfter-time.Second)) {
		t.Error("a new fault has lasted")
	}
	found, _ := w.update("one", hosts, began.Add(unmonitoredAfter))
	if found.Count != maxNamedHosts+2 || len(found.Hosts) != maxNamedHosts || found.Monitored != 1 || found.Reason != "kvm1 is in state error" {
		t.Errorf("%+v", found)
	}
}

// TestOutageDoesNotEndAFault: the host is no better because OpenNebula does not respond.
func TestOutageDoesNotEndAFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitored(t)
		m.cloud.Host(3).State = oned.HostError
		m.watchFor(t, 2*unmonitoredAfter)
		accesstest.WatchSteps(m.Daemon, m.cloud).Fail("client")
		if found := m.watchFor(t, monitoringEvery); found.Count != 1 || m.faultEvents() != "unmonitored" {
			t.Errorf("%+v; events %q", found, m.faultEvents())
		}
	})
}

func TestMonitoringIsNotWatchedBeforeTheSetup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		steps := accesstest.WatchSteps(s.Daemon, cloud)
		s.watchMonitoring(accesstest.Within(t, 3*monitoringEvery))
		if steps.Take("client") > 0 {
			t.Error("OpenNebula was read")
		}
	})
}

// TestFaultThatIsNotRecorded: only an unexpected failure is worth a warning.
func TestFaultThatIsNotRecorded(t *testing.T) {
	for name, c := range map[string]struct {
		level    int
		failing  string
		stopping bool
		warnings int
	}{
		"it is recorded":   {level: core.Level},
		"the commit fails": {level: core.Level, failing: "core.SetRow", warnings: 1},
		"the daemon stops": {level: core.Level, failing: "core.SetRow", stopping: true},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			cluster.Has.Level = c.level
			log := accesstest.CaptureLog(s.Daemon)
			accesstest.WatchSteps(s.Daemon, cloud).Fail(c.failing)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if c.stopping {
				cancel()
			}
			s.recordDrivers(ctx, "one", []string{"one_tm ends"})
			if log.Warnings() != c.warnings {
				t.Errorf("%d warnings", log.Warnings())
			}
		})
	}
}

// TestWhichUnitsAreReported: only the holder of a starting front-end has units that explain a long start.
func TestWhichUnitsAreReported(t *testing.T) {
	const failedUnit = "mariadb.service loaded failed failed MariaDB\n"
	for name, c := range map[string]struct {
		change   func(*accesstest.Cluster)
		result   accesstest.CommandResult
		reported bool
	}{
		"a unit has failed":        {func(*accesstest.Cluster) {}, accesstest.CommandResult{Output: failedUnit}, true},
		"no unit has failed":       {func(*accesstest.Cluster) {}, accesstest.CommandResult{}, false},
		"systemctl fails":          {func(*accesstest.Cluster) {}, accesstest.CommandResult{Code: 1, Output: "unknown argument mariadb.service"}, false},
		"systemctl is interrupted": {func(*accesstest.Cluster) {}, accesstest.CommandResult{Output: failedUnit, Err: accesstest.ErrBroken}, false},
		"it starts elsewhere":      {func(c *accesstest.Cluster) { c.MoveTo("n3") }, accesstest.CommandResult{Output: failedUnit}, false},
		"it is stopped":            {(*accesstest.Cluster).StopService, accesstest.CommandResult{Output: failedUnit}, false},
		"it is not a front-end": {
			func(c *accesstest.Cluster) { c.ChangeSpec(func(spec *core.ServiceSpec) { spec.Probes = nil }) }, accesstest.CommandResult{Output: failedUnit}, false,
		},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, _ := newCloud(t, "")
			cluster.SetPhase(core.PhaseStarting)
			c.change(cluster)
			accesstest.RespondWith(s.Daemon, c.result.Code, c.result.Output, c.result.Err)
			s.watchUnits(accesstest.Within(t, unitsEvery+time.Second))
			if got := s.units.list(); (len(got) > 0) != c.reported {
				t.Errorf("%v", got)
			}
		})
	}
}

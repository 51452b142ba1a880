package setup

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// monitored is a front-end that has been set up. Its host n1 is lost, and n2 and n3 work.
type monitored struct {
	*Server
	cluster *accesstest.Cluster
	cloud   *accesstest.Oned
	conf    string // the lines of monitord.conf

	mu      sync.Mutex
	noLogin []string // hosts that refuse the front-end's key
}

func newMonitored(t *testing.T) *monitored {
	t.Helper()
	m := &monitored{}
	m.Server, m.cluster, m.cloud = newCloud(t, "")
	m.FrontEnds.Run = func(_ context.Context, _ core.ServiceName, _ oned.User, argv []string, _ io.Reader) (int, string, error) {
		m.mu.Lock()
		defer m.mu.Unlock()
		switch {
		case slices.Equal(argv, readDataPeriod):
			return 0, m.conf, nil
		case slices.Contains(m.noLogin, argv[len(argv)-2]) || argv[len(argv)-2] == "n1":
			return 255, "Permission denied (publickey)", nil
		}
		_, marker, _ := strings.Cut(argv[len(argv)-1], "echo ")
		return 0, marker, nil
	}
	err := m.CommitChange(t.Context(), func(s *core.State) (core.Command, error) { return opennebula.Setups.Put(s, "one", opennebula.Setup{}) })
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func (m *monitored) refuseLogins(hosts ...string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noLogin = hosts
}

// watchFor runs the watch for some time, and returns its result.
func (m *monitored) watchFor(t *testing.T, d time.Duration) opennebula.Unmonitored {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d+time.Second)
	defer cancel()
	m.watchMonitoring(ctx)
	return m.monitoring.unmonitored()["one"]
}

// faultEvents returns the kinds of the events after the front-end's grant.
func (m *monitored) faultEvents() string {
	var kinds []string
	for _, e := range m.cluster.State().History[1:] {
		kinds = append(kinds, string(e.Kind))
	}
	return strings.Join(kinds, " ")
}

func failedChecks(checks []api.Check) []string {
	var failed []string
	for _, check := range checks {
		if !check.OK {
			failed = append(failed, check.What+": "+check.Text)
		}
	}
	return failed
}

// TestUnmonitoredHosts: the status, the check and the doctor report the same hosts.
func TestUnmonitoredHosts(t *testing.T) {
	const inError, noData = "n3 is in state error", "n3 sends no monitoring data, although its state is on"
	broken := func(m *monitored) { m.cloud.Hosts[2].State = oned.HostError }
	noAgent := func(m *monitored) { m.cloud.Hosts[2].NoAgent = true } // for an hour
	bootedBefore := func(ago time.Duration) func(*monitored) {
		return func(m *monitored) {
			m.cluster.Change(func(s *core.State) {
				s.Machines = map[core.NodeName]core.Machine{"n3": {Booted: m.cluster.Now().Add(-ago)}}
			})
		}
	}
	guarded := func(live core.Liveness) func(*monitored) {
		return func(m *monitored) {
			m.cloud.Hosts[2].Name = "kvm"
			m.cluster.Change(func(s *core.State) { s.Spec.Hosts = []core.HostSpec{{Name: "kvm"}} })
			_ = m.CommitChange(context.Background(), func(s *core.State) (core.Command, error) { return opennebula.Guards.Put(s, "kvm", opennebula.Guard{}) })
			m.Facts = func(ctx context.Context) api.Facts {
				facts := m.cluster.Facts(ctx)
				facts.View.Hosts = map[core.NodeName]core.HostView{"kvm": {Live: live}}
				return facts
			}
		}
	}
	continuedBefore := func(ago time.Duration) func(*monitored) {
		return func(m *monitored) {
			m.cluster.Change(func(s *core.State) {
				s.History = append(s.History, core.Event{Kind: core.EventOutage, Service: "one", At: m.cluster.Now().Add(-ago)})
			})
		}
	}
	type changes []func(*monitored)
	for name, c := range map[string]struct {
		changes changes
		want    string
	}{
		"only the lost host is in error": {},
		"in error":                       {changes{broken}, inError},
		"never monitored":                {changes{func(m *monitored) { m.cloud.Hosts[2].State = oned.HostInit }}, "n3 is in state init"},
		"no agent":                       {changes{noAgent}, noData},
		"no agent, with a short period":  {changes{noAgent, func(m *monitored) { m.conf = " MONITOR_HOST = 60,\n" }}, noData},
		"a long period":                  {changes{noAgent, func(m *monitored) { m.conf = " MONITOR_HOST   = 3600,\n" }}, ""},
		"no data is stored":              {changes{noAgent, func(m *monitored) { m.cloud.StoresNone = true }}, ""},
		"the front-end has just started": {changes{noAgent, func(m *monitored) { m.setGrant(core.PhaseRunning, "n2") }}, ""},
		"its pause has just ended":       {changes{noAgent, continuedBefore(0)}, ""},
		"its pause ended long ago":       {changes{noAgent, continuedBefore(5 * time.Minute)}, noData},
		"disabled":                       {changes{func(m *monitored) { m.cloud.Hosts[2].State = oned.HostDisabled }}, ""},
		"offline":                        {changes{func(m *monitored) { m.cloud.Hosts[2].State = oned.HostOffline }}, ""},
		"lost":                           {changes{broken, func(m *monitored) { m.cluster.Live["n3"] = core.LiveDown }}, ""},
		"just booted":                    {changes{broken, bootedBefore(time.Minute)}, ""},
		"booted long ago":                {changes{broken, bootedBefore(bootGrace)}, inError},
		"a standalone host":              {changes{broken, guarded(core.LiveOnline)}, "kvm is in state error"},
		"a lost standalone host":         {changes{broken, guarded(core.LiveDown)}, ""},
		"drained": {changes{broken, func(m *monitored) {
			m.cluster.Change(func(s *core.State) {
				accesstest.SetNode(s, core.Node{Name: "n3", State: core.NodeOnline, Standby: true})
			})
		}}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMonitored(t)
				for _, change := range c.changes {
					change(m)
				}
				if found := m.watchFor(t, unmonitoredAfter); found.Count != 0 {
					t.Errorf("reported at once: %+v", found)
				}
				if found := m.watchFor(t, monitoringEvery); found.Reason != c.want {
					t.Errorf("the status has %+v, want %q", found, c.want)
				}
				usable, err := m.checkUsable(t.Context(), "one")
				if failed := failedChecks(usable.Checks); err != nil || len(failed) != min(1, len(c.want)) {
					t.Errorf("the check has %q, %v", failed, err)
				}
				if lines := m.doctor(t.Context()); len(lines) != 1 || lines[0].OK != (c.want == "") {
					t.Errorf("the doctor has %+v", lines)
				}
			})
		})
	}
}

func (m *monitored) setGrant(phase core.Phase, node core.NodeName) {
	m.cluster.Change(func(s *core.State) {
		s.Services = map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: node, Phase: phase, Since: m.cluster.Now()}}}
	})
}

// TestCheckOfNewHost: the setup often follows `onehost create` within seconds.
func TestCheckOfNewHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitored(t)
		m.cloud.Hosts[2].State = oned.HostInit
		usable, err := m.checkUsable(t.Context(), "one")
		if failed := failedChecks(usable.Checks); err != nil || failed != nil {
			t.Errorf("%q, %v", failed, err)
		}
		if lines := m.doctor(t.Context()); len(lines) != 1 || !strings.HasSuffix(lines[0].Text, "Not checked, because they are out of use or starting: n1 and n3") {
			t.Errorf("the doctor has %+v", lines)
		}
	})
}

// TestCheckLogsIn: OpenNebula shows a host as on while its agent runs, also if no driver can log in there.
func TestCheckLogsIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitored(t)
		m.refuseLogins("n3")
		usable, err := m.checkUsable(t.Context(), "one")
		failed := failedChecks(usable.Checks)
		if err != nil || len(failed) != 1 || !strings.HasPrefix(failed[0], "login n3: no VM can start on n3") || !strings.Contains(failed[0], "refuses oneadmin's key") {
			t.Errorf("%q, %v", failed, err)
		}
		m.cloud.Mute = true
		if lines := m.doctor(t.Context()); len(lines) != 2 || lines[0].OK || !strings.Contains(lines[0].Text, "can't be checked") || !lines[1].Note {
			t.Errorf("without a response of OpenNebula the doctor has %+v", lines)
		}
	})
}

// TestMonitoringEvents: the start and the end of the fault are each in the history once, also across a failover.
func TestMonitoringEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitored(t)
		m.cloud.Hosts[1].State, m.cloud.Hosts[2].State = oned.HostError, oned.HostRetry
		if found := m.watchFor(t, time.Hour); found.Monitored != 0 || !slices.Equal(found.Hosts, []string{"n2", "n3"}) {
			t.Errorf("%+v", found)
		}
		m.setGrant(core.PhaseRunning, "n3")
		if found := m.watchFor(t, time.Minute); found.Count != 0 {
			t.Errorf("a former holder reports %+v", found)
		}
		m.setGrant(core.PhaseRunning, "n2")
		m.cloud.Hosts[1].State = oned.HostInit
		m.watchFor(t, time.Hour)
		if got := m.faultEvents(); got != "unmonitored" {
			t.Errorf("after a failover: %q", got)
		}
		m.cloud.Hosts[1].State, m.cloud.Hosts[2].State = oned.HostMonitored, oned.HostMonitored
		if found := m.watchFor(t, time.Hour); found.Count != 0 || m.faultEvents() != "unmonitored monitored" {
			t.Errorf("after the repair: %+v, %q", found, m.faultEvents())
		}
	})
}

// TestDriverThatComesAndGoes: it is reported at once, and does not fill the history.
func TestDriverThatComesAndGoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitored(t)
		m.recordDrivers(t.Context(), "one", nil)
		m.recordDrivers(t.Context(), "one", []string{"one_tm ends"})
		if got := m.faultEvents(); got != "driver-failed" {
			t.Errorf("%q", got)
		}
		for range 24 * 60 {
			time.Sleep(30 * time.Second)
			m.recordDrivers(t.Context(), "one", []string{"one_tm ends"})
			time.Sleep(30 * time.Second)
			m.recordDrivers(t.Context(), "one", nil)
		}
		events := strings.Fields(m.faultEvents())
		if len(events) < 10 || len(events) > 30 || events[len(events)-1] != "driver-works" {
			t.Errorf("in one day: %q", events)
		}
		time.Sleep(faultWindow)
		for range 2 {
			time.Sleep(faultGap)
			m.recordDrivers(t.Context(), "one", []string{"one_tm ends"})
			m.recordDrivers(t.Context(), "one", nil)
		}
		if added := len(strings.Fields(m.faultEvents())) - len(events); added != 4 {
			t.Errorf("after a quiet day, two faults add %d events", added)
		}
	})
}

func TestFailedUnitOfStartingFrontEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitored(t)
		m.FrontEnds.Run = func(context.Context, core.ServiceName, oned.User, []string, io.Reader) (int, string, error) {
			return 0, "opennebula.service loaded failed failed OpenNebula Cloud Controller Daemon\n", nil
		}
		go m.watchUnits(t.Context())
		m.setGrant(core.PhaseStarting, "n2")
		time.Sleep(unitsAfter - time.Second)
		if failed := m.units.list(); len(failed) != 0 {
			t.Errorf("a usual start is checked: %v", failed)
		}
		time.Sleep(unitsEvery)
		if failed := m.units.list()["one"]; !slices.Equal(failed, []string{"opennebula.service"}) {
			t.Errorf("a long start: %v", failed)
		}
		m.setGrant(core.PhaseRunning, "n2")
		time.Sleep(unitsAfter + unitsEvery)
		if failed := m.units.list(); len(failed) != 0 {
			t.Errorf("after the start: %v", failed)
		}
	})
}

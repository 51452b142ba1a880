package setup

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// TestChecksOfOneHost: a host that is out of use fails no check, and the text does not claim that it works.
func TestChecksOfOneHost(t *testing.T) {
	const monitors, logsIn = "OpenNebula monitors it", "the front-end can log in and reach libvirt"
	for name, c := range map[string]struct {
		change            func(*monitored)
		monitoring, login string // empty: there is no such check
	}{
		"in use":          {func(*monitored) {}, monitors, logsIn},
		"without libvirt": {func(m *monitored) { m.cloud.Host(3).Driver = "lxc" }, monitors, ""},
		"new":             {func(m *monitored) { m.cloud.Host(3).State = oned.HostInit }, "OpenNebula is starting to monitor it", logsIn},
		"disabled":        {func(m *monitored) { m.cloud.Host(3).State = oned.HostDisabled }, "not checked, because it is disabled", logsIn},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newMonitored(t)
			c.change(m)
			checks := accesstest.Must(m.checkUsable(t.Context(), "one")).Checks
			for what, want := range map[string]string{"monitoring n3": c.monitoring, "login n3": c.login} {
				if got := checkOf(checks, what); got.OK != (want != "") || !strings.HasPrefix(got.Text, want) || (want == "" && got.Text != "") {
					t.Errorf("%s: %+v, want %q", what, got, want)
				}
			}
		})
	}
}

func TestHostThatIsInErrorFailsTheCheckAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMonitored(t)
		m.cloud.Host(3).State = oned.HostError
		usable := accesstest.Must(m.checkUsable(t.Context(), "one"))
		if checkOf(usable.Checks, "monitoring n3").OK || fmt.Sprint(usable.Unchecked) != "[n1]" {
			t.Errorf("%+v", usable)
		}
	})
}

// TestLoginsThatHang: the check returns in time, and does not blame the hosts that it has not tried.
func TestLoginsThatHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMemoryCloud(t)
		m.results["ssh"] = accesstest.CommandResult{Hangs: true}
		for id := 4; id <= 3*loginsAtOnce; id++ {
			m.cloud.AddHost(fmt.Sprint("kvm", id))
		}
		began := time.Now()
		checks := accesstest.Must(m.checkUsable(t.Context(), "one")).Checks
		if last := checks[len(checks)-1]; last.OK || !strings.HasPrefix(last.Text, "not tested") || time.Since(began) > usableTimeout {
			t.Errorf("%+v after %s", last, time.Since(began))
		}
	})
}

func TestDoctorReportsOnlyFrontEndsInUse(t *testing.T) {
	const works = "OpenNebula monitors each host that is in use, and the front-end can log in there"
	for name, c := range map[string]struct {
		change func(*monitored)
		want   []api.Check
	}{
		"all hosts work": {func(m *monitored) {
			m.cloud.Hosts = m.cloud.Hosts[1:]
		}, []api.Check{{What: "hosts of one", OK: true, Text: works}}},
		"before its setup": {change: func(m *monitored) { m.cluster.Has.Tables = nil }},
		"stopped":          {change: func(m *monitored) { m.cluster.StopService() }},
		"without hosts": {change: func(m *monitored) { // nothing else is needed then
			m.cloud.Hosts = nil
			accesstest.WatchSteps(m.Daemon, m.cloud).Fail("one.clusterpool.info", "one.hostpool.monitoring")
		}},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			m := newMonitored(t)
			c.change(m)
			if got := m.doctor(t.Context()); fmt.Sprint(got) != fmt.Sprint(c.want) {
				t.Errorf("%+v", got)
			}
		})
	}
}

// TestRefusedLoginOfADrainedHostFails: a new machine is drained or disabled, and its operator wants to know whether it works.
func TestRefusedLoginOfADrainedHostFails(t *testing.T) {
	accesstest.InBubble(t, "n3", func(t *testing.T) {
		m := newMonitored(t)
		m.cluster.Change(func(s *core.State) {
			accesstest.SetNode(s, core.Node{Name: "n3", State: core.NodeOnline, Standby: true})
		})
		m.refuseLogins("n3")
		if got := checkOf(accesstest.Must(m.checkUsable(t.Context(), "one")).Checks, "login n3"); got.OK || !strings.Contains(got.Text, "authorized_keys on n3") {
			t.Errorf("%+v", got)
		}
	})
}

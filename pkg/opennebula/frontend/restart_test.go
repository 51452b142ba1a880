package frontend

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// notRestarted is the warning about a Restarter that could not be created.
const notRestarted = "are not restarted"

// newRestartingCloud returns a front-end whose VMs keepone restarts. All its hosts work. Each Restarter creates one client.
func newRestartingCloud(t *testing.T) (*Server, *clouded, *fakeOned) {
	t.Helper()
	s, cluster, cloud := newCloud(t, "")
	cluster.live["n1"] = core.LiveOnline
	cloud.host(1).dead, cloud.host(1).state = false, oned.HostMonitored
	s.Cloud = func(service core.ServiceName) (restart.Cloud, error) { return s.frontEnd(service) }
	s.OwnView = func(core.State) core.View { return cluster.facts(t.Context()).View }
	s.ListDomains = func(context.Context) (libvirt.Domains, error) { return libvirt.Domains{7: false}, nil }
	putRow(t, s, opennebula.Setups, "one", opennebula.Setup{})
	return s, cluster, cloud
}

// TestOneRestarterForEachRun: two of them could start a VM twice, and an old one has an outdated login.
func TestOneRestarterForEachRun(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*clouded)
		started int
	}{
		"nothing changes":         {func(*clouded) {}, 0},
		"the front-end restarts":  {func(c *clouded) { c.changeService(func(s *core.Service) { s.Grant.Run++ }) }, 1},
		"the front-end stops":     {(*clouded).stopService, 0},
		"another setting changes": {func(c *clouded) { c.Change(func(s *core.State) { s.Document.Version++ }) }, 0},
		"the hosts change":        {func(c *clouded) { c.Change(func(s *core.State) { s.Spec.Hosts = []core.HostSpec{{Name: "kvm9"}} }) }, 1},
		"the password changes": {func(c *clouded) {
			c.changeSpec(func(s *core.ServiceSpec) {
				s.Probes = []core.ProbeSpec{{Kind: "opennebula", User: "oneadmin", Password: "another"}}
			})
		}, 1},
		"the front-end moves":  {func(c *clouded) { c.moveTo("n3") }, 0},
		"the hook takes over":  {func(c *clouded) { c.changeSpec(func(s *core.ServiceSpec) { s.Guests.ByHook = true }) }, 0},
		"the probe is removed": {func(c *clouded) { c.changeSpec(func(s *core.ServiceSpec) { s.Probes = nil }) }, 0},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newRestartingCloud(t)
			s.Cluster = busyCluster{s.Cluster}
			log, steps := captureLog(s), watchSteps(s, cloud)
			inBackground(t, s.KeepRestarting)
			time.Sleep(1500 * time.Millisecond)
			if started := steps.take("client"); started != 1 {
				t.Errorf("%d were started at first", started)
			}
			c.change(cluster)
			time.Sleep(2 * time.Second)
			if started := steps.take("client"); started != c.started || log.count(notRestarted) > 0 {
				t.Errorf("%d more were started; %d warnings", started, log.count(notRestarted))
			}
		})
	}
}

func TestRestarterWaitsForTheFrontEnd(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*clouded)
		failing  string
		warnings int
	}{
		"it is starting":     {change: func(c *clouded) { c.setPhase(core.PhaseStarting) }},
		"it runs elsewhere":  {change: func(c *clouded) { c.moveTo("n3") }},
		"there is no client": {func(*clouded) {}, "client", 1},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newRestartingCloud(t)
			c.change(cluster)
			log, steps := captureLog(s), watchSteps(s, cloud)
			steps.fail(c.failing)
			s.KeepRestarting(within(t, time.Second))
			if attempts := steps.take("client"); attempts != c.warnings || log.count(notRestarted) != c.warnings {
				t.Errorf("%d attempts, %d warnings", attempts, log.count(notRestarted))
			}
		})
	}
}

// TestNodeListsItsDomainsItself: that works also if the front-end can't log in there.
func TestNodeListsItsDomainsItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newRestartingCloud(t)
		respondWith(s, sshFailed, "", nil)
		domains, err := restartParts{s, "one"}.Domains(t.Context(), "n3", "n3")
		if err != nil || !domains.Has(7) {
			t.Errorf("%v, %v", domains, err)
		}
	})
}

// TestForecastOfEachFrontEnd: one without a prediction is listed with the reason, so that it does not look harmless.
func TestForecastOfEachFrontEnd(t *testing.T) {
	for name, c := range map[string]struct {
		service core.ServiceName
		stopped bool
		failing string
		want    string
	}{
		"all front-ends":     {want: "one:"},
		"this front-end":     {service: "one", want: "one:"},
		"another service":    {service: "other"},
		"it is stopped":      {stopped: true, want: "one:one is not running"},
		"there is no client": {failing: "client", want: "one:" + errBroken.Error()},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newRestartingCloud(t)
			if c.stopped {
				cluster.stopService()
			}
			watchSteps(s, cloud).fail(c.failing)
			var got []string
			for _, f := range must(s.forecast(t.Context(), root, opennebula.ForecastRequest{Node: "n3", Service: c.service}, nil)) {
				got = append(got, fmt.Sprint(f.Service, ":", f.Unknown))
			}
			if strings.Join(got, ", ") != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

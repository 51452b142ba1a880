package vmpower

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// TestResultOfEndLogins: the Restarter trusts a count of 0, so an unclear result is -1.
func TestResultOfEndLogins(t *testing.T) {
	for name, c := range map[string]struct {
		result accesstest.CommandResult
		count  int
		fails  string
	}{
		"two processes":         {accesstest.CommandResult{Output: "2\n"}, 2, ""},
		"other output":          {accesstest.CommandResult{Output: "warning\n0\n"}, -1, ""},
		"the script fails":      {accesstest.CommandResult{Code: 1, Output: "0\n"}, -1, "exit code 1"},
		"the container is gone": {accesstest.CommandResult{Code: -1, Err: accesstest.ErrBroken}, -1, accesstest.ErrBroken.Error()},
	} {
		s := &Server{Daemon: &access.Daemon{}}
		accesstest.RespondWith(s.Daemon, c.result.Code, c.result.Output, c.result.Err)
		count, err := restartParts{s, "one"}.EndLogins(t.Context(), "n1")
		if count != c.count || !accesstest.ErrorContains(err, c.fails) || errors.Is(err, accesstest.ErrBroken) != (c.result.Err != nil) {
			t.Errorf("%s: %d, %v", name, count, err)
		}
	}
}

// notRestarted is the warning about a Restarter that could not be created.
const notRestarted = "are not restarted"

// newRestartingCloud returns a front-end whose VMs keepone restarts. All its hosts work. Each Restarter creates one client.
func newRestartingCloud(t *testing.T) (*Server, *accesstest.Cluster, *accesstest.Oned) {
	t.Helper()
	s, cluster, cloud := newCloud(t, "")
	accesstest.EnableRestarts(t, s.Daemon, cluster, cloud)
	return s, cluster, cloud
}

// TestOneRestarterForEachRun: two of them could start a VM twice, and an old one has an outdated login.
func TestOneRestarterForEachRun(t *testing.T) {
	for name, c := range map[string]struct {
		change  func(*accesstest.Cluster)
		started int
	}{
		"nothing changes":         {func(*accesstest.Cluster) {}, 0},
		"the front-end restarts":  {func(c *accesstest.Cluster) { c.ChangeService(func(s *core.Service) { s.Grant.Run++ }) }, 1},
		"the front-end stops":     {(*accesstest.Cluster).StopService, 0},
		"another setting changes": {func(c *accesstest.Cluster) { c.Change(func(s *core.State) { s.Document.Version++ }) }, 0},
		"the hosts change": {func(c *accesstest.Cluster) {
			c.Change(func(s *core.State) { s.Spec.Hosts = []core.HostSpec{{Name: "kvm9"}} })
		}, 1},
		"the password changes": {func(c *accesstest.Cluster) {
			c.ChangeSpec(func(s *core.ServiceSpec) {
				s.Probes = []core.ProbeSpec{{Kind: "opennebula", User: "oneadmin", Password: "another"}}
			})
		}, 1},
		"the front-end moves":  {func(c *accesstest.Cluster) { c.MoveTo("n3") }, 0},
		"the hook takes over":  {func(c *accesstest.Cluster) { c.ChangeSpec(func(s *core.ServiceSpec) { s.Guests.ByHook = true }) }, 0},
		"the probe is removed": {func(c *accesstest.Cluster) { c.ChangeSpec(func(s *core.ServiceSpec) { s.Probes = nil }) }, 0},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newRestartingCloud(t)
			s.Cluster = accesstest.BusyCluster{Cluster: s.Cluster}
			log, steps := accesstest.CaptureLog(s.Daemon), accesstest.WatchSteps(s.Daemon, cloud)
			accesstest.InBackground(t, s.KeepRestarting)
			time.Sleep(1500 * time.Millisecond)
			if started := steps.Take("client"); started != 1 {
				t.Errorf("%d were started at first", started)
			}
			c.change(cluster)
			time.Sleep(2 * time.Second)
			if started := steps.Take("client"); started != c.started || log.Count(notRestarted) > 0 {
				t.Errorf("%d more were started; %d warnings", started, log.Count(notRestarted))
			}
		})
	}
}

func TestRestarterWaitsForTheFrontEnd(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*accesstest.Cluster)
		failing  string
		warnings int
	}{
		"it is starting":     {change: func(c *accesstest.Cluster) { c.SetPhase(core.PhaseStarting) }},
		"it runs elsewhere":  {change: func(c *accesstest.Cluster) { c.MoveTo("n3") }},
		"there is no client": {func(*accesstest.Cluster) {}, "client", 1},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newRestartingCloud(t)
			c.change(cluster)
			log, steps := accesstest.CaptureLog(s.Daemon), accesstest.WatchSteps(s.Daemon, cloud)
			steps.Fail(c.failing)
			s.KeepRestarting(accesstest.Within(t, time.Second))
			if attempts := steps.Take("client"); attempts != c.warnings || log.Count(notRestarted) != c.warnings {
				t.Errorf("%d attempts, %d warnings", attempts, log.Count(notRestarted))
			}
		})
	}
}

// TestNodeListsItsDomainsItself: that works also if the front-end can't log in there.
func TestNodeListsItsDomainsItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newRestartingCloud(t)
		accesstest.RespondWith(s.Daemon, accesstest.SshFailed, "", nil)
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
		"there is no client": {failing: "client", want: "one:" + accesstest.ErrBroken.Error()},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newRestartingCloud(t)
			if c.stopped {
				cluster.StopService()
			}
			accesstest.WatchSteps(s.Daemon, cloud).Fail(c.failing)
			var got []string
			for _, f := range accesstest.Must(s.forecast(t.Context(), accesstest.Root, opennebula.ForecastRequest{Node: "n3", Service: c.service}, nil)) {
				got = append(got, fmt.Sprint(f.Service, ":", f.Unknown))
			}
			if strings.Join(got, ", ") != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

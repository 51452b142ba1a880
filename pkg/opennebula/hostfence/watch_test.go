package hostfence

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

// newLostHost returns a front-end that has lost kvm1, a standalone host without a guard.
func newLostHost(t *testing.T) (*Server, *accesstest.Cluster, *accesstest.Oned) {
	t.Helper()
	s, cluster, cloud := newCloud(t, "")
	accesstest.AddLostHost(cluster, cloud)
	return s, cluster, cloud
}

// TestWatchBeforeAFence: the host must be silent for a whole watch, during which the front-end could have heard it.
func TestWatchBeforeAFence(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Server, *accesstest.Cluster, *accesstest.Oned)
		takes  time.Duration
		fails  string
	}{
		"silent for an hour":          {change: func(*Server, *accesstest.Cluster, *accesstest.Oned) {}, takes: hostWatch},
		"heard a moment ago":          {change: func(_ *Server, _ *accesstest.Cluster, o *accesstest.Oned) { o.Host(4).Heard = time.Now() }, takes: hostSilence},
		"a short monitoring interval": {change: func(_ *Server, _ *accesstest.Cluster, o *accesstest.Oned) { o.Interval = 2 }, takes: 8 * time.Second},
		"the network is interrupted": {
			change: func(_ *Server, c *accesstest.Cluster, _ *accesstest.Oned) {
				time.AfterFunc(11*time.Second, func() { c.SetLost("no carrier") })
				time.AfterFunc(29*time.Second, func() { c.SetLost("") })
			},
			takes: 30*time.Second + hostWatch,
		},
		"the password is wrong":  {change: func(_ *Server, _ *accesstest.Cluster, o *accesstest.Oned) { o.Refuse = 256 }, takes: doubtTimeout, fails: "login refused"},
		"the user sees no hosts": {change: func(_ *Server, _ *accesstest.Cluster, o *accesstest.Oned) { o.Group = 1 }, fails: "oneuser addgroup"},
		"there is no leader":     {change: func(s *Server, _ *accesstest.Cluster, _ *accesstest.Oned) { accesstest.LoseQuorum(s.Daemon) }, takes: doubtTimeout, fails: "there is no leader"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newLostHost(t)
			c.change(s, cluster, cloud)
			began := time.Now()
			err := s.checkLost(t.Context(), "one", "kvm1")
			if !accesstest.ErrorContains(err, c.fails) || time.Since(began) != c.takes {
				t.Errorf("%v after %s, want %q after %s", err, time.Since(began), c.fails, c.takes)
			}
		})
	}
}

func TestInterruptedWatchPermitsNoFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newLostHost(t)
		if err := s.checkLost(accesstest.Within(t, time.Second), "one", "kvm1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

// TestFailedReadingIsNoSilence: a front-end that can't read its monitoring data knows nothing about the host.
func TestFailedReadingIsNoSilence(t *testing.T) {
	accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		s, _, cloud := newLostHost(t)
		client := accesstest.Must(s.Client("one"))
		return s.Daemon, cloud, func() error {
			_, err := s.listen(t.Context(), client, "one", "kvm1")
			return err
		}
	})
}

// TestNewestDataOfAHost: the data of its VMs arrives more often than its own, and a VM may be deleted at any time.
func TestNewestDataOfAHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newLostHost(t)
		ofHost := time.Now().Add(-10 * time.Minute)
		cloud.Host(4).Heard = ofHost
		cloud.Add(4, oned.LCMUnknown).Polled = ofHost.Add(time.Minute)
		cloud.Add(4, oned.LCMUnknown).Polled = ofHost.Add(-time.Minute)
		client, steps := accesstest.Must(s.Client("one")), accesstest.WatchSteps(s.Daemon, cloud)
		listen := func() reconcile.Facts { return accesstest.Must(s.listen(t.Context(), client, "one", "kvm1")) }
		if got := listen().HeardFrom("kvm1"); !got.Equal(ofHost.Add(time.Minute)) {
			t.Errorf("heard at %s", got)
		}
		steps.Fail("one.vm.info")
		if got := listen().HeardFrom("kvm1"); !got.Equal(ofHost) {
			t.Errorf("without its VMs, heard at %s", got)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		accesstest.Intercept(s.Daemon, cloud, func(step string) error {
			if step == "one.vm.info" {
				cancel()
				return accesstest.ErrBroken
			}
			return nil
		})
		if _, err := s.listen(ctx, client, "one", "kvm1"); err == nil {
			t.Error("an interrupted reading counts as complete")
		}
	})
}

// TestCheckOfANode: the login is left out only if a leader's view shows that no power-off will follow.
func TestCheckOfANode(t *testing.T) {
	for name, c := range map[string]struct {
		node   core.NodeName
		quorum bool
		logins int
	}{
		"it is heard":               {"n3", true, 0},
		"it is silent":              {"n1", true, 1},
		"a proof, without a leader": {"n1", false, 1},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, _ := newCloud(t, "")
			if !c.quorum {
				cluster.Change(func(state *core.State) { accesstest.Fenced(state, c.node, state.Now) })
			}
			accesstest.ChangeFacts(s.Daemon, func(f *api.Facts) { f.Quorum = c.quorum })
			var logins atomic.Int64
			accesstest.RespondToLogins(s.Daemon, string(c.node), func() int {
				logins.Add(1)
				return accesstest.SshFailed
			})
			err := s.checkLost(t.Context(), "one", c.node)
			if (err == nil) != c.quorum || int(logins.Load()) != c.logins {
				t.Errorf("%v after %d logins", err, logins.Load())
			}
		})
	}
}

func TestWaitForTheNetworkEnds(t *testing.T) {
	for patience, want := range map[time.Duration]time.Duration{time.Hour: doubtTimeout, time.Second / 2: time.Second / 2} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster, _ := newCloud(t, "")
			cluster.SetLost("no carrier")
			began := time.Now()
			if err := s.checkNetwork(accesstest.Within(t, patience), "one", "n1"); !rpc.IsRefused(err) || time.Since(began) != want {
				t.Errorf("%v after %s, want %s", err, time.Since(began), want)
			}
		})
	}
}

func TestNodeIsLostIfTheRepeatedLoginFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _ := newCloud(t, "")
		cluster.SetLost("no carrier")
		time.AfterFunc(time.Minute, func() { cluster.SetLost("") })
		accesstest.RespondToLogins(s.Daemon, "n1", func() int { return accesstest.SshFailed })
		if err := s.checkLost(t.Context(), "one", "n1"); err != nil {
			t.Error(err)
		}
	})
}

// TestEarlyLoginIsShared: the Restarter announces a fence in each of its passes.
func TestEarlyLoginIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		steps := accesstest.WatchSteps(s.Daemon, cloud)
		for _, step := range []struct {
			after   time.Duration
			machine core.NodeName
			logins  int
		}{{0, "n1", 1}, {0, "n3", 1}, {time.Second, "n1", 0}, {earlyLoginValid, "n1", 1}} {
			time.Sleep(step.after)
			s.PrepareFence(t.Context(), "one", step.machine)
			synctest.Wait()
			if got := steps.Take("ssh"); got != step.logins {
				t.Errorf("%+v: %d logins", step, got)
			}
		}
	})
}

// TestNameForTheLogin: a login with a wrong name fails, and a machine that runs would be powered off.
func TestNameForTheLogin(t *testing.T) {
	for name, c := range map[string]struct {
		machine           core.NodeName
		hostName, failing string
		want              string
	}{
		"from OpenNebula":           {machine: "n1", want: "n1.example.org"},
		"from the cluster document": {machine: "n1", hostName: "kvm-a", want: "kvm-a"},
		"OpenNebula fails":          {machine: "n1", failing: "one.hostpool.info", want: "n1"},
		"there is no client":        {machine: "n1", failing: "client", want: "n1"},
		"the machine was removed":   {machine: "n9", want: "n9"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			cloud.Host(1).Name, cluster.Has.Spec.Nodes[0].HostName = "n1.example.org", c.hostName
			accesstest.WatchSteps(s.Daemon, cloud).Fail(c.failing)
			if got := s.nameInOpenNebula(t.Context(), "one", c.machine); got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

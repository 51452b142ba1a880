package frontend

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

// newLostHost returns a front-end that has lost kvm1, a standalone host without a guard.
func newLostHost(t *testing.T) (*Server, *clouded, *fakeOned) {
	t.Helper()
	s, cluster, cloud := newCloud(t, "")
	cluster.Change(func(state *core.State) { state.Spec.Hosts = []core.HostSpec{{Name: "kvm1", BMC: &core.BMCSpec{}}} })
	cloud.hosts = append(cloud.hosts, &onedHost{id: 4, name: "kvm1", state: oned.HostError, dead: true})
	return s, cluster, cloud
}

// TestWatchBeforeAFence: the host must be silent for a whole watch, during which the front-end could have heard it.
func TestWatchBeforeAFence(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Server, *clouded, *fakeOned)
		takes  time.Duration
		fails  string
	}{
		"silent for an hour":          {change: func(*Server, *clouded, *fakeOned) {}, takes: hostWatch},
		"heard a moment ago":          {change: func(_ *Server, _ *clouded, o *fakeOned) { o.host(4).heard = time.Now() }, takes: hostSilence},
		"a short monitoring interval": {change: func(_ *Server, _ *clouded, o *fakeOned) { o.interval = 2 }, takes: 8 * time.Second},
		"the network is interrupted": {
			change: func(_ *Server, c *clouded, _ *fakeOned) {
				time.AfterFunc(11*time.Second, func() { c.setLost("no carrier") })
				time.AfterFunc(29*time.Second, func() { c.setLost("") })
			},
			takes: 30*time.Second + hostWatch,
		},
		"the password is wrong":  {change: func(_ *Server, _ *clouded, o *fakeOned) { o.refuse = 256 }, takes: doubtTimeout, fails: "login refused"},
		"the user sees no hosts": {change: func(_ *Server, _ *clouded, o *fakeOned) { o.group = 1 }, fails: "oneuser addgroup"},
		"there is no leader":     {change: func(s *Server, _ *clouded, _ *fakeOned) { loseQuorum(s) }, takes: doubtTimeout, fails: "there is no leader"},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newLostHost(t)
			c.change(s, cluster, cloud)
			began := time.Now()
			err := s.checkLost(t.Context(), "one", "kvm1")
			if !errorContains(err, c.fails) || time.Since(began) != c.takes {
				t.Errorf("%v after %s, want %q after %s", err, time.Since(began), c.fails, c.takes)
			}
		})
	}
}

func TestInterruptedWatchPermitsNoFence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newLostHost(t)
		if err := s.checkLost(within(t, time.Second), "one", "kvm1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

// TestFailedReadingIsNoSilence: a front-end that can't read its monitoring data knows nothing about the host.
func TestFailedReadingIsNoSilence(t *testing.T) {
	breakEachStep(t, func(t *testing.T) (*Server, *fakeOned, func() error) {
		s, _, cloud := newLostHost(t)
		r := must(s.newRepair("one", "", nil))
		return s, cloud, func() error {
			_, err := r.listen(t.Context(), "kvm1")
			return err
		}
	})
}

// TestNewestDataOfAHost: the data of its VMs arrives more often than its own, and a VM may be deleted at any time.
func TestNewestDataOfAHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newLostHost(t)
		ofHost := time.Now().Add(-10 * time.Minute)
		cloud.host(4).heard = ofHost
		cloud.add(4, oned.LCMUnknown).polled = ofHost.Add(time.Minute)
		cloud.add(4, oned.LCMUnknown).polled = ofHost.Add(-time.Minute)
		r, steps := must(s.newRepair("one", "", nil)), watchSteps(s, cloud)
		listen := func() reconcile.Facts { return must(r.listen(t.Context(), "kvm1")) }
		if got := listen().HeardFrom("kvm1"); !got.Equal(ofHost.Add(time.Minute)) {
			t.Errorf("heard at %s", got)
		}
		steps.fail("one.vm.info")
		if got := listen().HeardFrom("kvm1"); !got.Equal(ofHost) {
			t.Errorf("without its VMs, heard at %s", got)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		intercept(s, cloud, func(step string) error {
			if step == "one.vm.info" {
				cancel()
				return errBroken
			}
			return nil
		})
		if _, err := r.listen(ctx, "kvm1"); err == nil {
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
		inBubble(t, name, func(t *testing.T) {
			s, cluster, _ := newCloud(t, "")
			if !c.quorum {
				cluster.Change(func(state *core.State) { fenced(state, c.node, state.Now) })
			}
			changeFacts(s, func(f *op.Facts) { f.Quorum = c.quorum })
			var logins atomic.Int64
			respondToLogins(s, string(c.node), func() int {
				logins.Add(1)
				return sshFailed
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
			cluster.setLost("no carrier")
			began := time.Now()
			if err := s.checkNetwork(within(t, patience), "one", "n1"); !api.IsRefused(err) || time.Since(began) != want {
				t.Errorf("%v after %s, want %s", err, time.Since(began), want)
			}
		})
	}
}

func TestNodeIsLostIfTheRepeatedLoginFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _ := newCloud(t, "")
		cluster.setLost("no carrier")
		time.AfterFunc(time.Minute, func() { cluster.setLost("") })
		respondToLogins(s, "n1", func() int { return sshFailed })
		if err := s.checkLost(t.Context(), "one", "n1"); err != nil {
			t.Error(err)
		}
	})
}

// TestEarlyLoginIsShared: the Restarter announces a fence in each of its passes.
func TestEarlyLoginIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		steps := watchSteps(s, cloud)
		for _, step := range []struct {
			after   time.Duration
			machine core.NodeName
			logins  int
		}{{0, "n1", 1}, {0, "n3", 1}, {time.Second, "n1", 0}, {earlyLoginValid, "n1", 1}} {
			time.Sleep(step.after)
			restartParts{s, "one"}.PrepareFence(t.Context(), step.machine)
			synctest.Wait()
			if got := steps.take("ssh"); got != step.logins {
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
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			cloud.host(1).name, cluster.Has.Spec.Nodes[0].HostName = "n1.example.org", c.hostName
			watchSteps(s, cloud).fail(c.failing)
			if got := s.nameInOpenNebula(t.Context(), "one", c.machine); got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

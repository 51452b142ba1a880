package repair

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

// TestNothingIsFencedWithoutNetwork: with reconcile = "auto" the holder looks at OpenNebula by itself.
func TestNothingIsFencedWithoutNetwork(t *testing.T) {
	for name, change := range map[string]func(*accesstest.Cluster, *accesstest.Oned){
		"only its own node is reached": func(_ *accesstest.Cluster, o *accesstest.Oned) { o.LoseAllBut("n2") },
		"its network is lost":          func(c *accesstest.Cluster, _ *accesstest.Oned) { c.Lost = "no carrier" },
		"the host is back":             func(_ *accesstest.Cluster, o *accesstest.Oned) { o.Host(4).Dead = false },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, cluster, cloud := newCloud(t, core.ReconcileAuto)
				cluster.Change(func(state *core.State) {
					state.Spec.Hosts = []core.HostSpec{{Name: "kvm1", BMC: &core.BMCSpec{}}}
				})
				cloud.AddHost("kvm1").Lose()
				cloud.Add(4, 16)
				change(cluster, cloud)
				ctx, end := context.WithTimeout(t.Context(), 10*time.Minute)
				defer end()
				s.KeepReconciled(ctx)
				for _, r := range cluster.State().Requests {
					if r.Node == "kvm1" {
						t.Errorf("%s of %s requested by %s", r.Kind, r.Node, r.By)
					}
				}
			})
		})
	}
}

// oncePerReading is a call that each reading of a repair makes once.
const oncePerReading = "one.system.config"

func reconcileNow(t *testing.T, s *Server) (opennebula.RepairsLeft, error) {
	return s.reconcileOnce(t.Context(), s.Cluster.State().Spec.Services[0], newWatch(onedRun{}, time.Now()))
}

// TestHowOftenOpenNebulaIsRead: often after a failure, rarely while something is left, and otherwise once.
func TestHowOftenOpenNebulaIsRead(t *testing.T) {
	turnedBack := func(c *accesstest.Cluster, compared bool) {
		c.ChangeService(func(service *core.Service) {
			service.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: c.Now(), Epoch: 7, Compared: compared}
		})
	}
	for name, c := range map[string]struct {
		change   func(*accesstest.Cluster, *accesstest.Oned)
		lasts    time.Duration
		readings int
	}{
		"nothing is left": {func(*accesstest.Cluster, *accesstest.Oned) {}, 2 * leftEvery, 1},
		"a VM is left":    {func(_ *accesstest.Cluster, o *accesstest.Oned) { o.Add(1, oned.LCMUnknown) }, 2 * leftEvery, 2},
		"a VM is unconfirmed": {func(c *accesstest.Cluster, o *accesstest.Oned) {
			o.Add(3, oned.LCMRunning)
			turnedBack(c, true)
		}, 3 * unconfirmedEvery, 3},
		"a host has just been fenced": {func(c *accesstest.Cluster, _ *accesstest.Oned) {
			c.Change(func(state *core.State) { accesstest.Fenced(state, "n1", c.Now()) })
		}, 3 * reconcileEvery, 3},
		"a comparison is pending": {func(c *accesstest.Cluster, _ *accesstest.Oned) {
			c.Live["n3"] = core.LiveDown
			turnedBack(c, false)
		}, 3 * reconcileEvery, 3},
		"the front-end runs elsewhere": {func(c *accesstest.Cluster, _ *accesstest.Oned) { c.MoveTo("n3") }, time.Minute, 0},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newFencedCloud(t, core.ReconcileReport)
			time.Sleep(reconcileFor)
			c.change(cluster, cloud)
			steps := accesstest.WatchSteps(s.Daemon, cloud)
			keep(t, s, c.lasts)
			if got := steps.Take(oncePerReading); got != c.readings {
				t.Errorf("%d readings in %s, want %d", got, c.lasts, c.readings)
			}
		})
	}
}

// TestOutageOfOpenNebulaIsLoggedOnce: the status keeps its findings meanwhile. A front-end that starts causes no warning.
func TestOutageOfOpenNebulaIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, core.ReconcileReport)
		cloud.Add(1, oned.LCMUnknown)
		log, steps := accesstest.CaptureLog(s.Daemon), accesstest.WatchSteps(s.Daemon, cloud)
		accesstest.InBackground(t, s.KeepReconciled)
		for outage, failing := range []string{"client", oncePerReading} {
			steps.Fail()
			time.Sleep(reconcileEvery)
			steps.Fail(failing)
			time.Sleep(reconcile.Settle - reconcileEvery)
			if log.Warnings() != outage {
				t.Errorf("early in outage %d: %d warnings", outage, log.Warnings())
			}
			time.Sleep(5 * reconcileEvery)
			if left := s.RepairsLeft()["one"]; log.Warnings() != outage+1 || left.Count != 1 {
				t.Errorf("late in outage %d: %d warnings, left %+v", outage, log.Warnings(), left)
			}
		}
	})
}

// TestWhatTheStatusCounts: it counts only what needs an operator, after OpenNebula has had time to correct it.
func TestWhatTheStatusCounts(t *testing.T) {
	for name, c := range map[string]struct {
		mode     string
		change   func(*accesstest.Cluster, *accesstest.Oned)
		failing  string
		left     int
		warnings int
	}{
		"two VMs need a command": {mode: core.ReconcileReport, left: 2},
		"keepone has run both":   {mode: core.ReconcileAuto},
		"that is the default":    {},
		"both commands fail":     {mode: core.ReconcileAuto, failing: "one.vm.action", left: 2, warnings: 2},
		"they can't be recorded": {mode: core.ReconcileAuto, failing: "core.AddEvent", left: 2, warnings: 1},
		"the host has just been fenced": {mode: core.ReconcileReport, change: func(c *accesstest.Cluster, _ *accesstest.Oned) {
			c.Change(func(state *core.State) { accesstest.Fenced(state, "n1", c.Now()) })
		}},
		"OpenNebula is about to notice the loss": {change: func(_ *accesstest.Cluster, o *accesstest.Oned) {
			o.Host(1).State, o.Host(1).Dead = oned.HostMonitored, false
			o.VMs[0].LCM, o.VMs[1].LCM = oned.LCMRunning, oned.LCMRunning
		}},
		"a VM without an order": {mode: core.ReconcileAuto, left: 1, change: func(_ *accesstest.Cluster, o *accesstest.Oned) {
			o.VMs[0].Current().Datastore = onedtest.LocalDatastore
		}},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newFencedCloud(t, c.mode)
			cloud.Add(1, oned.LCMUnknown)
			cloud.Add(1, oned.LCMUnknown)
			if c.change != nil {
				c.change(cluster, cloud)
			}
			log := accesstest.CaptureLog(s.Daemon)
			accesstest.WatchSteps(s.Daemon, cloud).Fail(c.failing)
			left, err := reconcileNow(t, s)
			if err != nil || left.Count != c.left || log.Warnings() != c.warnings {
				t.Errorf("%+v, %v; %d warnings", left, err, log.Warnings())
			}
			if c.left > 0 && !strings.HasPrefix(left.First, "VM vm1") {
				t.Errorf("the first finding is %q", left.First)
			}
		})
	}
}

func TestNothingIsRecordedInMaintenance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newFencedCloud(t, core.ReconcileAuto)
		cloud.Add(1, oned.LCMUnknown)
		cluster.Change(func(state *core.State) { state.Maintenance.On = true })
		steps := accesstest.WatchSteps(s.Daemon, cloud)
		accesstest.Must(reconcileNow(t, s))
		if steps.Take("core.AddEvent") > 0 {
			t.Error("a command counts as run, and is not repeated after the maintenance")
		}
	})
}

func TestFailureToRestoreALockIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.Add(2, oned.LCMRunning)
		accesstest.PutRow(t, s.Daemon, opennebula.UnlockedVMs, "one", map[int]opennebula.RemovedLock{1: {Level: int(oned.LockUse)}})
		log := accesstest.CaptureLog(s.Daemon)
		accesstest.WatchSteps(s.Daemon, cloud).Fail("one.vm.lock")
		accesstest.Must(reconcileNow(t, s))
		if log.Count("can't lock a VM again") != 1 {
			t.Error("the VM stays unlocked without a warning")
		}
	})
}

// TestAutomaticCommandsAreLimited: a pass sends ordersPerPass commands, and one without an effect is repeated only
// after repeatAfter.
func TestAutomaticCommandsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, core.ReconcileAuto)
		for range ordersPerPass + 1 {
			cloud.Add(1, oned.LCMUnknown)
		}
		steps := accesstest.WatchSteps(s.Daemon, cloud)
		steps.Fail("one.vm.action")
		var sent []int
		for _, pause := range []time.Duration{0, reconcileEvery, repeatAfter} {
			time.Sleep(pause)
			accesstest.Must(reconcileNow(t, s))
			sent = append(sent, steps.Take("one.vm.action"))
		}
		if got, want := fmt.Sprint(sent), fmt.Sprint([]int{ordersPerPass, 1, ordersPerPass}); got != want {
			t.Errorf("commands in each pass: %s, want %s", got, want)
		}
	})
}

// TestFenceDoesNotDelayOtherRepairs: a fence may take minutes.
func TestFenceDoesNotDelayOtherRepairs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, core.ReconcileAuto)
		cluster.Change(func(state *core.State) {
			accesstest.SetNode(state, core.Node{Name: "n1", State: core.NodeDown, BootID: "boot of n1"})
		})
		cloud.Add(1, oned.LCMUnknown)
		accesstest.RespondToLogins(s.Daemon, "n1", func() int { return accesstest.SshFailed })
		began := time.Now()
		if _, err := reconcileNow(t, s); err != nil || time.Since(began) > 0 {
			t.Errorf("%v after %s", err, time.Since(began))
		}
		time.Sleep(6 * time.Second) // twice the timeout of the login before a fence
		if len(cluster.State().Requests) != 1 {
			t.Errorf("requests %+v", cluster.State().Requests)
		}
	})
}

func TestStoppedDaemonSendsNoFurtherCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, core.ReconcileAuto)
		cloud.Add(1, oned.LCMUnknown)
		r, log := repairOf(s), accesstest.CaptureLog(s.Daemon)
		found := accesstest.Must(r.inspect(t.Context()))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		r.runDue(ctx, found, newWatch(onedRun{}, time.Now()))
		if orders := cloud.Taken(); orders != nil || log.Warnings() > 0 {
			t.Errorf("did %q; %d warnings", orders, log.Warnings())
		}
	})
}

// TestWhenAFenceIsNotRepeated: any recent or open request to fence that machine counts, also an operator's.
func TestWhenAFenceIsNotRepeated(t *testing.T) {
	const now = core.Time(100 * time.Hour)
	old := now.Add(-repeatAfter)
	for name, c := range map[string]struct {
		request core.Request
		recent  bool
	}{
		"a front-end's has just failed": {core.Request{Kind: core.RequestHostFence, Node: "n1", State: core.RequestFailed, At: now}, true},
		"an operator's has just failed": {core.Request{Kind: core.RequestFence, Node: "n1", State: core.RequestFailed, At: now}, true},
		"an old one is open":            {core.Request{Kind: core.RequestHostFence, Node: "n1", State: core.RequestOpen, At: old}, true},
		"an old one has failed":         {core.Request{Kind: core.RequestHostFence, Node: "n1", State: core.RequestFailed, At: old}, false},
		"of another node":               {core.Request{Kind: core.RequestHostFence, Node: "n3", State: core.RequestOpen, At: now}, false},
		"a drain":                       {core.Request{Kind: core.RequestDrain, Node: "n1", State: core.RequestOpen, At: now}, false},
	} {
		r := repair{facts: reconcile.Facts{Now: now, State: core.State{Requests: []core.Request{c.request}}}}
		if got := r.isRecent(reconcile.Finding{Order: reconcile.OrderFence, Finding: opennebula.Finding{Node: "n1"}}, nil); got != c.recent {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// notifyingCluster reports a change of its State when the test sends to changed.
type notifyingCluster struct {
	requests.Cluster
	changed chan struct{}
}

func (c notifyingCluster) Watch() (core.State, <-chan struct{}) { return c.State(), c.changed }

func TestInspectionYieldsToARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		accesstest.EnableRestarts(t, s.Daemon, cluster, cloud)
		changed := make(chan struct{}, 1)
		s.Cluster = notifyingCluster{s.Cluster, changed}
		accesstest.Intercept(s.Daemon, cloud, func(step string) error {
			switch step {
			case oncePerReading:
				cluster.Change(func(state *core.State) {
					accesstest.Fenced(state, "n1", cluster.Now())
					state.Fences[0].Proofs[0].At = cluster.Now()
				})
				changed <- struct{}{}
				time.Sleep(time.Second)
			case "one.vmpool.info":
				t.Error("all VMs are read during a restart")
			}
			return nil
		})
		if _, err := reconcileNow(t, s); err == nil {
			t.Error("the inspection has a result")
		}
		time.Sleep(time.Second) // the slow call returns
	})
}

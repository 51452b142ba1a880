package frontend

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
)

// oncePerReading is a call that each reading of a repair makes once.
const oncePerReading = "one.system.config"

func reconcileNow(t *testing.T, s *Server) (opennebula.RepairsLeft, error) {
	return s.reconcileOnce(t.Context(), s.Cluster.State().Spec.Services[0])
}

// TestHowOftenOpenNebulaIsRead: often after a failure, rarely while something is left, and otherwise once.
func TestHowOftenOpenNebulaIsRead(t *testing.T) {
	turnedBack := func(c *clouded, compared bool) {
		c.changeService(func(service *core.Service) {
			service.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: c.Now(), Epoch: 7, Compared: compared}
		})
	}
	for name, c := range map[string]struct {
		change   func(*clouded, *fakeOned)
		lasts    time.Duration
		readings int
	}{
		"nothing is left": {func(*clouded, *fakeOned) {}, 2 * leftEvery, 1},
		"a VM is left":    {func(_ *clouded, o *fakeOned) { o.add(1, oned.LCMUnknown) }, 2 * leftEvery, 2},
		"a VM is unconfirmed": {func(c *clouded, o *fakeOned) {
			o.add(3, oned.LCMRunning)
			turnedBack(c, true)
		}, 3 * unconfirmedEvery, 3},
		"a host has just been fenced": {func(c *clouded, _ *fakeOned) {
			c.Change(func(state *core.State) { fenced(state, "n1", c.Now()) })
		}, 3 * reconcileEvery, 3},
		"a comparison is pending": {func(c *clouded, _ *fakeOned) {
			c.live["n3"] = core.LiveDown
			turnedBack(c, false)
		}, 3 * reconcileEvery, 3},
		"the front-end runs elsewhere": {func(c *clouded, _ *fakeOned) { c.moveTo("n3") }, time.Minute, 0},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newFencedCloud(t, "")
			time.Sleep(reconcileFor)
			c.change(cluster, cloud)
			steps := watchSteps(s, cloud)
			keep(t, s, c.lasts)
			if got := steps.take(oncePerReading); got != c.readings {
				t.Errorf("%d readings in %s, want %d", got, c.lasts, c.readings)
			}
		})
	}
}

// TestOutageOfOpenNebulaIsLoggedOnce: the status keeps its findings meanwhile. A front-end that starts causes no warning.
func TestOutageOfOpenNebulaIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, "")
		cloud.add(1, oned.LCMUnknown)
		log, steps := captureLog(s), watchSteps(s, cloud)
		inBackground(t, s.KeepReconciled)
		for outage, failing := range []string{"client", oncePerReading} {
			steps.fail()
			time.Sleep(reconcileEvery)
			steps.fail(failing)
			time.Sleep(reconcile.Settle - reconcileEvery)
			if log.warnings() != outage {
				t.Errorf("early in outage %d: %d warnings", outage, log.warnings())
			}
			time.Sleep(5 * reconcileEvery)
			if left := s.RepairsLeft()["one"]; log.warnings() != outage+1 || left.Count != 1 {
				t.Errorf("late in outage %d: %d warnings, left %+v", outage, log.warnings(), left)
			}
		}
	})
}

// TestWhatTheStatusCounts: it counts only what needs an operator, after OpenNebula has had time to correct it.
func TestWhatTheStatusCounts(t *testing.T) {
	for name, c := range map[string]struct {
		mode     string
		change   func(*clouded, *fakeOned)
		failing  string
		left     int
		warnings int
	}{
		"two VMs need a command": {left: 2},
		"keepone has run both":   {mode: core.ReconcileAuto},
		"both commands fail":     {mode: core.ReconcileAuto, failing: "one.vm.action", left: 2, warnings: 2},
		"they can't be recorded": {mode: core.ReconcileAuto, failing: "core.AddEvent", left: 2, warnings: 1},
		"the host has just been fenced": {change: func(c *clouded, _ *fakeOned) {
			c.Change(func(state *core.State) { fenced(state, "n1", c.Now()) })
		}},
		"OpenNebula is about to notice the loss": {change: func(_ *clouded, o *fakeOned) {
			o.host(1).state, o.host(1).dead = oned.HostMonitored, false
			o.vms[0].lcm, o.vms[1].lcm = oned.LCMRunning, oned.LCMRunning
		}},
		"a VM without an order": {mode: core.ReconcileAuto, left: 1, change: func(_ *clouded, o *fakeOned) { o.vms[0].local = true }},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newFencedCloud(t, c.mode)
			cloud.add(1, oned.LCMUnknown)
			cloud.add(1, oned.LCMUnknown)
			if c.change != nil {
				c.change(cluster, cloud)
			}
			log := captureLog(s)
			watchSteps(s, cloud).fail(c.failing)
			left, err := reconcileNow(t, s)
			if err != nil || left.Count != c.left || log.warnings() != c.warnings {
				t.Errorf("%+v, %v; %d warnings", left, err, log.warnings())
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
		cloud.add(1, oned.LCMUnknown)
		cluster.Change(func(state *core.State) { state.Maintenance.On = true })
		steps := watchSteps(s, cloud)
		must(reconcileNow(t, s))
		if steps.take("core.AddEvent") > 0 {
			t.Error("a command counts as run, and is not repeated after the maintenance")
		}
	})
}

func TestFailureToRestoreALockIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		cloud.add(2, oned.LCMRunning)
		putRow(t, s, opennebula.UnlockedVMs, "one", map[int]opennebula.RemovedLock{1: {Level: int(oned.LockUse)}})
		log := captureLog(s)
		watchSteps(s, cloud).fail("one.vm.lock")
		must(reconcileNow(t, s))
		if log.count("can't lock a VM again") != 1 {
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
			cloud.add(1, oned.LCMUnknown)
		}
		steps := watchSteps(s, cloud)
		steps.fail("one.vm.action")
		var sent []int
		for _, pause := range []time.Duration{0, reconcileEvery, repeatAfter} {
			time.Sleep(pause)
			must(reconcileNow(t, s))
			sent = append(sent, steps.take("one.vm.action"))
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
			setNode(state, core.Node{Name: "n1", State: core.NodeDown, BootID: "boot of n1"})
		})
		cloud.add(1, oned.LCMUnknown)
		respondToLogins(s, "n1", func() int { return sshFailed })
		began := time.Now()
		if _, err := reconcileNow(t, s); err != nil || time.Since(began) > 0 {
			t.Errorf("%v after %s", err, time.Since(began))
		}
		time.Sleep(2 * loginTimeout)
		if len(cluster.State().Requests) != 1 {
			t.Errorf("requests %+v", cluster.State().Requests)
		}
	})
}

func TestStoppedDaemonSendsNoFurtherCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, core.ReconcileAuto)
		cloud.add(1, oned.LCMUnknown)
		r, log := repairOf(s), captureLog(s)
		found := must(r.inspect(t.Context()))
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		r.runDue(ctx, found)
		if orders := cloud.taken(); orders != nil || log.warnings() > 0 {
			t.Errorf("did %q; %d warnings", orders, log.warnings())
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
		if got := r.isRecent(reconcile.Finding{Order: reconcile.OrderFence, Finding: opennebula.Finding{Node: "n1"}}); got != c.recent {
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
		s, cluster, cloud := newRestartingCloud(t)
		changed := make(chan struct{}, 1)
		s.Cluster = notifyingCluster{s.Cluster, changed}
		intercept(s, cloud, func(step string) error {
			switch step {
			case oncePerReading:
				cluster.Change(func(state *core.State) {
					fenced(state, "n1", cluster.Now())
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

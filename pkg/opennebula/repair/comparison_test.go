package repair

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

// heldCloud is rolledBackCloud after its hosts were disabled. The next reading concludes the comparison.
func heldCloud(t *testing.T) (*Server, *accesstest.Cluster, *accesstest.Oned) {
	t.Helper()
	s, cluster, cloud, _ := rolledBackCloud(t)
	for _, host := range cloud.Hosts {
		host.State, host.Marks[onedtest.MarkHeld] = oned.HostDisabled, "1"
	}
	s.repairs.setHeld("one", cluster.State().Services["one"].Grant.Epoch)
	return s, cluster, cloud
}

func isCompared(cluster *accesstest.Cluster) bool {
	return !cluster.State().Services["one"].TurnedBack.Pending()
}

// TestWhichHostsAreHeld: a mark on a host that was out of use would enable it after the comparison.
func TestWhichHostsAreHeld(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*accesstest.Cluster)
		held   bool
	}{
		"after a rollback": {func(*accesstest.Cluster) {}, true},
		"without a rollback": {func(c *accesstest.Cluster) {
			c.ChangeService(func(s *core.Service) { s.TurnedBack = core.TurnedBack{} })
		}, false},
		"another node runs it": {func(c *accesstest.Cluster) { c.MoveTo("n3") }, false},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud, _ := rolledBackCloud(t)
			cloud.Host(1).Dead, cloud.Host(1).State, cloud.Host(2).State = false, oned.HostOffline, oned.HostDisabled
			c.change(cluster)
			steps := accesstest.WatchSteps(s.Daemon, cloud)
			s.holdHosts(accesstest.Within(t, 10*holdEvery))
			if cloud.Host(1).Marks[onedtest.MarkHeld] != "" || cloud.Host(2).Marks[onedtest.MarkHeld] != "" || (cloud.Host(3).State == oned.HostDisabled) != c.held {
				t.Errorf("did %q", cloud.Taken())
			}
			if attempts := steps.Take("client"); attempts > 1 {
				t.Errorf("%d attempts", attempts)
			}
		})
	}
}

// TestFailedHoldIsNotComplete: the scheduler could start a VM a second time on a host that stays enabled (I3).
func TestFailedHoldIsNotComplete(t *testing.T) {
	accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		s, cluster, cloud, _ := rolledBackCloud(t)
		cloud.Hosts, cloud.VMs = cloud.Hosts[:1], nil
		return s.Daemon, cloud, func() error { return s.holdHostsOf(t.Context(), cluster.State().Services["one"]) }
	})
}

// TestFailedHoldIsLoggedOnce: a front-end that is starting does not respond, which is no reason for a warning.
func TestFailedHoldIsLoggedOnce(t *testing.T) {
	for phase, want := range map[core.Phase]int{core.PhaseStarting: 0, core.PhaseRunning: 1} {
		synctest.Test(t, func(t *testing.T) {
			s, cluster, cloud, _ := rolledBackCloud(t)
			cluster.SetPhase(phase)
			log := accesstest.CaptureLog(s.Daemon)
			accesstest.WatchSteps(s.Daemon, cloud).Fail("client")
			accesstest.InBackground(t, s.holdHosts)
			time.Sleep(holdTimeout)
			early := log.Warnings()
			time.Sleep(3 * holdTimeout)
			if early != 0 || log.Warnings() != want {
				t.Errorf("%v: %d warnings at first, and then %d", phase, early, log.Warnings())
			}
		})
	}
}

func TestComparisonStopsAtAFailure(t *testing.T) {
	accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		s, _, cloud := heldCloud(t)
		cloud.Add(3, oned.LCMRunning) // it is unconfirmed
		return s.Daemon, cloud, func() error {
			_, err := s.reconcileHere(t.Context(), "root", opennebula.Reconcile{Service: "one"}, nil)
			return err
		}
	}, "one.hostpool.monitoring", "core.AddEvent")
}

// TestWhoConcludesTheComparison: only the holder does, and only if the scheduler was idle during its reading (I3).
func TestWhoConcludesTheComparison(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*Server, *accesstest.Cluster)
		compared bool
	}{
		"the holder":                  {func(*Server, *accesstest.Cluster) {}, true},
		"a former holder":             {func(_ *Server, c *accesstest.Cluster) { c.MoveTo("n3") }, false},
		"the hosts were held earlier": {func(s *Server, _ *accesstest.Cluster) { s.repairs.setHeld("one", 7) }, false},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := heldCloud(t)
			c.change(s, cluster)
			accesstest.Must(repairOf(s).inspect(t.Context()))
			if orders := cloud.Taken(); isCompared(cluster) != c.compared || (orders != nil) != c.compared {
				t.Errorf("compared: %t; did %q", isCompared(cluster), orders)
			}
		})
	}
}

// TestHoldOfAnotherFrontEndIsKept: a node may run several of them.
func TestHoldOfAnotherFrontEndIsKept(t *testing.T) {
	var r repairs
	r.setHeld("one", 8)
	r.setHeld("two", 3)
	if r.heldAt("one") != 8 || r.heldAt("two") != 3 {
		t.Errorf("%v", r.held)
	}
}

// TestOrdersOfAConclusion: VMs that waited in the old database stay where they are. Only the hosts that keepone has
// disabled for the comparison are enabled.
func TestOrdersOfAConclusion(t *testing.T) {
	const unmark = `host.update 3 KEEPONE_HELD="" 1`
	for name, c := range map[string]struct {
		change func(*accesstest.VM, *accesstest.Host)
		want   []string
	}{
		"a VM waited for a host": {func(*accesstest.VM, *accesstest.Host) {}, []string{"vm.action hold 2", accesstest.SetEnabled, unmark}},
		"a VM was created since": {func(vm *accesstest.VM, _ *accesstest.Host) { vm.Created = time.Now() }, []string{accesstest.SetEnabled, unmark}},
		"a VM was to be migrated": {func(vm *accesstest.VM, _ *accesstest.Host) {
			vm.State, vm.Resched, vm.Placements = oned.StatePoweroff, true, []oned.Placement{{Host: "n2", HostID: 2}}
		}, []string{"vm.action unresched 2", accesstest.SetEnabled, unmark}},
		"the host was drained since":   {func(_ *accesstest.VM, h *accesstest.Host) { h.Marks[onedtest.MarkDrained] = "yes" }, []string{"vm.action hold 2", unmark}},
		"the host was set offline":     {func(_ *accesstest.VM, h *accesstest.Host) { h.State = oned.HostOffline }, []string{"vm.action hold 2", unmark}},
		"the host was disabled before": {func(_ *accesstest.VM, h *accesstest.Host) { h.Marks[onedtest.MarkHeld] = "" }, []string{"vm.action hold 2"}},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, _, cloud := heldCloud(t)
			cloud.Host(1).Marks[onedtest.MarkHeld], cloud.Host(2).Marks[onedtest.MarkHeld] = "", ""
			c.change(cloud.VMs[1], cloud.Host(3))
			_, err := repairOf(s).inspect(t.Context())
			accesstest.Expect(t, cloud.Taken(), err, c.want...)
		})
	}
}

// TestConcludedComparisonIsNotRepeated: while a VM is unconfirmed the hosts are asked again, and that writes nothing.
func TestConcludedComparisonIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := heldCloud(t)
		cloud.Add(3, oned.LCMRunning)
		accesstest.Must(repairOf(s).inspect(t.Context()))
		steps := accesstest.WatchSteps(s.Daemon, cloud)
		accesstest.Must(repairOf(s).inspect(t.Context()))
		if !isCompared(cluster) || steps.Take("core.SetRow")+steps.Take("core.Compared") > 0 {
			t.Error("the comparison is pending, or was stored again")
		}
		if vms, details := steps.Take("one.vmpool.info"), steps.Take("one.vm.info"); vms != 1 || details != 2 {
			t.Errorf("%d lists of VMs, and %d readings for two VMs that are not running", vms, details)
		}
	})
}

// TestSlowerReadingDoesNotReplaceTheUnconfirmedVMs: it is older, and the other one may have confirmed a VM.
func TestSlowerReadingDoesNotReplaceTheUnconfirmedVMs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := heldCloud(t)
		cloud.Add(3, oned.LCMRunning)
		stored := false
		accesstest.Intercept(s.Daemon, cloud, func(step string) error {
			if step == "one.clusterpool.info" && !stored {
				stored = true
				accesstest.PutRow(t, s.Daemon, opennebula.UnconfirmedVMs, "one", opennebula.Unconfirmed{Turn: cluster.State().Services["one"].TurnedBack.At})
			}
			return nil
		})
		_, err := repairOf(s).inspect(t.Context())
		state := cluster.State()
		if list := opennebula.UnconfirmedOf(&state, "one"); err != nil || !list.IsEmpty() {
			t.Errorf("%+v, %v", list, err)
		}
	})
}

// TestWhenTheHostsAreAsked: that needs a login to each of them, so it happens only if a decision depends on it.
func TestWhenTheHostsAreAsked(t *testing.T) {
	turnedBack := func(c *accesstest.Cluster, epoch core.Epoch) {
		c.ChangeService(func(s *core.Service) {
			s.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: c.Now(), Epoch: epoch}
		})
	}
	for name, c := range map[string]struct {
		change func(*accesstest.Cluster)
		asked  bool
	}{
		"nothing is to repair":              {func(*accesstest.Cluster) {}, false},
		"the front-end predates a rollback": {func(c *accesstest.Cluster) { turnedBack(c, 8) }, false},
		"after a rollback, during an upgrade": {func(c *accesstest.Cluster) {
			turnedBack(c, 7)
			c.Has.Level = core.OldestLevel
		}, true},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, _ := newFencedCloud(t, "")
			c.change(cluster)
			r := repairOf(s)
			if !c.asked {
				r.checked = []string{"n3"} // an operator's confirmation is not needed, and is no error
			}
			if _, err := r.inspect(t.Context()); err != nil || (len(r.compared.Places) > 0) != c.asked {
				t.Errorf("places %+v, %v", r.compared.Places, err)
			}
		})
	}
}

// TestMachineThatCannotBeAsked: it must not count as running no VM (I3).
func TestMachineThatCannotBeAsked(t *testing.T) {
	noLibvirt := func(context.Context) ([]libvirt.VM, error) { return nil, libvirt.ErrNone }
	for name, c := range map[string]struct {
		change  func(*Server, *accesstest.Cluster, *accesstest.Oned)
		place   string
		failure string
	}{
		"a silent node":          {func(_ *Server, c *accesstest.Cluster, _ *accesstest.Oned) { c.Live["n3"] = core.LiveDown }, "n3", "sends no heartbeats"},
		"a host without libvirt": {func(s *Server, _ *accesstest.Cluster, _ *accesstest.Oned) { s.ListVMs = noLibvirt }, "n3", libvirt.ErrNone.Error()},
		"a node that is not a host": {func(s *Server, _ *accesstest.Cluster, o *accesstest.Oned) {
			s.ListVMs, o.Hosts = noLibvirt, o.Hosts[:2]
		}, "n3", ""},
		"a [[host]] that OpenNebula does not know": {func(_ *Server, c *accesstest.Cluster, _ *accesstest.Oned) {
			c.Has.Spec.Hosts = []core.HostSpec{{Name: "kvm1"}}
		}, "kvm1", "OpenNebula does not know it"},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newFencedCloud(t, "")
			cloud.Add(1, oned.LCMUnknown)
			c.change(s, cluster, cloud)
			r := repairOf(s)
			accesstest.Must(r.inspect(t.Context()))
			got := placeOf(r, c.place)
			if !strings.Contains(got.Failure, c.failure) || (got.Failure == "") != (c.failure == "") {
				t.Errorf("%+v", got)
			}
		})
	}
}

func placeOf(r *repair, name string) reconcile.Place {
	return r.compared.Places[slices.IndexFunc(r.compared.Places, func(p reconcile.Place) bool { return p.Name == name })]
}

// TestResponseOfAHostOutranksTheOperator: --checked applies only to a host that can't be asked.
func TestResponseOfAHostOutranksTheOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _, vms := rolledBackCloud(t)
		vms.fails = "n2"
		r := repairOf(s)
		r.checked = []string{"n2", "n3"}
		accesstest.Must(r.inspect(t.Context()))
		if !placeOf(r, "n2").Checked || placeOf(r, "n3").Checked {
			t.Errorf("%+v", r.compared.Places)
		}
	})
}

package repair

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
	onecloud "github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

func TestRepairReadsTheBMCOfAProvenNode(t *testing.T) {
	for _, off := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level)
			l.Silent["c"] = true
			l.Apply(core.AddProof{Node: "c", Proof: core.Proof{Kind: core.ProofBMCOff, BootID: "c1"}})
			l.Has.Now = l.Has.Now.Add(time.Minute)
			r := repair{server: front(l, "b", off, nil)}
			if got := r.machinesOff(t.Context(), l.State(), l.View()); len(got) != 1 || got["c"] != off {
				t.Errorf("the BMC reports off: %t, and the result is %v", off, got)
			}
		})
	}
}

// newFencedCloud returns a front-end whose host n1 was proven off half an hour ago.
func newFencedCloud(t *testing.T, mode string) (*Server, *accesstest.Cluster, *accesstest.Oned) {
	t.Helper()
	s, cluster, cloud := newCloud(t, mode)
	cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
	return s, cluster, cloud
}

func repairOf(s *Server) *repair {
	return accesstest.Must(s.newRepair("one", "root", requeststest.Silently))
}

func applyRepairs(ctx context.Context, s *Server) (opennebula.Reconciled, error) {
	return s.reconcileHere(ctx, "root", opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Silently)
}

// TestIncompleteReadingHasNoFindings: an operator would read that nothing is left to repair.
func TestIncompleteReadingHasNoFindings(t *testing.T) {
	prepare := func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		s, _, cloud := newFencedCloud(t, "")
		cloud.Add(1, oned.LCMUnknown)
		return s.Daemon, cloud, func() error {
			_, err := s.reconcileHere(t.Context(), "root", opennebula.Reconcile{Service: "one"}, requeststest.Silently)
			return err
		}
	}
	accesstest.BreakEachStep(t, prepare, "one.hostpool.monitoring") // the capacity of the hosts is optional
	synctest.Test(t, func(t *testing.T) {
		s, cloud, list := prepare(t)
		accesstest.WatchSteps(s, cloud).Fail("one.hostpool.monitoring")
		if err := list(); !accesstest.ErrorContains(err, accesstest.ErrBroken.Error()) {
			t.Errorf("without any monitoring data: %v", err)
		}
	})
}

// TestRepairNeedsTheViewOfALeader: only a leader knows which hosts are off (I3), and a BMC may take long to read.
func TestRepairNeedsTheViewOfALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newCloud(t, "")
		accesstest.ChangeFacts(s.Daemon, func(f *api.Facts) { f.FromFollower = true })
		if _, err := applyRepairs(t.Context(), s); rpc.CodeOf(err) != rpc.CodeNoQuorum {
			t.Errorf("with a follower's view: %v", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, "")
		cloud.Add(1, oned.LCMUnknown)
		s.IsOff = func(context.Context, core.NodeName) (bool, error) {
			accesstest.LoseQuorum(s.Daemon)
			return true, nil
		}
		_, err := applyRepairs(t.Context(), s)
		if orders := cloud.Taken(); rpc.CodeOf(err) != rpc.CodeNoQuorum || orders != nil {
			t.Errorf("the quorum is lost while the BMC is read: did %q, %v", orders, err)
		}
	})
}

// TestFailedCommandIsReported: it is not done, and is not sent if an earlier step of it has failed.
func TestFailedCommandIsReported(t *testing.T) {
	for _, step := range []string{"core.AddEvent", "end logins", "one.vm.recover"} {
		accesstest.InBubble(t, step, func(t *testing.T) {
			s, _, cloud := newFencedCloud(t, "")
			cloud.Add(1, oned.LCMBoot)
			accesstest.WatchSteps(s.Daemon, cloud).Fail(step)
			found, err := applyRepairs(t.Context(), s)
			if orders := cloud.Taken(); err != nil || len(found.Findings) != 1 || orders != nil {
				t.Fatalf("found %q, did %q, %v", summary(found), orders, err)
			}
			if f := found.Findings[0]; f.Done || !strings.Contains(f.Failure, accesstest.ErrBroken.Error()) {
				t.Errorf("%+v", f)
			}
		})
	}
}

func TestRepairStopsBetweenCommands(t *testing.T) {
	for name, c := range map[string]struct {
		interrupt func(*accesstest.Cluster, context.CancelFunc)
		fails     string
	}{
		"the front-end moves": {func(c *accesstest.Cluster, _ context.CancelFunc) { c.MoveTo("n3") }, "has just moved away"},
		"the caller has gone": {func(_ *accesstest.Cluster, cancel context.CancelFunc) { cancel() }, context.Canceled.Error()},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newFencedCloud(t, "")
			cloud.Add(1, oned.LCMUnknown)
			cloud.Add(1, oned.LCMUnknown)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			r := repairOf(s)
			r.say = func(string) { c.interrupt(cluster, cancel) }
			found, err := r.apply(ctx)
			if !accesstest.ErrorContains(err, c.fails) || len(found.Findings) != 1 {
				t.Errorf("%q, %v", summary(found), err)
			}
		})
	}
}

// TestRepairOfEndlessFindings: the result lists what is left when the passes are used up.
func TestRepairOfEndlessFindings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, "")
		accesstest.Intercept(s.Daemon, cloud, func(step string) error {
			if step == "one.system.config" { // once in each pass
				cloud.Change(func() { cloud.Add(1, oned.LCMUnknown) })
			}
			return nil
		})
		found := summary(accesstest.Must(applyRepairs(t.Context(), s)))
		if len(cloud.Taken()) != maxPasses-1 || !slices.Contains(found, "onevm resched 6: command") {
			t.Errorf("%q", found)
		}
	})
}

// TestRepairFencesOnlyHostsThatWereListed: the operator has agreed to the power-off of no other host.
func TestRepairFencesOnlyHostsThatWereListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cloud.Add(1, oned.LCMRunning)
		cloud.Host(1).State, cloud.Host(1).Dead = oned.HostMonitored, false
		cluster.Live["n1"] = core.LiveOnline
		cloud.Add(2, oned.LCMBoot)
		accesstest.Intercept(s.Daemon, cloud, func(step string) error {
			if step == "one.vm.recover" {
				cloud.Change(func() { cloud.Host(1).Dead = true })
				cluster.SetLive("n1", core.LiveDown)
				cluster.Change(func(state *core.State) {
					accesstest.SetNode(state, core.Node{Name: "n1", State: core.NodeDown, BootID: "boot of n1"})
				})
			}
			return nil
		})
		found := summary(accesstest.Must(applyRepairs(t.Context(), s)))
		if !slices.Contains(found, "keepone fence n1: command") || len(cluster.State().Requests) > 0 {
			t.Errorf("%q; requests %+v", found, cluster.State().Requests)
		}
	})
}

func TestFailedFenceOfARepair(t *testing.T) {
	for host, want := range map[string]string{"c": "c is not fenced: bmc: no answer", "kvm8": "does not know the host"} {
		synctest.Test(t, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level)
			l.Silent["c"], l.DeadBMCs = true, true
			r := repairOf(front(l, "b", true, nil))
			l.Run(func(ctx context.Context) {
				err := r.run(ctx, reconcile.Finding{Order: reconcile.OrderFence, Finding: opennebula.Finding{Host: host}})
				if !accesstest.ErrorContains(err, want) {
					t.Errorf("%s: %v", host, err)
				}
			})
		})
	}
}

// TestWhenALostHostIsEnabled: that makes OpenNebula notice the loss of VMs which it still counts as running there.
func TestWhenALostHostIsEnabled(t *testing.T) {
	changed := onecloud.ErrChanged.Error()
	setN1 := func(state core.NodeState, boot core.BootID) func(*accesstest.Cluster, *accesstest.VM) {
		return func(c *accesstest.Cluster, _ *accesstest.VM) {
			c.Change(func(s *core.State) { accesstest.SetNode(s, core.Node{Name: "n1", State: state, BootID: boot}) })
		}
	}
	for name, c := range map[string]struct {
		change         func(*accesstest.Cluster, *accesstest.VM)
		failing, fails string
	}{
		"nothing has changed":     {change: func(*accesstest.Cluster, *accesstest.VM) {}},
		"the node has booted":     {change: setN1(core.NodeFenced, "new"), fails: changed},
		"the node is heard again": {change: setN1(core.NodeOnline, "boot of n1"), fails: changed},
		"the VM runs elsewhere":   {change: func(_ *accesstest.Cluster, vm *accesstest.VM) { vm.Current().HostID = 3 }, fails: changed},
		"the VM is powered off":   {change: func(_ *accesstest.Cluster, vm *accesstest.VM) { vm.State = oned.StatePoweroff }, fails: changed},
		"the VMs can't be listed": {func(*accesstest.Cluster, *accesstest.VM) {}, "one.vmpool.info", accesstest.ErrBroken.Error()},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newFencedCloud(t, "")
			vm, r := cloud.Add(1, oned.LCMRunning), repairOf(s)
			found := accesstest.Must(r.inspect(t.Context()))
			cloud.Change(func() { c.change(cluster, vm) })
			accesstest.WatchSteps(s.Daemon, cloud).Fail(c.failing)
			err := r.run(t.Context(), found[0])
			if orders := cloud.Taken(); !accesstest.ErrorContains(err, c.fails) || (orders == nil) != (c.fails != "") {
				t.Errorf("did %q, %v", orders, err)
			}
		})
	}
}

// TestLoginsEndOnlyForAHostThatIsOff: on a host that runs, they belong to operations that work.
func TestLoginsEndOnlyForAHostThatIsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, "")
		cloud.Add(1, oned.LCMUnknown) // no operation hangs for it
		cloud.Add(2, oned.LCMBoot)
		steps := accesstest.WatchSteps(s.Daemon, cloud)
		accesstest.Must(applyRepairs(t.Context(), s))
		if orders := cloud.Taken(); len(orders) != 2 || steps.Take("end logins") > 0 {
			t.Errorf("logins were ended, or it did %q", orders)
		}
	})
}

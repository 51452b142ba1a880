package frontend

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	onecloud "github.com/keepone-ha/keepone/pkg/opennebula/internal/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/requests/requeststest"
)

// newFencedCloud returns a front-end whose host n1 was proven off half an hour ago.
func newFencedCloud(t *testing.T, mode string) (*Server, *clouded, *fakeOned) {
	t.Helper()
	s, cluster, cloud := newCloud(t, mode)
	cluster.Change(func(state *core.State) { fenced(state, "n1", state.Now.Add(-30*time.Minute)) })
	return s, cluster, cloud
}

func repairOf(s *Server) *repair { return must(s.newRepair("one", "root", requeststest.Silently)) }

func applyRepairs(ctx context.Context, s *Server) (opennebula.Reconciled, error) {
	return s.reconcileHere(ctx, "root", opennebula.Reconcile{Service: "one", Apply: true}, requeststest.Silently)
}

// TestIncompleteReadingHasNoFindings: an operator would read that nothing is left to repair.
func TestIncompleteReadingHasNoFindings(t *testing.T) {
	prepare := func(t *testing.T) (*Server, *fakeOned, func() error) {
		s, _, cloud := newFencedCloud(t, "")
		cloud.add(1, oned.LCMUnknown)
		return s, cloud, func() error {
			_, err := s.reconcileHere(t.Context(), "root", opennebula.Reconcile{Service: "one"}, requeststest.Silently)
			return err
		}
	}
	breakEachStep(t, prepare, "one.hostpool.monitoring") // the capacity of the hosts is optional
	synctest.Test(t, func(t *testing.T) {
		s, cloud, list := prepare(t)
		watchSteps(s, cloud).fail("one.hostpool.monitoring")
		if err := list(); !errorContains(err, errBroken.Error()) {
			t.Errorf("without any monitoring data: %v", err)
		}
	})
}

// TestRepairNeedsTheViewOfALeader: only a leader knows which hosts are off (I3), and a BMC may take long to read.
func TestRepairNeedsTheViewOfALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, _ := newCloud(t, "")
		changeFacts(s, func(f *op.Facts) { f.FromFollower = true })
		if _, err := applyRepairs(t.Context(), s); api.CodeOf(err) != api.CodeNoQuorum {
			t.Errorf("with a follower's view: %v", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, "")
		cloud.add(1, oned.LCMUnknown)
		s.IsOff = func(context.Context, core.NodeName) (bool, error) {
			loseQuorum(s)
			return true, nil
		}
		_, err := applyRepairs(t.Context(), s)
		if orders := cloud.taken(); api.CodeOf(err) != api.CodeNoQuorum || orders != nil {
			t.Errorf("the quorum is lost while the BMC is read: did %q, %v", orders, err)
		}
	})
}

// TestFailedCommandIsReported: it is not done, and is not sent if an earlier step of it has failed.
func TestFailedCommandIsReported(t *testing.T) {
	for _, step := range []string{"core.AddEvent", "end logins", "one.vm.recover"} {
		inBubble(t, step, func(t *testing.T) {
			s, _, cloud := newFencedCloud(t, "")
			cloud.add(1, lcmBoot)
			watchSteps(s, cloud).fail(step)
			found, err := applyRepairs(t.Context(), s)
			if orders := cloud.taken(); err != nil || len(found.Findings) != 1 || orders != nil {
				t.Fatalf("found %q, did %q, %v", summary(found), orders, err)
			}
			if f := found.Findings[0]; f.Done || !strings.Contains(f.Failure, errBroken.Error()) {
				t.Errorf("%+v", f)
			}
		})
	}
}

func TestRepairStopsBetweenCommands(t *testing.T) {
	for name, c := range map[string]struct {
		interrupt func(*clouded, context.CancelFunc)
		fails     string
	}{
		"the front-end moves": {func(c *clouded, _ context.CancelFunc) { c.moveTo("n3") }, "has just moved away"},
		"the caller has gone": {func(_ *clouded, cancel context.CancelFunc) { cancel() }, context.Canceled.Error()},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newFencedCloud(t, "")
			cloud.add(1, oned.LCMUnknown)
			cloud.add(1, oned.LCMUnknown)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			r := repairOf(s)
			r.say = func(string) { c.interrupt(cluster, cancel) }
			found, err := r.apply(ctx)
			if !errorContains(err, c.fails) || len(found.Findings) != 1 {
				t.Errorf("%q, %v", summary(found), err)
			}
		})
	}
}

// TestRepairOfEndlessFindings: the result lists what is left when the passes are used up.
func TestRepairOfEndlessFindings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, "")
		intercept(s, cloud, func(step string) error {
			if step == "one.system.config" { // once in each pass
				cloud.change(func() { cloud.add(1, oned.LCMUnknown) })
			}
			return nil
		})
		found := summary(must(applyRepairs(t.Context(), s)))
		if len(cloud.taken()) != maxPasses-1 || !slices.Contains(found, "onevm resched 6: command") {
			t.Errorf("%q", found)
		}
	})
}

// TestRepairFencesOnlyHostsThatWereListed: the operator has agreed to the power-off of no other host.
func TestRepairFencesOnlyHostsThatWereListed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, cloud := newCloud(t, "")
		cloud.add(1, oned.LCMRunning)
		cloud.host(1).state, cloud.host(1).dead = oned.HostMonitored, false
		cluster.live["n1"] = core.LiveOnline
		cloud.add(2, lcmBoot)
		intercept(s, cloud, func(step string) error {
			if step == "one.vm.recover" {
				cloud.change(func() { cloud.host(1).dead = true })
				cluster.setLive("n1", core.LiveDown)
				cluster.Change(func(state *core.State) {
					setNode(state, core.Node{Name: "n1", State: core.NodeDown, BootID: "boot of n1"})
				})
			}
			return nil
		})
		found := summary(must(applyRepairs(t.Context(), s)))
		if !slices.Contains(found, "keepone fence n1: command") || len(cluster.State().Requests) > 0 {
			t.Errorf("%q; requests %+v", found, cluster.State().Requests)
		}
	})
}

func (c *clouded) setLive(node core.NodeName, live core.Liveness) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.live[node] = live
}

func TestFailedFenceOfARepair(t *testing.T) {
	for host, want := range map[string]string{"c": "c is not fenced: bmc: no answer", "kvm8": "does not know the host"} {
		synctest.Test(t, func(t *testing.T) {
			l := newLed(t, core.Level)
			l.Silent["c"], l.DeadBMCs = true, true
			r := repairOf(l.front("b", true, nil))
			l.run(func(ctx context.Context) {
				err := r.run(ctx, reconcile.Finding{Order: reconcile.OrderFence, Finding: opennebula.Finding{Host: host}})
				if !errorContains(err, want) {
					t.Errorf("%s: %v", host, err)
				}
			})
		})
	}
}

// TestWhenALostHostIsEnabled: that makes OpenNebula notice the loss of VMs which it still counts as running there.
func TestWhenALostHostIsEnabled(t *testing.T) {
	changed := onecloud.ErrChanged.Error()
	setN1 := func(state core.NodeState, boot core.BootID) func(*clouded, *onedVM) {
		return func(c *clouded, _ *onedVM) {
			c.Change(func(s *core.State) { setNode(s, core.Node{Name: "n1", State: state, BootID: boot}) })
		}
	}
	for name, c := range map[string]struct {
		change         func(*clouded, *onedVM)
		failing, fails string
	}{
		"nothing has changed":     {change: func(*clouded, *onedVM) {}},
		"the node has booted":     {change: setN1(core.NodeFenced, "new"), fails: changed},
		"the node is heard again": {change: setN1(core.NodeOnline, "boot of n1"), fails: changed},
		"the VM runs elsewhere":   {change: func(_ *clouded, vm *onedVM) { vm.host = 3 }, fails: changed},
		"the VM is powered off":   {change: func(_ *clouded, vm *onedVM) { vm.state = oned.StatePoweroff }, fails: changed},
		"the VMs can't be listed": {func(*clouded, *onedVM) {}, "one.vmpool.info", errBroken.Error()},
	} {
		inBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newFencedCloud(t, "")
			vm, r := cloud.add(1, oned.LCMRunning), repairOf(s)
			found := must(r.inspect(t.Context()))
			cloud.change(func() { c.change(cluster, vm) })
			watchSteps(s, cloud).fail(c.failing)
			err := r.run(t.Context(), found[0])
			if orders := cloud.taken(); !errorContains(err, c.fails) || (orders == nil) != (c.fails != "") {
				t.Errorf("did %q, %v", orders, err)
			}
		})
	}
}

// TestLoginsEndOnlyForAHostThatIsOff: on a host that runs, they belong to operations that work.
func TestLoginsEndOnlyForAHostThatIsOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newFencedCloud(t, "")
		cloud.add(1, oned.LCMUnknown) // no operation hangs for it
		cloud.add(2, lcmBoot)
		steps := watchSteps(s, cloud)
		must(applyRepairs(t.Context(), s))
		if orders := cloud.taken(); len(orders) != 2 || steps.take("end logins") > 0 {
			t.Errorf("logins were ended, or it did %q", orders)
		}
	})
}

// TestResultOfEndLogins: the Restarter trusts a count of 0, so an unclear result is -1.
func TestResultOfEndLogins(t *testing.T) {
	for name, c := range map[string]struct {
		result commandResult
		count  int
		fails  string
	}{
		"two processes":         {commandResult{output: "2\n"}, 2, ""},
		"other output":          {commandResult{output: "warning\n0\n"}, -1, ""},
		"the script fails":      {commandResult{code: 1, output: "0\n"}, -1, "exit code 1"},
		"the container is gone": {commandResult{code: -1, err: errBroken}, -1, errBroken.Error()},
	} {
		s := &Server{}
		respondWith(s, c.result.code, c.result.output, c.result.err)
		count, err := restartParts{s, "one"}.EndAndCountLogins(t.Context(), "n1")
		if count != c.count || !errorContains(err, c.fails) || errors.Is(err, errBroken) != (c.result.err != nil) {
			t.Errorf("%s: %d, %v", name, count, err)
		}
	}
}

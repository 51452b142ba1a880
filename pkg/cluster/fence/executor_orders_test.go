package fence

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// run runs the executor until it has nothing to do. The test's end stops it.
func run(t *testing.T, x *Executor) {
	go x.Run(t.Context())
	synctest.Wait()
}

// touch commits an unrelated change, and waits for the executor.
func (c *cluster) touch(t *testing.T) {
	t.Helper()
	if _, err := c.Propose(t.Context(), core.AddEvent{EventKind: core.EventVolume, Reason: "unrelated"}); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
}

func TestExecutorCarriesOutOnlyItsOwnNewAttempts(t *testing.T) {
	for name, c := range map[string]struct {
		executor core.NodeName
		state    core.FenceState
		asked    int
	}{
		"its own":         {"n1", core.FenceRequested, 1},
		"of another node": {"n3", core.FenceRequested, 0},
		"failed":          {"n1", core.FenceFailed, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster, _ := newCluster(t)
			cluster.state.Fences[0].Executor, cluster.state.Fences[0].State = c.executor, c.state
			run(t, cluster.executor())
			cluster.touch(t)
			if cluster.asked != c.asked {
				t.Errorf("%s: the BMC was asked %d times", name, cluster.asked)
			}
		})
	}
}

func TestPowerOnIsStartedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, order := newCluster(t)
		if _, err := c.Propose(t.Context(), core.AddProof{Fence: order.ID, Proof: core.Proof{Kind: core.ProofBMCOff, BootID: order.BootID}}); err != nil {
			t.Fatal(err)
		}
		c.state.Fences[0].PowerOn = &core.PowerOnAttempt{By: "n1", Attempt: 1, At: c.state.Now}
		x, calls := c.executor(), 0
		x.cfg.PowerOn = func(core.NodeName) bool {
			calls++
			return calls > 1 // the first time it is busy
		}
		run(t, x)
		c.touch(t)
		c.touch(t)
		if calls != 2 {
			t.Errorf("%d calls, want one that is refused and one that starts", calls)
		}
	})
}

// withGrant gives n2 service one, and makes that the target of the fence.
func (c *cluster) withGrant(leaseOver bool) {
	c.state.Spec.Fencing, c.state.Spec.Services = onlyStorage, []core.ServiceSpec{{Name: "one"}}
	c.state.Services["one"] = core.Service{Name: "one", Epoch: 1, Grant: &core.Grant{Node: "n2", BootID: "n2/1", Epoch: 1}}
	order := &c.state.Fences[0]
	order.WholeNode, order.Targets = false, []core.Target{{Service: "one", Epoch: 1, LeaseOver: leaseOver}}
}

// I3, I8: storage is cut off after the leader has committed the end of the lease, and not before.
func TestExecutorWaitsForTheEndOfTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, order := newCluster(t)
		c.withGrant(false)
		x, calls := c.executor(), 0
		x.cfg.Storage = cutOffFunc(func() (storage.CutOffDid, error) {
			calls++
			return storage.CutOffDid{}, nil
		})
		run(t, x)
		c.touch(t)
		if calls > 0 {
			t.Error("cut off within the lease")
		}
		if _, err := c.Propose(t.Context(), core.ConfirmLeaseEnd{Fence: order.ID, Services: []core.ServiceName{"one"}}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if got := c.State().Fences[0].State; calls != 1 || got != core.FenceConfirmed {
			t.Errorf("the fence is %s after %d cut-offs", got, calls)
		}
	})
}

func TestEndOfAnAttemptIsCommittedUnlessItWasCancelled(t *testing.T) {
	for name, c := range map[string]struct {
		lasts time.Duration
		want  core.FenceState
	}{
		"it times out":     {time.Minute, core.FenceFailed},
		"the daemon stops": {time.Second, core.FenceRequested},
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster, order := newCluster(t)
			cluster.executor().attempt(within(t, c.lasts), order)
			if got := cluster.State().Fences[0].State; got != c.want {
				t.Errorf("%s: the fence is %s", name, got)
			}
		})
	}
}

func TestOnlyAResultThatIsNotCommittedIsAWarning(t *testing.T) {
	c, order := newCluster(t)
	var log strings.Builder
	x := c.executor()
	x.cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
	for _, warns := range []bool{false, true} {
		x.propose(t.Context(), core.EndAttempt{Fence: order.ID, Attempt: order.Attempt})
		if strings.Contains(log.String(), "not committed") != warns {
			t.Errorf("want a warning: %t, got %q", warns, log.String())
		}
	}
}

// remoteLeader refuses every command with an error that can't be compared, as one from another node is.
type remoteLeader struct{ *cluster }

func (remoteLeader) Propose(context.Context, core.Command) (core.Outcome, error) {
	return core.Refused, errors.New("refused by the leader")
}

func TestRefusedPowerOff(t *testing.T) {
	c, order := newCluster(t)
	x := c.executor()
	x.cfg.Replica = remoteLeader{c}
	if err := x.commitPowerOff(t.Context(), order); err == nil || isPermanent(err) {
		t.Errorf("below the limit the attempt has to try again: %v", err)
	}
	c.state.Spec.PowerOffsPerHour, c.state.PowerOffs = 1, []core.PowerOff{{Node: "n3", BootID: "n3/1"}}
	if err := x.commitPowerOff(t.Context(), order); !errors.Is(err, core.ErrPowerOffLimit) {
		t.Errorf("above the limit: %v", err)
	}
	order.RecordsPowerOff = false
	if err := x.commitPowerOff(t.Context(), order); err != nil {
		t.Errorf("older members do not know the command: %v", err)
	}
}

func TestTargetsAreTheGrantsThatRemain(t *testing.T) {
	for name, change := range map[string]func(*core.State){
		"vacated":       func(s *core.State) { s.Services["one"] = core.Service{Name: "one", Epoch: 1} },
		"granted again": func(s *core.State) { s.Services["one"].Grant.Epoch++ },
		"removed":       func(s *core.State) { s.Spec.Services = nil },
	} {
		c, _ := newCluster(t)
		c.withGrant(true)
		change(&c.state)
		if got := Targets(c.state, c.state.Fences[0]); len(got) > 0 {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

// I6: a client that was never committed is found by the links of its node.
func TestCutOffCoversTheLinksOfEachLostHolder(t *testing.T) {
	c, _ := newCluster(t)
	c.withGrant(true)
	n1, n2 := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	c.state.Spec.Nodes = []core.NodeSpec{{Name: "n1", Links: []netip.Addr{n1}}, {Name: "n2", Links: []netip.Addr{n2}}}
	svc := c.state.Services["one"]
	svc.LostClients = []core.Client{{Node: "n1"}, {Node: "n2"}, {Node: "removed"}}
	c.state.Services["one"] = svc
	if got := Targets(c.state, c.state.Fences[0])[0].CutOff.From; !slices.Equal(got, []netip.Addr{n2, n1}) {
		t.Errorf("got %v", got)
	}
}

func TestReplacedOrderDoesNotStand(t *testing.T) {
	c, order := newCluster(t)
	c.state.Fences[0].Attempt++
	if Stands(c.state, order) {
		t.Error("an attempt goes on beside the next one")
	}
	if LeasesOver(c.state, order.ID+1) {
		t.Error("the leases of an unknown fence are over")
	}
}

// A request for the whole node does not weaken a policy, even if the node may not be powered off.
func TestWholeNodeKeepsThePolicy(t *testing.T) {
	c, _ := newCluster(t)
	c.withGrant(true)
	c.state.Spec.Fencing = onlyBMC
	order := c.state.Fences[0]
	order.WholeNode, order.MayPowerOff = true, false
	if policy := Targets(c.state, order)[0].Policy; policy.Uses(core.ProofStorage) {
		t.Errorf("got %+v", policy)
	}
}

func TestPowerOffDoesNotWaitForACutOffWhileCephWaits(t *testing.T) {
	if got := patienceOf(core.Fence{CephWaits: true}); got <= 0 || got >= DefaultPatience/10 {
		t.Errorf("while Ceph waits, the patience is %v", got)
	}
	if got := patienceOf(core.Fence{}); got != DefaultPatience {
		t.Errorf("otherwise it is %v", got)
	}
}

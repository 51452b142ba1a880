package fence_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
)

func held(phase core.Phase, policy core.Policy) core.State {
	clients := append(make([]string, 0, 4), "10.0.0.2:0/1")
	return core.State{
		Spec: core.Spec{Fencing: policy, Services: []core.ServiceSpec{{Name: "one"}}, Nodes: []core.NodeSpec{{Name: "b"}}},
		Services: map[core.ServiceName]core.Service{"one": {
			Name: "one", Epoch: 4, Grant: &core.Grant{Node: "b", BootID: "b1", Epoch: 4, Phase: phase, Clients: clients},
			LostClients: []core.Client{{Node: "b", Epoch: 3, Addresses: []string{"10.0.0.2:0/0"}}},
		}},
	}
}

var orderOfOne = core.Fence{ID: 7, Node: "b", BootID: "b1", Targets: []core.Target{{Service: "one", Epoch: 4}}}

// TestTargetsWithoutPower: if the holder reports that nothing runs, or must not be powered off, its
// clients are cut off whatever the policy.
func TestTargetsWithoutPower(t *testing.T) {
	shot := orderOfOne
	shot.MayPowerOff = true
	for _, c := range []struct {
		phase  core.Phase
		order  core.Fence
		policy core.Policy
		want   core.Policy
	}{
		{core.PhaseContained, shot, bmcOnly, ceph},
		{core.PhaseRunning, shot, bmcOnly, bmcOnly},
		{core.PhaseReleasing, orderOfOne, bmcOnly, ceph},
		{core.PhaseReleasing, orderOfOne, allOf, ceph},
		{core.PhaseReleasing, orderOfOne, anyOf, anyOf},
	} {
		targets := fence.Targets(held(c.phase, c.policy), c.order)
		if len(targets) != 1 || !reflect.DeepEqual(targets[0].Policy, c.want) {
			t.Errorf("%s, power-off %t, %v: targets %+v", c.phase, c.order.MayPowerOff, c.policy, targets)
		}
	}
}

// TestStoppedTargets: a service counts as stopped if its holder says so, or was silent for a lease
// before the order. An operator's failover of a running holder does not stop its service.
func TestStoppedTargets(t *testing.T) {
	const lease = 3 * time.Second
	for name, c := range map[string]struct {
		phase          core.Phase
		heard, ordered core.Time
		want           bool
	}{
		"lost":                 {core.PhaseRunning, core.Time(time.Minute), core.Time(time.Minute + lease), true},
		"silent for a moment":  {core.PhaseRunning, core.Time(time.Minute), core.Time(time.Minute + lease - 1), false},
		"online":               {core.PhaseRunning, 0, core.Time(time.Minute), false},
		"online and contained": {core.PhaseContained, 0, core.Time(time.Minute), true},
	} {
		s, order := held(c.phase, anyOf), orderOfOne
		s.Spec.Timing.Lease, order.LastHeartbeat, order.Ordered = lease, c.heard, c.ordered
		if targets := fence.Targets(s, order); len(targets) != 1 || targets[0].Stopped != c.want {
			t.Errorf("%s: %+v, want stopped: %t", name, targets, c.want)
		}
	}
}

// TestEnded: an attempt without power-off can prove everything it tried, and the policy can still
// require more.
func TestEnded(t *testing.T) {
	s := held(core.PhaseReleasing, bmcOnly)
	open := orderOfOne
	open.State = core.FenceRequested
	s.Fences = []core.Fence{open}
	if c, ok := fence.Ended(s, open, fence.Result{Confirmed: true, Note: "cut off"}); !ok || !strings.Contains(c.Note, "requires more proofs") {
		t.Errorf("the note does not say why the fence stays open: %+v", c)
	}
	s.Fences[0].State = core.FenceConfirmed
	if c, ok := fence.Ended(s, open, fence.Result{Confirmed: true}); ok {
		t.Errorf("a confirmed fence has a failed attempt: %+v", c)
	}
	if _, ok := fence.Ended(s, open, fence.Result{}); !ok {
		t.Error("nothing is said of an attempt in vain")
	}
}

// TestTargetsLeaveState: a State is never written, not even behind the end of its slices.
func TestTargetsLeaveState(t *testing.T) {
	s := held(core.PhaseRunning, core.Policy{})
	targets := fence.Targets(s, orderOfOne)
	if got := targets[0].CutOff.Addresses; !slices.Equal(got, []string{"10.0.0.2:0/1", "10.0.0.2:0/0"}) {
		t.Errorf("cuts off %v", got)
	}
	if behind := s.Services["one"].Grant.Clients[:2]; behind[1] != "" {
		t.Errorf("State was written: %v", behind)
	}
}

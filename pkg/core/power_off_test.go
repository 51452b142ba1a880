package core

import (
	"errors"
	"strings"
	"testing"
	"time"
)

// powerOffB and powerOffC are fences that may power off their node.
var (
	powerOffB = OrderFence{Node: "b", BootID: "b1", Targets: []Target{{Service: "one", Epoch: 1}}, Executor: "a", MayPowerOff: true, RecordsPowerOff: true}
	powerOffC = OrderFence{Node: "c", BootID: "c1", Executor: "a", MayPowerOff: true, RecordsPowerOff: true}
)

// TestStartPowerOff: a power-off is recorded once for its attempt. One node is powered off at a
// time. The hourly limit does not apply to operators.
func TestStartPowerOff(t *testing.T) {
	asks := func(by string) AddRequest { return AddRequest{RequestKind: RequestFence, Node: "b", By: by} }
	spent := func(s *State) {
		s.PowerOffs = []PowerOff{{Node: "w", BootID: "w0", At: s.Now}, {Node: "a", BootID: "a0", At: s.Now}}
	}
	for name, c := range map[string]struct {
		first  []Command
		change func(*State)
		fire   StartPowerOff
		want   error
	}{
		"well":            {[]Command{powerOffB}, nil, StartPowerOff{Attempt: 1}, nil},
		"another attempt": {[]Command{powerOffB}, nil, StartPowerOff{Attempt: 2}, ErrStale},
		"reads only":      {[]Command{fenceB}, nil, StartPowerOff{Attempt: 1}, ErrStale},
		"spent":           {[]Command{powerOffB}, spent, StartPowerOff{Attempt: 1}, ErrPowerOffLimit},
		"spent long ago": {[]Command{powerOffB}, func(s *State) {
			spent(s)
			s.Now = s.Now.Add(time.Hour)
		}, StartPowerOff{Attempt: 1}, nil},
		"the same boot again":          {[]Command{powerOffB}, func(s *State) { spent(s); s.PowerOffs[0].BootID = "b1" }, StartPowerOff{Attempt: 1}, nil},
		"an operator requests it":      {[]Command{powerOffB, asks("root on a")}, spent, StartPowerOff{Attempt: 1}, nil},
		"Pacemaker requests it":        {[]Command{powerOffB, asks(FenceAgent + " (root on a)")}, spent, StartPowerOff{Attempt: 1}, ErrPowerOffLimit},
		"an operator declares it lost": {[]Command{AddRequest{RequestKind: RequestFailover, Service: "one", By: "op"}, powerOffB}, spent, StartPowerOff{Attempt: 1}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := testState(t, c.first...)
			s.Spec.PowerOffsPerHour = 2
			if c.change != nil {
				c.change(&s)
			}
			c.fire.Fence = lastFenceID(s)
			if _, err := Apply(s, Entry{At: s.Now, Command: c.fire}); !errors.Is(err, c.want) {
				t.Errorf("%v, want %v", err, c.want)
			}
		})
	}
}

// TestOnePowerOffAtATime: the next power-off waits until the fence before it has ended, or its
// attempt must have ended.
func TestOnePowerOffAtATime(t *testing.T) {
	s := testState(t, powerOffB)
	b := lastFenceID(s)
	s = apply(t, s, powerOffC)
	c := StartPowerOff{Fence: lastFenceID(s), Attempt: 1}
	s = apply(t, s, StartPowerOff{Fence: b, Attempt: 1})
	if again := apply(t, s, StartPowerOff{Fence: b, Attempt: 1}); len(again.PowerOffs) != 1 {
		t.Errorf("recorded twice, counted %d times", len(again.PowerOffs))
	}
	if _, err := Apply(s, Entry{At: s.Now, Command: c}); !errors.Is(err, ErrOtherPowerOff) {
		t.Errorf("beside another: %v", err)
	}
	if _, err := Apply(s, Entry{At: s.Now.Add(powerOffDuration), Command: c}); err != nil {
		t.Errorf("after an attempt's bound: %v", err)
	}
	s = apply(t, s, AddProof{Fence: b, Proof: bmcOff})
	if _, err := Apply(s, Entry{At: s.Now, Command: c}); err != nil {
		t.Errorf("after the other is off: %v", err)
	}
}

// TestPacemakerFenceIsThrottled: above the hourly limit, Pacemaker's request is refused at once, an
// operator's is not.
func TestPacemakerFenceIsThrottled(t *testing.T) {
	for by, want := range map[string]RequestState{FenceAgent + " (root on a)": RequestRefused, "root on a": RequestOpen} {
		s := testState(t, AddRequest{RequestKind: RequestFence, Node: "b", By: by})
		s.Spec.PowerOffsPerHour = 1
		s.PowerOffs = []PowerOff{{Node: "w", BootID: "w0", At: s.Now}}
		s = decideAndApply(t, s, online(s, "a"))
		r := s.Requests[0]
		if r.State != want || want == RequestRefused && !strings.Contains(r.Answer, "keepone fence b") {
			t.Errorf("%s: %s, %q", by, r.State, r.Answer)
		}
		if len(s.Fences) == 1 != (want == RequestOpen) {
			t.Errorf("%s: fences %+v", by, s.Fences)
		}
	}
}

// TestPowerOffReason: the history shows why a node was powered off. Members of an older version
// store the event without the reason.
func TestPowerOffReason(t *testing.T) {
	whole := OrderFence{Node: "b", BootID: "b1", Executor: "a", MayPowerOff: true, RecordsPowerOff: true, WholeNode: true}
	again := AssignFence{Attempt: 1, Executor: "a", MayPowerOff: true, RecordsPowerOff: true, Targets: powerOffB.Targets}
	for name, c := range map[string]struct {
		policy string
		level  int
		order  func(s State) []Command
		want   string
	}{
		"the policy needs it": {"bmc-only", Level, func(State) []Command { return []Command{powerOffB} }, ": the fencing policy of one needs it"},
		"storage was not enough": {"default", Level, func(s State) []Command {
			again.Fence = s.NextID + 1
			return []Command{fenceB, again}
		}, ": cutting off its storage clients was not enough in attempt 1"},
		"an operator requests it": {"default", Level, func(s State) []Command {
			whole.Request = s.NextID + 1
			return []Command{AddRequest{RequestKind: RequestFence, Node: "b", By: "op"}, whole}
		}, ": request of op"},
		"a maintenance freed it": {"default", Level, func(State) []Command {
			whole.Request = 0
			return []Command{whole}
		}, ": it may still run without a lease after maintenance mode"},
		"an older version": {"bmc-only", levelContainedProof - 1, func(State) []Command { return []Command{powerOffB} }, ""},
	} {
		s := testState(t)
		s.Spec.Fencing = policies[c.policy]
		s = apply(t, s, c.order(s)...)
		s.Level = c.level
		f := s.Fences[0]
		s = apply(t, s, StartPowerOff{Fence: f.ID, Attempt: f.Attempt})
		if got := s.History[len(s.History)-1].Reason; got != "power-off ordered by a"+c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// TestFailoverCutsOffFirst: a holder that an operator declares lost is online and may run virtual
// machines. It is powered off only if the policy can't be met by cutting off storage clients, or if
// that has failed and the policy accepts bmc-off.
func TestFailoverCutsOffFirst(t *testing.T) {
	for policy, powersOff := range map[string][2]bool{"default": {false, true}, "storage": {false, false}, "bmc-only": {true, true}, "both": {true, true}} {
		s := testState(t, AddRequest{RequestKind: RequestFailover, Service: "one", By: "op"})
		s.Spec.Fencing = policies[policy]
		orders := decided[OrderFence](s, online(s, "a"))
		if len(orders) != 1 || orders[0].MayPowerOff != powersOff[0] {
			t.Fatalf("%s: ordered %+v, want power-off %t", policy, orders, powersOff[0])
		}
		s = apply(t, s, orders[0])
		s = apply(t, s, EndAttempt{Fence: lastFenceID(s), Attempt: 1, Note: "Ceph refuses"})
		s.Now = s.Now.Add(time.Minute)
		next := decided[AssignFence](s, online(s, "a"))
		if len(next) != 1 || next[0].MayPowerOff != powersOff[1] {
			t.Errorf("%s: after a failed attempt: %+v, want power-off %t", policy, next, powersOff[1])
		}
	}
}

// TestDrillPowersNothingOff: a drill has announced that it cuts off one client. If that fails, the
// node is not powered off for it.
func TestDrillPowersNothingOff(t *testing.T) {
	for by, powersOff := range map[string]bool{"op": true, "op" + DrillSuffix: false} {
		s := testState(t, AddRequest{RequestKind: RequestFailover, Service: "one", By: by})
		s = decideAndApply(t, s, online(s, "a"))
		s = apply(t, s, EndAttempt{Fence: lastFenceID(s), Attempt: 1, Note: "Ceph refuses"})
		s.Now = s.Now.Add(10 * time.Second)
		if next := decided[AssignFence](s, online(s, "a")); len(next) != 1 || next[0].MayPowerOff != powersOff {
			t.Errorf("requested by %s: %+v, want power-off %t", by, next, powersOff)
		}
	}
}

// TestHostsAreCountedApart: OpenNebula had three lost hosts powered off. A lost holder whose policy needs its
// power-off is powered off all the same. Older versions count all machines together, so that is so below level 14.
func TestHostsAreCountedApart(t *testing.T) {
	for level, want := range map[int]bool{Level: true, levelHosts: false} {
		s := testState(t)
		s.Level, s.Spec.Fencing = level, policies["bmc-only"]
		for _, name := range []NodeName{"kvm1", "kvm2", "kvm3"} {
			s.Spec.Hosts = append(s.Spec.Hosts, HostSpec{Name: name, BMC: &BMCSpec{Address: string(name)}})
			s.PowerOffs = append(s.PowerOffs, PowerOff{Node: name, BootID: BootID(hostBootPrefix + string(name) + ":1"), At: s.Now.Add(-time.Minute)})
		}
		v := online(s, "a")
		v.Nodes["b"] = NodeView{Live: LiveDown, BootID: "b1", Silent: 10 * time.Second}
		v.LeaseOver["one"] = 1
		s = apply(t, s, SetNodeState{Node: "b", BootID: "b1", State: NodeDown})
		if ordered := decided[OrderFence](s, v); level == Level && (len(ordered) != 1 || !ordered[0].MayPowerOff) {
			t.Errorf("level %d: %+v", level, ordered)
		}
		if err := s.MayPowerOff(Fence{Node: "kvm4", BootID: hostBootPrefix + "kvm4:2"}, s.Now); !errors.Is(err, ErrPowerOffLimit) {
			t.Errorf("level %d, a fourth host: %v", level, err)
		}
		if err := s.MayPowerOff(Fence{Node: "b", BootID: "b1"}, s.Now); errors.Is(err, ErrPowerOffLimit) == want {
			t.Errorf("level %d, a node: %v", level, err)
		}
	}
}

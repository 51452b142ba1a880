package core

import (
	"slices"
	"testing"
	"time"
)

// TestShouldPowerOn: the order is for one node, one boot and one minute. A daemon that finds an
// older order when it starts ignores it, because an operator may have switched the node off since.
func TestShouldPowerOn(t *testing.T) {
	s := testState(t, fenceB, AddProof{Node: "b", Proof: bmcOff})
	f := s.Fences[0]
	f.PowerOn = &PowerOnAttempt{By: "a", Attempt: 1, At: s.Now}
	for name, c := range map[string]struct {
		by    NodeName
		after time.Duration
		back  bool
		want  bool
	}{
		"at once":       {"a", time.Second, false, true},
		"another's":     {"c", time.Second, false, false},
		"of long ago":   {"a", time.Minute, false, false},
		"it is back":    {"a", time.Second, true, false},
		"in the middle": {"a", 59 * time.Second, false, true},
	} {
		s := s
		if c.back {
			s = apply(t, s, Boot{Node: "b", BootID: "b2"})
		}
		if got := s.ShouldPowerOn(c.by, f, f.PowerOn.At.Add(c.after)); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
	f.PowerOn = nil
	if s.ShouldPowerOn("", f, s.Now) {
		t.Error("without an order")
	}
}

// TestShouldStayOff: the reasons to leave a node off still hold after State has removed the
// power-offs and requests.
func TestShouldStayOff(t *testing.T) {
	powerOff := func(s State, boot BootID, whole uint64) State {
		s = apply(t, s, OrderFence{Node: "b", BootID: boot, Executor: "a", MayPowerOff: true, RecordsPowerOff: true, WholeNode: whole != 0, Request: whole})
		id := lastFenceID(s)
		return apply(t, s, StartPowerOff{Fence: id, Attempt: 1}, AddProof{Fence: id, Proof: Proof{Kind: ProofBMCOff, BootID: boot, By: "a"}})
	}
	on := func(s State) State {
		return apply(t, s, PowerOn{Fence: lastFenceID(s), By: "a"}, Boot{Node: "b", BootID: "b2"})
	}
	for name, c := range map[string]struct {
		before func(State) State
		want   int
	}{
		"powered off once":                 {func(s State) State { return powerOff(s, "b1", 0) }, 1},
		"powered off for an old request":   {func(s State) State { return powerOff(s, "b1", 1) }, 0},
		"powered off twice within an hour": {func(s State) State { return powerOff(on(powerOff(s, "b1", 0)), "b2", 0) }, 0},
		"powered off on request, then without": {func(s State) State {
			return powerOff(apply(t, powerOff(s, "b1", 1), Boot{Node: "b", BootID: "b2"}), "b2", 0)
		}, 0},
		"powered off again after more than an hour": {func(s State) State {
			s = on(powerOff(s, "b1", 0))
			s.Now = s.Now.Add(time.Hour)
			return powerOff(s, "b2", 0)
		}, 1},
	} {
		s := testState(t, vacate)
		s.Spec.PowerOn = true
		s = c.before(s)
		// the first of two power-offs is older than an hour, the second one is not
		s.Now = s.Now.Add(59*time.Minute + 58*time.Second)
		v := online(s, "a")
		v.Nodes["b"] = NodeView{Live: LiveDown}
		if got := decided[PowerOn](s, v); len(got) != c.want {
			t.Errorf("%s: %+v, want %d", name, got, c.want)
		}
	}
}

// provenOffByBMC commits the proof of the newest fence.
func provenOffByBMC(x *situation) {
	commit(AddProof{Fence: x.fence().ID, Proof: Proof{Kind: ProofBMCOff, BootID: x.fence().BootID, By: "a"}})(x)
}

func requestsHandled(x *situation) { x.s = x.after((*decider).requests).s }

func TestPowerOnAfterARequest(t *testing.T) {
	for _, request := range []AddRequest{hostFenceC, hostFenceKVM7} {
		name := request.Node
		byOperator := AddRequest{RequestKind: RequestFence, Node: name, By: "op"}
		poweredOff := func(r AddRequest) step {
			return together(commit(r), requestsHandled, powerOffBegun, provenOffByBMC, requestsHandled)
		}
		off := poweredOff(request)
		inUse := func(x *situation) { x.v.ProofsInUse = []NodeName{name} }
		wasOn := commit(SetRow{Table: TableRefutedProofs, Key: string(name), Value: RefutedByPower.rowValue()})
		forgotten := func(x *situation) { x.s.Requests = nil }
		ordersPowerOn := func(x *situation) bool {
			after := x.after((*decider).powerOnNodes).s
			return slices.ContainsFunc(after.Fences, func(f Fence) bool { return after.ShouldPowerOn("a", f, after.Now) })
		}
		t.Run(string(name), func(t *testing.T) {
			checkValues(t, ordersPowerOn, variants[bool]{
				"of a front-end":            expect(true, off),
				"of an operator":            expect(false, poweredOff(byOperator)),
				"an operator follows":       expect(false, off, commit(byOperator)),
				"its author is forgotten":   expect(false, off, forgotten),
				"it was off already":        expect(false, commit(request), requestsHandled, provenOffByBMC, requestsHandled),
				"its VMs need the proof":    expect(false, off, inUse, elapse(maxProofUse-time.Minute)),
				"they need it for too long": expect(true, off, inUse, elapse(maxProofUse)),
				"the front-end asks again":  expect(false, off, commit(request)),
				"it has been on since":      expect(false, off, wasOn),
				"under Pacemaker":           expect(false, off, underPacemaker),
			}, lost("c"), editSpec(func(s *Spec) { s.PowerOn = true }))
		})
	}
}

// An old log is replayed as its version has applied it.
func TestPowerOnNeedsItsLevel(t *testing.T) {
	x := newSituation(t, editSpec(func(s *Spec) { s.PowerOn = true }), commit(hostFenceKVM7), requestsHandled, powerOffBegun, provenOffByBMC)
	for _, c := range []Command{PowerOn{Fence: x.fence().ID, By: "a"}, PowerOnEvent("kvm7", "op")} {
		for _, level := range []int{levelPatience - 1, levelPatience} {
			x.s.Level = level
			if _, err := Apply(x.s, Entry{At: x.s.Now, Command: c}); (err == nil) != (level == levelPatience) {
				t.Errorf("%s at level %d: %v", c.Kind(), level, err)
			}
		}
	}
}

func TestAnyMemberRecordsAPowerOn(t *testing.T) {
	s := testState(t)
	if err := Authority(s, "b", "a", PowerOnEvent("c", "op")); err != nil {
		t.Error(err)
	}
	if Authority(s, "b", "a", AddEvent{EventKind: EventFence, Node: "c", Reason: "fence closed"}) == nil {
		t.Error("a member may add any event about a fence")
	}
}

// poweredOnAgain powers the lost node c off for its VMs, and on again. Its BMC reports on after some time.
func poweredOnAgain(after time.Duration) step {
	order := func(x *situation) { commit(PowerOn{Fence: x.fence().ID, By: "a"})(x) }
	cameOn := commit(SetRow{Table: TableRefutedProofs, Key: "c", Value: RefutedByPower.rowValue()})
	return together(
		editSpec(func(s *Spec) { s.PowerOn = true }), commit(hostFenceC), requestsHandled, powerOffBegun, provenOffByBMC, requestsHandled,
		downFor("c", 24*time.Hour), elapse(time.Second), order, elapse(after), cameOn,
	)
}

func TestOwnPowerOnIsRevocable(t *testing.T) {
	own := poweredOnAgain(time.Second)
	checkValues(t, ruleFor(Intervention{Kind: PowerOffForVMs, Machine: "c", Impact: &Impact{}}), variants[string]{
		"it may be booting":               expect("slow-boot 1m0s", own, elapse(4*time.Minute)),
		"it has failed to boot":           expect("", own, elapse(5*time.Minute)),
		"somebody else has powered it on": expect("rebooting", poweredOnAgain(time.Hour), elapse(time.Hour)),
	}, lost("c"))

	heardAgain := editView("c", func(v *NodeView) { *v = NodeView{Live: LiveOnline, BootID: "c2"} })
	powersOff := func(x *situation) bool {
		f := x.after((*decider).requests).fence()
		return f.Open() && f.MayPowerOff
	}
	checkValues(t, powersOff, variants[bool]{
		"it may be booting":     expect(false, elapse(4*time.Minute), commit(hostFenceC)),
		"it has failed to boot": expect(true, elapse(5*time.Minute), commit(hostFenceC)),
		"it has just booted":    expect(false, elapse(5*time.Minute), commit(hostFenceC), heardAgain),
		"an operator says so":   expect(true, elapse(time.Second), commit(AddRequest{RequestKind: RequestFence, Node: "c", By: "op"})),
	}, lost("c"), own)
}

func TestNodeThatHasFailedToBootStaysOff(t *testing.T) {
	x := newSituation(t, lost("c"), poweredOnAgain(time.Second), elapse(2*time.Hour),
		commit(hostFenceC), requestsHandled, elapse(time.Second), powerOffBegun, provenOffByBMC, requestsHandled)
	if _, isOff := x.s.FencedNode(x.v, "c"); !isOff {
		t.Fatalf("the node has no new proof: %+v", x.fence())
	}
	if f := x.after((*decider).powerOnNodes).fence(); f.PowerOn != nil {
		t.Errorf("it is powered on again: %+v", f.PowerOn)
	}
}

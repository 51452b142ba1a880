package core

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"
)

var (
	// OpenNebula's front-end "one", which b runs, asks for c.
	hostFenceC = AddRequest{RequestKind: RequestHostFence, Service: "one", Node: "c", By: "front-end one"}
	// kvm7 does not run keepone.
	hostFenceKVM7 = AddRequest{RequestKind: RequestHostFence, Service: "one", Node: "kvm7", By: "front-end one"}
)

// hostState is testState with the host kvm7 in the document.
func hostState(t *testing.T, more ...Command) State {
	t.Helper()
	s := testState(t)
	spec := s.Spec
	spec.Hosts = []HostSpec{{Name: "kvm7", HostName: "kvm7.example.org", BMC: &BMCSpec{Address: "kvm7-bmc"}}}
	s = apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
	for _, c := range more {
		s = apply(t, s, c)
	}
	return s
}

func newestRequest(s State) Request { return s.Requests[len(s.Requests)-1] }

// TestHealthyNodeIsNotFenced: OpenNebula asks as soon as its monitoring fails. A node that keepone or
// another member hears is not fenced.
func TestHealthyNodeIsNotFenced(t *testing.T) {
	silent := NodeView{Live: LiveDown, Silent: time.Minute}
	for name, c := range map[string]struct {
		change func(View)
		want   RequestState
		fences int
		says   string
	}{
		"heard":            {func(View) {}, RequestRefused, 0, "keepone receives its heartbeats"},
		"heard by another": {func(v View) { v.Nodes["c"] = silent; v.Nodes["b"].Report.HeartbeatsFrom = []NodeName{"c"} }, RequestRefused, 0, "receives its heartbeats"},
		"rebooted":         {func(v View) { v.Nodes["c"] = NodeView{Live: LiveOnline, BootID: "c2"} }, RequestRefused, 0, "receives its heartbeats"},
		"its guard is down": {func(v View) {
			v.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute, OnlyReports: true, Report: &Report{BootID: "c1"}}
		}, RequestRefused, 0, "its keeponed sends reports"},
		"suspect":           {func(v View) { v.Nodes["c"] = NodeView{Live: LiveSuspect, Silent: time.Second} }, RequestOpen, 0, "waits until c is down"},
		"not yet known":     {func(v View) { v.Nodes["c"] = NodeView{Live: LiveUnknown, Silent: time.Second} }, RequestOpen, 0, "waits until c is down"},
		"the leader is new": {func(v View) { v.Nodes["c"] = silent }, RequestOpen, 0, "waits: the leader is new"},
		"down":              {func(v View) { v.Nodes["c"] = silent }, RequestOpen, 1, ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := hostState(t, hostFenceC)
			v := online(s, "a")
			c.change(v)
			v.Settled = name != "the leader is new"
			s = decideAndApply(t, s, v)
			if r := newestRequest(s); r.State != c.want || !strings.Contains(r.Answer, c.says) || len(s.Fences) != c.fences {
				t.Errorf("%s %q, %d fences", r.State, r.Answer, len(s.Fences))
			}
		})
	}
}

// TestNodeIsHeardAgain: a fence that was ordered only for a front-end is withdrawn if the node is
// heard before its power-off.
func TestNodeIsHeardAgain(t *testing.T) {
	s := hostState(t, hostFenceC)
	v := online(s, "a")
	v.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute}
	s = decideAndApply(t, s, v)
	ordered := s
	s = decideAndApply(t, s, online(s, "a"))
	if f, r := s.Fences[0], newestRequest(s); f.State != FenceObsolete || r.State != RequestRefused {
		t.Errorf("the fence is %s, the request %s: %s", f.State, r.State, r.Answer)
	}
	s = apply(t, ordered, StartPowerOff{Fence: lastFenceID(ordered), Attempt: 1})
	s = decideAndApply(t, s, online(s, "a"))
	if f := s.Fences[0]; !f.Open() {
		t.Errorf("power-off has begun, and its fence is %s", f.State)
	}
	s.Now = s.Now.Add(powerOffDuration)
	s = decideAndApply(t, s, online(s, "a"))
	if f, r := s.Fences[0], newestRequest(s); f.State != FenceObsolete || r.State != RequestRefused {
		t.Errorf("the BMC has ignored the power-off, the fence is %s, the request %s: %s", f.State, r.State, r.Answer)
	}
}

// TestHeardAgainWithService: the same for a node with a grant, whose fence has been ordered for its service.
// The service gets a fence that does not power off a node that is heard.
func TestHeardAgainWithService(t *testing.T) {
	s := hostState(t, GrantService{Service: "two", Node: "c", BootID: "c1", Cause: CauseStart}, Started{Service: "two", Epoch: 1, BootID: "c1", Run: 1}, downC)
	v := online(s, "a")
	v.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute}
	s = decideAndApply(t, s, v)
	s = decideAndApply(t, apply(t, s, hostFenceC), v)
	if f := s.openFence("c1"); f == nil || !f.WholeNode || !f.MayPowerOff || len(f.Targets) != 1 {
		t.Fatalf("the request does not extend the fence: %+v", s.Fences)
	}
	s = decideAndApply(t, s, online(s, "a"))
	if f := s.openFence("c1"); f != nil && (f.WholeNode || f.MayPowerOff) || newestRequest(s).State != RequestRefused {
		t.Errorf("c is heard, and its fence continues: %+v", f)
	}
}

// TestFenceEndsWithItsRequest: the node is not powered off after OpenNebula was told that it is not fenced.
// An operator's request continues.
func TestFenceEndsWithItsRequest(t *testing.T) {
	s := hostState(t, downC, hostFenceC)
	v := online(s, "a")
	v.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute}
	s = decideAndApply(t, s, v)
	byRoot := apply(t, s, AddRequest{RequestKind: RequestFence, Node: "c", By: "root on a"})
	if byRoot = decideAndApply(t, byRoot, online(s, "a")); !byRoot.Fences[0].Open() || newestRequest(byRoot).State != RequestOpen {
		t.Errorf("an operator's request ends too: %+v", newestRequest(byRoot))
	}
	for range maxNodeFenceAttempts {
		s = apply(t, s, EndAttempt{Fence: s.Fences[0].ID, Attempt: s.Fences[0].Attempt, Note: "bmc: dead"})
		s = decideAndApply(t, s, v)
		s.Now = s.Now.Add(time.Minute)
		s = decideAndApply(t, s, withImpact(v, "c", Impact{}, s.Now))
	}
	if r := newestRequest(s); r.State != RequestFailed || s.Fences[0].Open() {
		t.Errorf("the request is %s, its fence is %s", r.State, s.Fences[0].State)
	}
}

// TestHeardBeforePowerOff: the leader refuses the power-off of a node that it hears, although the fence is
// not withdrawn yet.
func TestHeardBeforePowerOff(t *testing.T) {
	s := hostState(t, downC, hostFenceC)
	v := online(s, "a")
	v.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute}
	s = decideAndApply(t, s, v)
	start := StartPowerOff{Fence: lastFenceID(s), Attempt: 1}
	if err := CheckWithView(s, start, func() View { return v }); err != nil {
		t.Error(err)
	}
	isNew := v
	isNew.Settled = false
	if err := CheckWithView(s, start, func() View { return isNew }); !errors.Is(err, ErrRefused) {
		t.Errorf("the leader is new: %v", err)
	}
	heard := func() View { return online(s, "a") }
	if err := CheckWithView(s, start, heard); !errors.Is(err, ErrRefused) {
		t.Errorf("c is heard: %v", err)
	}
	s = apply(t, s, AddRequest{RequestKind: RequestFence, Node: "c", By: "root on a"})
	if err := CheckWithView(s, start, heard); err != nil {
		t.Errorf("an operator wants it: %v", err)
	}
}

// TestOnAgainAfterFence: a node that was fenced and runs again without keepone may run virtual machines. An
// operator's confirmation is a newer proof.
func TestOnAgainAfterFence(t *testing.T) {
	s := hostState(t, downC, AddProof{Node: "c", Proof: Proof{Kind: ProofBMCOff, BootID: "c1", By: "a", Reading: "off"}})
	v := online(s, "a")
	v.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute}
	ask := func(s State) Request { return newestRequest(decideAndApply(t, apply(t, s, hostFenceC), v)) }
	if r := ask(s); r.State != RequestDone || !strings.Contains(r.Answer, "already") {
		t.Errorf("off: %s %s", r.State, r.Answer)
	}
	v.Nodes["b"].Report.SeenOn = map[NodeName]Time{"c": s.Now + 1}
	if r := ask(s); r.State != RequestRefused || !strings.Contains(r.Answer, "its BMC has reported on since") {
		t.Errorf("on again: %s %s", r.State, r.Answer)
	}
	if _, fenced := s.FencedNode(v, "c"); fenced {
		t.Error("it is on again, and counts as fenced")
	}
	s = apply(t, s, AddEvent{EventKind: EventVolume, Reason: "a second later"}, AddRequest{RequestKind: RequestFenceConfirm, Node: "c", By: "op"})
	if r := ask(s); r.State != RequestDone {
		t.Errorf("confirmed: %s %s", r.State, r.Answer)
	}
}

// TestHostFenceBelowItsLevel: a leader of an older version commits the request. That version refuses it, and
// so must this one, or their States would differ.
func TestHostFenceBelowItsLevel(t *testing.T) {
	s := hostState(t)
	s.Level = levelHosts - 1
	if next, err := Apply(s, Entry{Command: hostFenceC}); !errors.Is(err, ErrLevel) || next.NextID != s.NextID {
		t.Errorf("%v, next ID %d after %d", err, next.NextID, s.NextID)
	}
}

// TestHostFenceNeedsNodeProof: the request is done only when the whole node is proven off.
func TestHostFenceNeedsNodeProof(t *testing.T) {
	s := hostState(t, downC, hostFenceC)
	v := online(s, "a")
	v.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute}
	s = decideAndApply(t, s, v)
	if f := s.Fences[0]; !f.WholeNode || !f.MayPowerOff {
		t.Fatalf("%+v", f)
	}
	if r := newestRequest(s); r.State != RequestOpen {
		t.Errorf("done without a proof: %s", r.Answer)
	}
	s = apply(t, s, AddProof{Fence: lastFenceID(s), Proof: Proof{Kind: ProofBMCOff, BootID: "c1", By: "a", Reading: "off"}})
	if s = decideAndApply(t, s, v); newestRequest(s).State != RequestDone {
		t.Errorf("%+v", newestRequest(s))
	}
}

func TestHostFenceIsRefused(t *testing.T) {
	for name, c := range map[string]struct {
		first []Command
		then  AddRequest
		want  error
	}{
		"the front-end's own node": {nil, AddRequest{RequestKind: RequestHostFence, Service: "one", Node: "b"}, ErrRefused},
		"maintenance mode":         {[]Command{maintain}, hostFenceC, ErrMaintenance},
		"maintenance mode, host":   {[]Command{maintain}, hostFenceKVM7, ErrMaintenance},
		"a second one":             {[]Command{hostFenceC}, hostFenceC, ErrRefused},
		"a second one, host":       {[]Command{hostFenceKVM7}, hostFenceKVM7, ErrRefused},
		"unknown host":             {nil, AddRequest{RequestKind: RequestHostFence, Service: "one", Node: "kvm8"}, ErrUnknown},
		"no front-end":             {nil, AddRequest{RequestKind: RequestHostFence, Node: "c"}, ErrUnknown},
		"Pacemaker names the host": {nil, AddRequest{RequestKind: RequestFence, Node: "kvm7", By: FenceAgent}, ErrUnknown},
	} {
		if _, err := Apply(hostState(t, c.first...), Entry{Command: c.then}); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestPowerOffLimitCountsForFrontEnds: a front-end that sees every host fail must not power off all.
func TestPowerOffLimitCountsForFrontEnds(t *testing.T) {
	for _, ask := range []AddRequest{hostFenceC, hostFenceKVM7} {
		s := hostState(t, ask)
		for _, name := range []NodeName{"x", "y", "z"} {
			boot := BootID(name)
			if ask == hostFenceKVM7 {
				boot = hostBootPrefix + boot
			}
			s.PowerOffs = append(s.PowerOffs, PowerOff{Node: name, BootID: boot, At: s.Now.Add(-time.Minute)})
		}
		v := online(s, "a")
		v.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute}
		s = decideAndApply(t, s, v)
		for _, f := range s.Fences {
			if f.MayPowerOff {
				t.Errorf("%s: powered off beyond the limit: %+v", ask.Node, f)
			}
		}
	}
}

// TestOutsideHost: a host that does not run keepone is fenced by its BMC alone. Another member tries
// again after a failure, and each new request is about its present boot.
func TestOutsideHost(t *testing.T) {
	s := hostState(t, hostFenceKVM7)
	v := online(s, "a")
	s = decideAndApply(t, s, v)
	f := s.Fences[0]
	if f.Node != "kvm7" || f.Executor != "a" || !f.MayPowerOff || !f.WholeNode {
		t.Fatalf("%+v", f)
	}
	s = apply(t, s, EndAttempt{Fence: f.ID, Attempt: 1, Note: "bmc: dead"})
	s = apply(t, s, AddEvent{EventKind: EventVolume, Reason: "a second later"}, AddEvent{EventKind: EventVolume, Reason: "and another"})
	s = decideAndApply(t, s, withImpact(v, "kvm7", Impact{}, s.Now))
	if f = s.Fences[0]; f.Attempt != 2 || f.Executor == "a" {
		t.Fatalf("after a failure: %+v", f)
	}
	proven := apply(t, s, AddProof{Fence: f.ID, Proof: Proof{Kind: ProofBMCOff, BootID: f.BootID, By: "b", Reading: "off twice"}})
	proven = decideAndApply(t, proven, v)
	if r := newestRequest(proven); r.State != RequestDone || !strings.Contains(r.Answer, "off twice") {
		t.Errorf("%s %s", r.State, r.Answer)
	}
	again := decideAndApply(t, apply(t, proven, hostFenceKVM7), v)
	if len(again.Fences) != 2 || newestRequest(again).State != RequestOpen {
		t.Errorf("an old proof counts for a later request: %+v", newestRequest(again))
	}
	for range maxNodeFenceAttempts {
		s = apply(t, s, EndAttempt{Fence: f.ID, Attempt: s.Fences[0].Attempt, Note: "bmc: dead"})
		s.Now = s.Now.Add(time.Minute)
		if s = decideAndApply(t, s, withImpact(v, "kvm7", Impact{}, s.Now)); newestRequest(s).State != RequestOpen {
			break
		}
	}
	if r := newestRequest(s); r.State != RequestFailed || s.Fences[0].Open() {
		t.Errorf("after %d attempts: %s, %+v", maxNodeFenceAttempts, r.State, s.Fences[0])
	}
}

// TestOperatorFencesHost: an operator may fence a host beyond the power-off limit and in maintenance
// mode. A front-end's request for it uses the same fence.
func TestOperatorFencesHost(t *testing.T) {
	byRoot := AddRequest{RequestKind: RequestFence, Node: "kvm7", By: "root on a"}
	for name, commands := range map[string][]Command{
		"alone":            {byRoot},
		"maintenance mode": {maintain, byRoot},
		"after one":        {hostFenceKVM7, byRoot},
		"before one":       {byRoot, hostFenceKVM7},
		"repeated":         {byRoot, byRoot},
	} {
		s := hostState(t, commands...)
		for _, other := range []NodeName{"x", "y", "z"} {
			s.PowerOffs = append(s.PowerOffs, PowerOff{Node: other, BootID: hostBootPrefix + BootID(other), At: s.Now.Add(-time.Minute)})
		}
		v := online(s, "a")
		s = decideAndApply(t, s, v)
		if len(s.Fences) != 1 || !s.Fences[0].MayPowerOff {
			t.Errorf("%s: %+v", name, s.Fences)
			continue
		}
		f := s.Fences[0]
		s = apply(t, s, StartPowerOff{Fence: f.ID, Attempt: 1}, AddProof{Fence: f.ID, Proof: Proof{Kind: ProofBMCOff, BootID: f.BootID, By: "a", Reading: "off"}})
		s = decideAndApply(t, s, v)
		for _, r := range s.Requests {
			if r.Node == "kvm7" && r.State != RequestDone {
				t.Errorf("%s: %s is %s: %s", name, r.Kind, r.State, r.Answer)
			}
		}
	}
}

// TestOperatorConfirmsHost: the confirmation is a proof only for a host whose guard has fallen silent (I3).
func TestOperatorConfirmsHost(t *testing.T) {
	confirm := AddRequest{RequestKind: RequestFenceConfirm, Node: "kvm7", By: "op"}
	for name, c := range map[string]struct {
		hasGuard bool
		live     Liveness
		want     error
	}{
		"it is silent":        {true, LiveDown, nil},
		"it sends heartbeats": {true, LiveOnline, ErrRefused},
		"it is suspect":       {true, LiveSuspect, ErrRefused},
		"it has no guard":     {false, LiveDown, ErrRefused},
	} {
		s := hostState(t)
		if c.hasGuard {
			s.Tables = map[TableName]map[string]Row{TableHostGuards: {"kvm7": {}}}
		}
		v := online(s, "a")
		v.Hosts = map[NodeName]HostView{"kvm7": {Live: c.live}}
		if err := CheckWithView(s, confirm, func() View { return v }); !errors.Is(err, c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	s := hostState(t, confirm)
	if len(s.Fences) != 1 || s.Fences[0].Node != "kvm7" || s.Fences[0].State != FenceConfirmed {
		t.Errorf("the fences are %+v", s.Fences)
	}
}

// TestMaintenanceStopsHostFence: a fence that only a front-end requested is withdrawn if maintenance
// mode begins before the power-off.
func TestMaintenanceStopsHostFence(t *testing.T) {
	s := hostState(t, hostFenceKVM7)
	v := online(s, "a")
	s = decideAndApply(t, s, v)
	s = decideAndApply(t, apply(t, s, maintain), v)
	if s.Fences[0].Open() || s.Requests[0].State != RequestRefused {
		t.Errorf("fence %s, request %s", s.Fences[0].State, s.Requests[0].State)
	}
}

// TestFenced: a node that was heard after the proof does not count as fenced, and a host only by its
// newest fence.
func TestFenced(t *testing.T) {
	s := hostState(t, downC, hostFenceC)
	silent := online(s, "a")
	silent.Nodes["c"] = NodeView{Live: LiveDown, Silent: time.Minute}
	if _, off := s.FencedNode(silent, "c"); off {
		t.Error("fenced without a proof")
	}
	s = decideAndApply(t, s, silent)
	s = apply(t, s, AddProof{Fence: lastFenceID(s), Proof: Proof{Kind: ProofBMCOff, BootID: "c1", By: "a", Reading: "off"}})
	if p, off := s.FencedNode(silent, "c"); !off || p.Reading != "off" {
		t.Errorf("%t %+v", off, p)
	}
	if _, off := s.FencedNode(online(s, "a"), "c"); off {
		t.Error("fenced, and the leader hears it")
	}
	silent.Nodes["b"].Report.HeartbeatsFrom = []NodeName{"c"}
	if _, off := s.FencedNode(silent, "c"); off {
		t.Error("fenced, and b hears it")
	}
	for _, name := range []NodeName{"kvm7", "x"} {
		if _, off := s.FencedHost(name); off {
			t.Errorf("%s is fenced without a fence", name)
		}
	}
	s = decideAndApply(t, apply(t, s, hostFenceKVM7), silent)
	f := s.Fences[len(s.Fences)-1]
	s = apply(t, s, AddProof{Fence: f.ID, Proof: Proof{Kind: ProofBMCOff, BootID: f.BootID, By: "a", Reading: "off"}})
	if _, off := s.FencedHost("kvm7"); !off {
		t.Error("kvm7 is not fenced")
	}
	s = decideAndApply(t, s, silent)
	if s = decideAndApply(t, apply(t, s, hostFenceKVM7), silent); len(s.Fences) < 2 {
		t.Fatal("no second fence")
	}
	if _, off := s.FencedHost("kvm7"); off {
		t.Error("the last fence counts although a new one is open")
	}
}

// TestThrottledHost: a host that must not be powered off now for a front-end may be off already, so its
// BMC is read. An operator can still have it powered off.
func TestThrottledHost(t *testing.T) {
	s := hostState(t, hostFenceKVM7)
	v := online(s, "a")
	for _, other := range []NodeName{"x", "y", "z"} {
		s.PowerOffs = append(s.PowerOffs, PowerOff{Node: other, BootID: hostBootPrefix + BootID(other), At: s.Now.Add(-time.Minute)})
	}
	s = decideAndApply(t, s, v)
	f := s.Fences[0]
	if f.MayPowerOff {
		t.Error("it may be powered off beyond the limit")
	}
	off := apply(t, s, AddProof{Fence: f.ID, Proof: Proof{Kind: ProofBMCOff, BootID: f.BootID, By: "a", Reading: "off"}})
	if r := newestRequest(decideAndApply(t, off, v)); r.State != RequestDone {
		t.Errorf("it is off, and the request is %s: %s", r.State, r.Answer)
	}
	on := apply(t, s, EndAttempt{Fence: f.ID, Attempt: 1, Note: "bmc: power is on"})
	if is := decideAndApply(t, on, v); newestRequest(is).State != RequestRefused || is.Fences[0].Open() {
		t.Errorf("it is on: %+v", newestRequest(is))
	}
	wanted := apply(t, on, AddRequest{RequestKind: RequestFence, Node: "kvm7", By: "root on a"})
	wanted.Now = wanted.Now.Add(time.Minute)
	if is := decideAndApply(t, wanted, v); !is.Fences[0].MayPowerOff {
		t.Errorf("an operator's request: %+v", is.Fences[0])
	}
}

func TestMachineOf(t *testing.T) {
	spec := hostState(t).Spec
	spec.Nodes[0].Links = []netip.Addr{netip.MustParseAddr("10.0.0.1")}
	spec.Nodes[1].HostName = "10.9.9.9"
	for host, want := range map[string]NodeName{
		"c": "c", "C.example.org": "c", "10.0.0.1": "a", "10.9.9.9": "b", "b": "", "kvm7.example.org": "kvm7", "kvm7": "", "10.0.0.2": "", "": "",
	} {
		if got, ok := spec.MachineOf(host); got != want || ok != (want != "") {
			t.Errorf("%q is %q", host, got)
		}
	}
}

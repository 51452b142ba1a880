package core

import (
	"fmt"
	"testing"
	"time"
)

// downFor makes a node or a host with a guard silent.
func downFor(name NodeName, d time.Duration) step {
	return func(x *situation) {
		if node, isNode := x.v.Nodes[name]; isNode {
			x.v.Nodes[name] = NodeView{Live: LiveDown, BootID: node.BootID, Silent: d, LastHeard: d}
			return
		}
		guarded(name)(x)
		x.v.Hosts[name] = HostView{Live: LiveDown, Silent: d, LastHeard: d}
	}
}

// guarded adds a standalone host that sends heartbeats.
func guarded(name NodeName) step {
	return func(x *situation) {
		x.s.Spec.Hosts = append(x.s.Spec.Hosts, HostSpec{Name: name, BMC: &BMCSpec{}})
		withRow(TableHostGuards, name, Row{})(x)
		if x.v.Hosts == nil {
			x.v.Hosts = map[NodeName]HostView{}
		}
		x.v.Hosts[name] = HostView{Live: LiveOnline}
	}
}

func withRow(table TableName, key NodeName, row Row) step {
	return func(x *situation) {
		n := nextState{State: x.s}
		n.changeTable(table)[string(key)] = row
		x.s = n.State
	}
}

func hadGap(name NodeName, began, ended time.Duration) step {
	return func(x *situation) { x.v.Gaps = append(x.v.Gaps, Gap{name, began, ended}) }
}

func announcedAgo(d time.Duration) step {
	return func(x *situation) { withRow(TableShutdowns, "c", Row{At: x.s.Now.Add(-d)})(x) }
}

// ruleFor returns the rule and the remaining wait for an intervention.
func ruleFor(i Intervention) func(*situation) string {
	return func(x *situation) string {
		v := Gate(&x.s, x.v, x.s.Now, i)
		if v.Waits() {
			return fmt.Sprint(v.Rule, " ", v.Until.Sub(x.s.Now))
		}
		return string(v.Rule)
	}
}

var aDayLater = elapse(24 * time.Hour)

func TestGateWaits(t *testing.T) {
	const s, m = time.Second, time.Minute
	drained := editNode("c", func(n *Node) { n.Standby = true })
	configured := editSpec(func(spec *Spec) { spec.Service("one").Guests.After = 20 * s })
	for _, kind := range forSilence {
		checkValues(t, ruleFor(Intervention{Kind: kind, Machine: "c", Service: "one", Impact: &Impact{}}), variants[string]{
			"alone, for a minute":          expect(""),
			"alone, a little less":         expect("silence 1s", downFor("c", 59*s)),
			"a value in the document":      expect("silence 10s", downFor("c", 10*s), configured),
			"with a host":                  expect("network-event 4m0s", downFor("h1", 68*s)),
			"with a host, long ago":        expect("", downFor("c", 5*m), downFor("h1", 5*m)),
			"a host fell silent earlier":   expect("", downFor("h1", 71*s)),
			"with a host that is back":     expect("network-event 4m0s", hadGap("h1", 58*s, 20*s)),
			"its own gap":                  expect("", hadGap("c", 68*s, 62*s)),
			"after a lost quorum":          expect("lost-quorum 2m0s", hadGap("b", 20*m, 3*m), hadGap("c", 20*m, 2*m), hadGap("w", 20*m, 3*m)),
			"silent before a lost quorum":  expect("lost-quorum 4m0s", downFor("c", time.Hour), hadGap("b", 2*m, m), hadGap("w", 2*m, m)),
			"nodes were away in turn":      expect("", hadGap("b", 4*m, 3*m), hadGap("c", 150*s, 2*m)),
			"the others have just booted":  expect("slow-boot 4m59s", slowToBoot("c")),
			"it has announced a shutdown":  expect("shutdown 14m0s", announcedAgo(2*m)),
			"its VMs took an hour":         expect("shutdown 14m0s", announcedAgo(time.Hour)),
			"cluster time has stood still": expect("shutdown 14m0s", announcedAgo(10*s)),
			"a cancelled shutdown":         expect("", announcedAgo(5*time.Hour)),
			"drained":                      expect("drain 14m0s", drained),
			"drained, long ago":            expect("", drained, downFor("c", 15*m)),
			"the longest wait counts":      expect("drain 14m0s", drained, downFor("h1", m)),
		}, aDayLater, downFor("c", m))
	}
}

func TestMachineThatIsOffIsNoNetworkEvent(t *testing.T) {
	checkValues(t, ruleFor(Intervention{Kind: StorageFenceForVMs, Machine: "h1", Impact: &Impact{}}), variants[string]{
		"no proof":   expect("network-event 4m0s"),
		"proven off": expect("", commit(offProofC)),
	}, aDayLater, downFor("h1", time.Minute), downFor("c", time.Minute))
}

func TestGateNeedsCephsConsent(t *testing.T) {
	x := newSituation(t, aDayLater, downFor("c", time.Hour))
	for _, c := range []struct {
		facts Intervention
		want  GateRule
	}{
		{Intervention{Impact: &Impact{}}, ""},
		{Intervention{}, RuleUnchecked},
		{Intervention{Impact: &Impact{WorkingDisk: "one/one-1"}}, RuleVMsWork},
		{Intervention{Impact: &Impact{WorkedRecently: true}}, RuleVMsWork},
		{Intervention{Impact: &Impact{CephNeeds: "no quorum"}}, RuleCephNeedsIt},
		{Intervention{Impact: &Impact{Failure: "invalid character"}}, RuleNoResponse},
		{Intervention{Impact: &Impact{}, NoGain: true}, RuleNoGain},
	} {
		for _, kind := range forSilence {
			i := c.facts
			i.Kind, i.Machine = kind, "c"
			if got := Gate(&x.s, x.v, x.s.Now, i); got.Rule != c.want || got.Waits() {
				t.Errorf("kind %d with %+v: %+v, want %q", kind, i.Impact, got, c.want)
			}
		}
	}
}

func TestChosenPowerOffsDoNotWait(t *testing.T) {
	x := newSituation(t, aDayLater, downFor("c", 3*time.Second), downFor("h1", 3*time.Second), announcedAgo(time.Minute))
	for _, kind := range []InterventionKind{PowerOffByOperator, PowerOffByPacemaker, PowerOffByPolicy, MarkOSDsDown} {
		if got := ruleFor(Intervention{Kind: kind, Machine: "c"})(x); got != "" {
			t.Errorf("kind %d: %s", kind, got)
		}
	}
}

func TestDisabledHost(t *testing.T) {
	i := Intervention{Kind: PowerOffForVMs, Machine: "c", IsDisabled: true, Impact: &Impact{}}
	checkValues(t, ruleFor(i), variants[string]{
		"by an operator": expect("disabled"),
		"by a drain":     expect("", editNode("c", func(n *Node) { n.Standby = true })),
	}, aDayLater, downFor("c", time.Hour))
	i.Kind = StorageFenceForVMs
	checkValues(t, ruleFor(i), variants[string]{"a storage fence": expect("drain 14m0s")}, aDayLater, downFor("c", time.Minute))
}

func TestMostHostsAreSilent(t *testing.T) {
	second := downFor("h2", time.Hour)
	checkValues(t, ruleFor(Intervention{Kind: PowerOffForVMs, Machine: "h1", Impact: &Impact{}}), variants[string]{
		"the only host":           expect(""),
		"two of two":              expect("most-hosts", second),
		"two of three":            expect("most-hosts", second, guarded("h3")),
		"two of four":             expect("", second, guarded("h3"), guarded("h4")),
		"one was lost earlier":    expect("", downFor("h2", time.Hour+time.Minute)),
		"one was lost later":      expect("", downFor("h2", 59*time.Minute)),
		"the other one is a node": expect("", downFor("c", time.Hour)),
	}, aDayLater, downFor("h1", time.Hour))
}

func TestFenceCommandSkipsTheWaitOfAStorageFence(t *testing.T) {
	request := func(by string) step { return commit(AddRequest{RequestKind: RequestFence, Node: "c", By: by}) }
	checkValues(t, ruleFor(Intervention{Kind: StorageFenceForVMs, Machine: "c", Impact: &Impact{}}), variants[string]{
		"by an operator":        expect("", request("root")),
		"by Pacemaker":          expect("silence 50s", request(FenceAgent)),
		"before it fell silent": expect("silence 50s", request("root"), elapse(time.Minute)),
	}, aDayLater, downFor("c", 10*time.Second))
}

func TestRateOfOSDMarks(t *testing.T) {
	mark := func(x *situation) { commit(x.s.RecordOSDMark("c", x.s.Now))(x) }
	checkValues(t, ruleFor(Intervention{Kind: MarkOSDsDown, Machine: "c"}), variants[string]{
		"the second mark":       expect("", mark),
		"the third mark":        expect("osd-rate", mark, mark),
		"the first has expired": expect("", mark, elapse(5*time.Minute), mark, elapse(5*time.Minute)),
		"after a reboot":        expect("", mark, mark, rebooted("c", "c2")),
		"in maintenance mode":   expect("maintenance", inMaintenance),
	}, aDayLater)
}

// cephHasResponded gives the leader a response of Ceph about the holder b.
func cephHasResponded(impact Impact) step {
	return func(x *situation) {
		editView("b", func(v *NodeView) { v.SignsOfLife.Impact, v.SignsOfLife.ImpactAt = &impact, x.s.Now })(x)
	}
}

func TestHolderWhoseCutOffFails(t *testing.T) {
	consents := cephHasResponded(Impact{})
	checkValues(t, func(x *situation) bool { return x.after((*decider).updateFences).fence().MayPowerOff }, variants[bool]{
		"Ceph has not been queried":  expect(false),
		"Ceph consents":              expect(true, consents),
		"that was long ago":          expect(false, consents, elapse(impactValid+time.Second)),
		"during a later attempt":     expect(true, consents, editFence(func(f *Fence) { f.State, f.Note = FenceRequested, "timed out" })),
		"before guests_after":        expect(false, downFor("b", 50*time.Second), consents),
		"its VMs work":               expect(false, cephHasResponded(Impact{WorkingDisk: "one/one-1"})),
		"its VMs respond again":      expect(false, mayPowerOff, fenceIs(FenceRequested), cephHasResponded(Impact{WorkingDisk: "one/one-1"})),
		"no node could take it over": expect(false, consents, onlyBMayHold),
	}, aDayLater, commit(fenceB), fenceIs(FenceFailed), downFor("b", time.Minute))
}

func TestFinalizeKeepsVMsAfterOfTheDocument(t *testing.T) {
	x := newSituation(t, atLevel(levelPatience-1))
	before := x.s
	commit(Finalize{Level: Level, GuestsAfter: map[ServiceName]time.Duration{"one": 15 * time.Second}})(x)
	if one, two := x.s.GuestsAfter("one"), x.s.GuestsAfter("two"); one != 15*time.Second || two != time.Minute {
		t.Errorf("guests_after is %s with a value, and %s without", one, two)
	}
	if before.Spec.Service("one").Guests.After != 0 {
		t.Error("Apply has changed the earlier State")
	}
}

// The log of version 0.4 can contain this.
func TestPowerOffForCephNamesItsReason(t *testing.T) {
	x := newSituation(t, commit(fenceB))
	id := x.fence().ID
	commit(AssignFence{Fence: id, Attempt: 1, Executor: "c", MayPowerOff: true, CephWaits: true}, StartPowerOff{Fence: id, Attempt: 2})(x)
	const want = "power-off ordered by c: Ceph waits for it, so its storage can't be cut off"
	if got := x.s.History[len(x.s.History)-1].Reason; got != want {
		t.Errorf("the event says %q", got)
	}
}

// The front-end's checks would be outdated, or were never made, when the wait expires.
func TestEarlyRequestOfAFrontEndNeverPowersOff(t *testing.T) {
	x := newSituation(t, aDayLater, downFor("c", 10*time.Second), commit(AddRequest{RequestKind: RequestHostFence, Service: "one", Node: "c"}), leaderDecides)
	if r := x.s.Requests[len(x.s.Requests)-1]; r.State != RequestRefused {
		t.Errorf("the request for a node is %+v", r)
	}
	x = newSituation(t, aDayLater, withRow(TableHostGuards, "kvm7", Row{}), commit(hostFenceKVM7), leaderDecides, fenceIs(FenceFailed), elapse(time.Minute))
	x.v.Hosts = map[NodeName]HostView{"kvm7": {Live: LiveDown, Silent: time.Minute}}
	if f := x.after((*decider).updateFences).fence(); f.Attempt != 1 || f.MayPowerOff {
		t.Errorf("the fence of a host is %+v", f)
	}
	editFence(func(f *Fence) { f.State = FenceRequested })(x) // its executor has never reported
	elapse(2 * slowBMCAttempt)(x)
	if f := x.after((*decider).updateFences).fence(); f.Attempt != 2 || f.MayPowerOff {
		t.Errorf("after a timeout, the fence of a host is %+v", f)
	}
}

func TestGateIfSilent(t *testing.T) {
	rule := func(x *situation) GateRule {
		heard := fmt.Sprint(x.v.Nodes["c"].Live, x.s.heardBy(x.v, "c"))
		verdict := GateIfSilent(&x.s, x.v, x.s.Now, Intervention{Kind: PowerOffForVMs, Machine: "c"})
		if heard != fmt.Sprint(x.v.Nodes["c"].Live, x.s.heardBy(x.v, "c")) {
			t.Error("the caller's view has changed")
		}
		return verdict.Rule
	}
	atLimit := func(x *situation) {
		x.s.Spec.PowerOffsPerHour = 1
		x.s.PowerOffs = []PowerOff{{Node: "b", BootID: "b0", At: x.s.Now}}
	}
	checkValues(t, rule, variants[GateRule]{
		"healthy":      expect[GateRule](""),
		"at the limit": expect(RuleLimit, atLimit),
	}, aDayLater, editView("b", func(v *NodeView) { v.Report.HeartbeatsFrom = []NodeName{"a", "b", "c"} }))
}

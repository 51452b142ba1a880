package core

import (
	"strings"
	"testing"
	"time"
)

var offProofC = AddProof{Node: "c", Proof: Proof{Kind: ProofBMCOff, BootID: "c1", By: "a", Reading: "off"}}

// provenOffC returns a State a minute after c was proven off, and a view in which c has been silent since before that.
func provenOffC(t *testing.T) (State, View) {
	t.Helper()
	s := hostState(t, downC, offProofC)
	s.Now = s.Now.Add(time.Minute)
	return s, silentC(s)
}

// silentC returns the view of a leader that knows nothing about c except its silence.
func silentC(s State) View {
	v := online(s, "a")
	v.Nodes["c"] = NodeView{Live: LiveDown, Silent: 2 * time.Minute, BootID: "c1"}
	return v
}

func lastHeardC(age time.Duration) func(State, View) {
	return func(_ State, v View) { v.Nodes["c"] = NodeView{Live: LiveDown, BootID: "c1", LastHeard: age} }
}

func TestEvidenceAgainstAProofIsStored(t *testing.T) {
	for name, c := range map[string]struct {
		change func(State, View)
		want   Refutation
	}{
		"silent":                   {func(State, View) {}, NotRefuted},
		"heard now":                {func(_ State, v View) { v.Nodes["c"] = NodeView{Live: LiveOnline, BootID: "c1"} }, RefutedByHeartbeat},
		"heard without a leader":   {lastHeardC(30 * time.Second), RefutedByHeartbeat},
		"heard before the proof":   {lastHeardC(61 * time.Second), NotRefuted},
		"a heartbeat on its way":   {lastHeardC(time.Minute - heartbeatDelay), NotRefuted},
		"heard by another node":    {func(_ State, v View) { v.Nodes["b"].Report.HeartbeatsFrom = []NodeName{"c"} }, RefutedByHeartbeat},
		"its daemon reports":       {func(_ State, v View) { v.Nodes["c"] = NodeView{Live: LiveDown, OnlyReports: true} }, RefutedByHeartbeat},
		"seen on":                  {func(s State, v View) { v.Nodes["b"].Report.SeenOn = map[NodeName]Time{"c": s.Now} }, RefutedByPower},
		"seen on before the proof": {func(_ State, v View) { v.Nodes["b"].Report.SeenOn = map[NodeName]Time{"c": 1} }, NotRefuted},
	} {
		t.Run(name, func(t *testing.T) {
			s, v := provenOffC(t)
			c.change(s, v)
			if _, fenced := s.FencedNode(v, "c"); fenced != (c.want == NotRefuted) {
				t.Errorf("before the commit: fenced is %t", fenced)
			}
			rows := decided[SetRow](s, v)
			if len(rows) > 1 {
				t.Errorf("stored more than once: %+v", rows)
			}
			for _, row := range rows {
				s = apply(t, s, row)
			}
			// The next leader has not seen the evidence.
			_, fenced := s.FencedNode(silentC(s), "c")
			if got := s.Refutation(silentC(s), "c"); got != c.want || fenced != (c.want == NotRefuted) {
				t.Errorf("refutation %q, want %q; fenced is %t", got, c.want, fenced)
			}
			if listed := len(s.OffNodes()) == 1; listed == (c.want == RefutedByHeartbeat) {
				t.Errorf("OffNodes: %+v", s.OffNodes())
			}
		})
	}
}

func TestOldReportDoesNotRefuteANewProof(t *testing.T) {
	s := hostState(t, downC, offProofC)
	v := silentC(s)
	v.Nodes["b"].Report.HeartbeatsFrom = []NodeName{"c"}
	if rows := decided[SetRow](s, v); len(rows) > 0 {
		t.Errorf("stored: %+v", rows)
	}
}

func TestClockDriftDoesNotRefuteAProof(t *testing.T) {
	s, v := provenOffC(t)
	s.Now = s.Now.Add(24 * time.Hour)
	lastHeardC(24*time.Hour)(s, v) // this node's clock has lost a minute against those of earlier leaders
	if got := s.Refutation(v, "c"); got != NotRefuted {
		t.Errorf("refuted by %s", got)
	}
}

func TestHeartbeatOutranksPower(t *testing.T) {
	s, v := provenOffC(t)
	v.Nodes["b"].Report.SeenOn = map[NodeName]Time{"c": s.Now}
	if rows := decided[SetRow](s, v); len(rows) != 1 || rows[0].EventKind != "" {
		t.Errorf("want one row without an event for a node that is switched on: %+v", rows)
	}
	s = decideAndApply(t, s, v)
	s = decideAndApply(t, s, online(s, "a"))
	if e := s.History[len(s.History)-1]; e.Kind != EventFence || e.Node != "c" || !strings.Contains(e.Reason, "was wrong") {
		t.Errorf("the last event is %+v", e)
	}
	if s = decideAndApply(t, s, v); s.Refutation(View{}, "c") != RefutedByHeartbeat {
		t.Errorf("refuted by %q", s.Refutation(View{}, "c"))
	}
}

func TestOnlyALaterReadingShowsThatAMachineIsOffAgain(t *testing.T) {
	s, v := provenOffC(t)
	s.Now = s.Now.Add(time.Minute)
	v.Nodes["b"].Report.SeenOn = map[NodeName]Time{"c": s.Now}
	s = decideAndApply(t, s, v)
	v.Nodes["b"].Report.SeenOn = nil // its keeponed has restarted
	for after, want := range map[time.Duration]bool{-time.Second: false, time.Second: true} {
		v.Nodes["a"].Report.SeenOff = map[NodeName]Time{"c": s.Now.Add(after)}
		if got := s.IsOffAgain(v, "c"); got != want {
			t.Errorf("with a reading %v after the evidence: %t", after, got)
		}
	}
}

func TestNewProofReplacesARefutedOne(t *testing.T) {
	s, _ := provenOffC(t)
	s = decideAndApply(t, s, online(s, "a"))
	readAt := func(at Time) View {
		v := silentC(s)
		v.Nodes["c"] = NodeView{Live: LiveSuspect, Silent: time.Second, OffProof: &Proof{Kind: ProofBMCOff, BootID: "c2", At: at}}
		return v
	}
	if proofs := decided[AddProof](s, readAt(s.Tables[TableRefutedProofs]["c"].At)); len(proofs) > 0 {
		t.Errorf("a reading from before the evidence is a proof: %+v", proofs)
	}
	s.Now = s.Now.Add(time.Minute)
	proofs := decided[AddProof](s, readAt(s.Now))
	if len(proofs) != 1 || proofs[0].LastHeartbeat != s.Now.Add(-time.Second) {
		t.Fatalf("want one proof with the newest heartbeat: %+v", proofs)
	}
	for name, newer := range map[string]Command{"BMC": proofs[0], "operator": AddRequest{RequestKind: RequestFenceConfirm, Node: "c", By: "op"}} {
		proven := apply(t, s, newer)
		if _, fenced := proven.FencedNode(silentC(s), "c"); !fenced {
			t.Errorf("the new proof by the %s does not count", name)
		}
	}
}

func TestNewProofWaitsForTheFenceThatHasTheOldOne(t *testing.T) {
	s, _ := provenOffC(t)
	s = decideAndApply(t, s, online(s, "a"))
	s.Now = s.Now.Add(time.Minute)
	s.Fences[0].State = FenceRequested // its policy also needs a storage proof
	d := &decider{s: s, v: silentC(s), now: s.Now}
	if d.replaceRefutedProof("c", Proof{Kind: ProofBMCOff, At: s.Now}); len(d.commands) > 0 {
		t.Errorf("a command without an effect would be repeated for ever: %+v", d.commands)
	}
}

func TestRefutedProofAnswersNoRequest(t *testing.T) {
	for name, request := range map[string]AddRequest{"front-end": hostFenceC, "operator": {RequestKind: RequestFence, Node: "c", By: "root on a"}} {
		s, _ := provenOffC(t)
		s = decideAndApply(t, s, online(s, "a"))
		v := silentC(s)
		v.Nodes["b"].Report.SeenOn = map[NodeName]Time{"c": s.Now} // it hangs
		s = decideAndApply(t, apply(t, s, request), v)
		if f := s.openFence("c1"); newestRequest(s).State != RequestOpen || f == nil || !f.MayPowerOff {
			t.Errorf("%s: request %+v, fence %+v", name, newestRequest(s), f)
		}
	}
}

func TestProofIsRefutedBeforeItsRequestIsAnswered(t *testing.T) {
	s := hostState(t, downC, AddRequest{RequestKind: RequestFence, Node: "c", By: "root on a"}, offProofC)
	s.Now = s.Now.Add(time.Minute)
	if r := newestRequest(decideAndApply(t, s, online(s, "a"))); r.State != RequestFailed {
		t.Errorf("%s: %s", r.State, r.Answer)
	}
}

func TestProofOfAHostIsRefuted(t *testing.T) {
	s := hostState(t, hostFenceKVM7)
	v := online(s, "a")
	s = decideAndApply(t, s, v)
	s = apply(t, s, AddProof{Fence: lastFenceID(s), Proof: Proof{Kind: ProofBMCOff, BootID: s.Fences[0].BootID}})
	s.Now = s.Now.Add(time.Minute)
	if s = decideAndApply(t, s, v); s.Refutation(v, "kvm7") != NotRefuted {
		t.Fatal("refuted without evidence")
	}
	v.Hosts = map[NodeName]HostView{"kvm7": {Live: LiveDown, LastHeard: 30 * time.Second}}
	s = decideAndApply(t, s, v)
	if _, fenced := s.FencedHost("kvm7"); fenced {
		t.Error("the host was heard after its proof, and counts as fenced")
	}
	spec := s.Spec
	spec.Hosts = nil
	s = apply(t, s, Configure{Expect: s.Document.Version, Document: s.Document, Spec: spec})
	if rows := decideAndApply(t, s, v).Tables[TableRefutedProofs]; len(rows) > 0 {
		t.Errorf("the row of a removed host stays: %+v", rows)
	}
}

func TestHeardHostIsNotFenced(t *testing.T) {
	s := hostState(t, hostFenceKVM7)
	v := online(s, "a")
	ordered := decideAndApply(t, s, v)
	v.Hosts = map[NodeName]HostView{"kvm7": {Live: LiveOnline, BootID: "k1"}}
	for name, s := range map[string]State{"before the order": s, "after the order": ordered} {
		s = decideAndApply(t, s, v)
		if r := newestRequest(s); r.State != RequestRefused || (len(s.Fences) > 0 && s.Fences[0].Open()) {
			t.Errorf("%s: the request is %s, fences %+v", name, r.State, s.Fences)
		}
	}
	if CheckWithView(ordered, StartPowerOff{Fence: lastFenceID(ordered), Attempt: 1}, func() View { return v }) == nil {
		t.Error("the leader permits the power-off")
	}
}

func TestSlowBootOfAHost(t *testing.T) {
	guard := SetRow{Table: TableHostGuards, Key: "kvm7", Value: "{}"}
	for name, c := range map[string]struct {
		commands   []Command
		neverHeard bool
		uptime     time.Duration
		powersOff  bool
	}{
		"the nodes have just booted": {[]Command{guard, hostFenceKVM7}, true, time.Minute, false},
		"they are up for long":       {[]Command{guard, hostFenceKVM7}, true, slowBootTime, true},
		"it was heard since":         {[]Command{guard, hostFenceKVM7}, false, time.Minute, true},
		"it has no guard":            {[]Command{hostFenceKVM7}, true, time.Minute, true},
		"an operator asks":           {[]Command{guard, AddRequest{RequestKind: RequestFence, Node: "kvm7", By: "root on a"}}, true, time.Minute, true},
	} {
		s := hostState(t, c.commands...)
		v := online(s, "a")
		for _, node := range v.Nodes {
			node.Report.Uptime = c.uptime
		}
		v.Hosts = map[NodeName]HostView{"kvm7": {Live: LiveDown, Silent: time.Minute, LastHeard: time.Hour, NeverHeard: c.neverHeard}}
		if orders := decided[OrderFence](s, v); len(orders) != 1 || orders[0].MayPowerOff != c.powersOff {
			t.Errorf("%s: %+v", name, orders)
		}
	}
}

package hoststate

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	bootedAt = core.Time(time.Second)
	provenAt = core.Time(time.Minute)
)

// newState has the node n1, and the host h1 with a guard. Both are proven off by a proof of the kind, unless it is "".
func newState(kind core.ProofKind) *core.State {
	s := &core.State{
		Now:      provenAt,
		Spec:     core.Spec{Nodes: []core.NodeSpec{{Name: "n1"}}, Hosts: []core.HostSpec{{Name: "h1"}}},
		Nodes:    map[core.NodeName]core.Node{"n1": {BootID: "b", State: core.NodeDown}},
		Machines: map[core.NodeName]core.Machine{"n1": {Booted: bootedAt}},
		Tables: map[core.TableName]map[string]core.Row{
			opennebula.Guards.Name:  {"h1": {Value: `{"Boot":"b","Booted":1000000000}`, At: bootedAt}},
			core.TableRefutedProofs: {},
		},
	}
	if kind == "" {
		return s
	}
	proof := core.Proof{Kind: kind, BootID: "b", At: provenAt}
	s.Fences = []core.Fence{{Node: "n1", BootID: "b", State: core.FenceConfirmed, Proofs: []core.Proof{proof}}}
	if kind.Scope() == core.ScopeNode {
		s.Nodes["n1"], s.Machines["n1"] = core.Node{BootID: "b", State: core.NodeFenced}, core.Machine{Booted: bootedAt, Proof: proof}
		s.Fences = append(s.Fences, core.Fence{Node: "h1", BootID: "host:h1:1", State: core.FenceConfirmed, Proofs: []core.Proof{proof}})
	}
	return s
}

func refute(s *core.State, by core.Refutation) {
	for _, name := range []string{"n1", "h1"} {
		if by != core.NotRefuted {
			s.Tables[core.TableRefutedProofs][name] = core.Row{At: provenAt + 1, Value: `"` + string(by) + `"`, Version: 7}
		}
	}
}

// viewOf returns a view in which n1 and h1 are alike.
func viewOf(live core.Liveness, boot core.BootID) core.View {
	return core.View{
		Nodes: map[core.NodeName]core.NodeView{"n1": {Live: live, BootID: boot}},
		Hosts: map[core.NodeName]core.HostView{"h1": {Live: live, BootID: boot}},
	}
}

func TestOnlyAProofIsOff(t *testing.T) {
	const off, heard, on = core.ProofBMCOff, core.RefutedByHeartbeat, core.RefutedByPower
	for name, c := range map[string]struct {
		proof      core.ProofKind
		refuted    core.Refutation
		view       core.View
		node, host State
		down       core.Time
	}{
		"proven":                    {off, "", viewOf(core.LiveSuspect, "b"), Off, Off, provenAt},
		"silent":                    {"", "", viewOf(core.LiveDown, "b"), Silent, Silent, bootedAt},
		"storage":                   {core.ProofStorage, "", viewOf(core.LiveDown, "b"), Silent, Silent, bootedAt},
		"just heard":                {"", "", viewOf(core.LiveOnline, "b"), Unknown, Up, bootedAt},
		"heard with another boot":   {"", "", viewOf(core.LiveOnline, "new"), Unknown, Unknown, bootedAt},
		"still heard":               {off, "", viewOf(core.LiveOnline, "b"), Unknown, Unknown, provenAt},
		"the leader is new":         {off, "", viewOf(core.LiveUnknown, ""), Unknown, Unknown, provenAt},
		"heard after the proof":     {off, heard, viewOf(core.LiveOnline, "b"), Unknown, Up, bootedAt},
		"heard, and silent again":   {off, heard, viewOf(core.LiveDown, "b"), Silent, Silent, bootedAt},
		"switched on after a proof": {off, on, viewOf(core.LiveDown, "b"), Unknown, Unknown, provenAt},
	} {
		s := newState(c.proof)
		refute(s, c.refuted)
		r := Reader{Cluster: &cluster{state: s, view: c.view, stopped: provenAt}}
		all := r.Machines(t.Context(), s, c.view)
		if all[0].State != c.node || all[1].State != c.host || all[0].Down != c.down || all[1].Down != c.down {
			t.Errorf("%s: %+v", name, all)
		}
	}
}

func TestNodeIsUpOnlyWithItsCommittedBoot(t *testing.T) {
	s := newState("")
	s.Nodes["n1"] = core.Node{BootID: "b", State: core.NodeOnline}
	for boot, want := range map[core.BootID]State{"b": Up, "new": Unknown} {
		if m := OfNode(s, viewOf(core.LiveOnline, boot), "n1", provenAt); m.State != want {
			t.Errorf("boot %s: %+v", boot, m)
		}
	}
}

func TestProofOfAnEarlierBootOfAHost(t *testing.T) {
	rebooted := opennebula.Guard{Boot: "new", Booted: provenAt + 1}
	if m := ofGuardedHost(newState(core.ProofBMCOff), viewOf(core.LiveDown, "new"), "h1", rebooted, provenAt); m.State != Silent || m.Down != rebooted.Booted {
		t.Errorf("%+v", m)
	}
}

func TestResponseToTheLeader(t *testing.T) {
	for power, want := range map[string]BMCReading{
		"on": {On: true}, "off": {Off: true}, "": {}, core.PowerPending: {}, "nothing (dead)": {Failure: "nothing (dead)"},
	} {
		v := core.View{Nodes: map[core.NodeName]core.NodeView{"n1": {Live: core.LiveDown, SignsOfLife: core.SignsOfLife{Power: power}}}}
		if m := OfNode(newState(""), v, "n1", provenAt); m.BMC != want {
			t.Errorf("%q: %+v", power, m.BMC)
		}
	}
}

// Its VMs must not wait for ever without a reason.
func TestMachineThatHangsInItsBootIsSilent(t *testing.T) {
	s, v := newState(core.ProofBMCOff), viewOf(core.LiveDown, "b")
	refute(s, core.RefutedByPower)
	for after, want := range map[time.Duration]State{4 * time.Minute: Unknown, 6 * time.Minute: Silent} {
		r := Reader{Cluster: &cluster{state: s, view: v, stopped: provenAt.Add(after)}}
		wantBoth(t, after.String(), r.Machines(t.Context(), s, v), want)
	}
}

func TestMachineIsSeenOnBeforeThatIsStored(t *testing.T) {
	s, v := newState(core.ProofBMCOff), viewOf(core.LiveDown, "b")
	v.Nodes["n2"] = core.NodeView{Report: &core.Report{SeenOn: map[core.NodeName]core.Time{"n1": provenAt + 1, "h1": provenAt + 1}}}
	r := Reader{Cluster: &cluster{state: s, view: v, stopped: provenAt.Add(time.Hour)}}
	wantBoth(t, "seen on", r.Machines(t.Context(), s, v), Unknown)
}

func TestOnlyABootOrAProofForTheWholeNodeIsADownEvent(t *testing.T) {
	const booted = "online: " + core.ReasonBooted
	for name, c := range map[string]struct {
		event core.Event
		want  bool
	}{
		"a boot":                    {core.Event{Kind: core.EventNode, Reason: booted}, true},
		"heard again":               {core.Event{Kind: core.EventNode, Reason: "online"}, false},
		"the same text elsewhere":   {core.Event{Kind: core.EventConfig, Reason: booted}, false},
		"powered off":               {core.Event{Kind: core.EventFence, Proof: core.ProofBMCOff}, true},
		"cut off from its storage":  {core.Event{Kind: core.EventFence, Proof: core.ProofStorage}, false},
		"a later event of the loss": {core.Event{Kind: core.EventVMs, Proof: core.ProofBMCOff}, false},
	} {
		if got := IsDownEvent(c.event); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

func TestWitnessesAndRemovedNodesRunNoVMs(t *testing.T) {
	s := newState("")
	s.Spec.Nodes = append(s.Spec.Nodes, core.NodeSpec{Name: "witness", Witness: true})
	s.Nodes["witness"], s.Nodes["removed"] = core.Node{}, core.Node{}
	r := Reader{Cluster: &cluster{state: s, stopped: provenAt}}
	if all := r.Machines(t.Context(), s, core.View{}); len(all) != 2 || all[0].Name != "n1" || all[1].Name != "h1" {
		t.Errorf("%+v", all)
	}
}

func TestNodeIsNotUpOnceItsHeartbeatsAreLate(t *testing.T) {
	s := newState("")
	s.Nodes["n1"] = core.Node{BootID: "b", State: core.NodeOnline}
	if m := OfNode(s, viewOf(core.LiveSuspect, "b"), "n1", provenAt); m.State != Silent {
		t.Errorf("%+v", m)
	}
}

// The cluster time of the node that notes the boot may be behind the leader's, or ahead.
func TestBootOfAHostHasTheTimeOfItsCommit(t *testing.T) {
	for _, committed := range []core.Time{bootedAt / 2, 2 * bootedAt} {
		s := newState("")
		row := s.Tables[opennebula.Guards.Name]["h1"]
		row.At = committed
		s.Tables[opennebula.Guards.Name]["h1"] = row
		if m, _ := Of(s, viewOf(core.LiveOnline, "b"), "h1", provenAt); m.Down != committed {
			t.Errorf("the boot is at %d, want %d", m.Down, committed)
		}
	}
}

func TestHostHasNoBootTimeBeforeItsFirstReboot(t *testing.T) {
	s := newState("")
	s.Tables[opennebula.Guards.Name] = map[string]core.Row{"h1": {Value: `{"Boot":"b"}`, At: provenAt}}
	if m, _ := Of(s, viewOf(core.LiveOnline, "b"), "h1", provenAt); m.Down != 0 || m.State != Up {
		t.Errorf("%+v", m)
	}
}

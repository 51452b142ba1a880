package core

import (
	"testing"
	"time"
)

// hangsFor makes the holder b silent while its BMC reports on, and Ceph waits for it. It has no VMs.
func hangsFor(silent time.Duration) step {
	return together(lost("b"), editView("b", func(v *NodeView) {
		v.Silent = silent
		v.NoGuests = true
		v.SignsOfLife = SignsOfLife{Power: PowerReadsOn, CephWaits: true}
	}))
}

func hasGuests(x *situation) { editView("b", func(v *NodeView) { v.NoGuests = false })(x) }

func restartsGuests(x *situation) {
	x.s.Tables = map[TableName]map[string]Row{TableOpenNebulaSetups: {"one": {Version: 1}}}
}

// decideTwice lets the leader order the fence, and then review it.
func (x *situation) decideTwice() *situation {
	return x.after(func(d *decider) { d.superviseGrant(d.s.Services["one"]) }).after((*decider).updateFences)
}

func TestHolderThatCephWaitsFor(t *testing.T) {
	poweredOffAtOnce := func(x *situation) bool {
		f := x.decideTwice().fence()
		if f.MayPowerOff != f.CephWaits {
			t.Errorf("the fence is %+v", f)
		}
		return f.MayPowerOff
	}
	signs := func(change func(*SignsOfLife)) step {
		return editView("b", func(v *NodeView) { change(&v.SignsOfLife) })
	}
	guests := func(change func(*GuestsSpec)) step {
		return editSpec(func(s *Spec) { change(&s.Service("one").Guests) })
	}
	due := together(hangsFor(DefaultGuestsAfter), hasGuests, restartsGuests)
	checkValues(t, poweredOffAtOnce, variants[bool]{
		"no VMs":                         expect(true),
		"Ceph responds":                  expect(false, signs(func(s *SignsOfLife) { s.CephWaits = false })),
		"its BMC does not respond":       expect(false, signs(func(s *SignsOfLife) { s.Power = PowerPending })),
		"another node hears it":          expect(false, editReport("c", func(r *Report) { r.HeartbeatsFrom = []NodeName{"b"} })),
		"a member has an older version":  expect(false, atLevel(levelHangs-1)),
		"the policy never powers off":    expect(false, editSpec(func(s *Spec) { s.Fencing = Policy{Require: RequireAny, Proofs: []ProofKind{ProofStorage}} })),
		"it may be booting":              expect(false, hangsFor(holderReturnTime), slowToBoot("b")),
		"VMs":                            expect(false, hangsFor(DefaultGuestsAfter-time.Millisecond), hasGuests, restartsGuests),
		"VMs, after guests_after":        expect(true, due),
		"VMs, and a longer guests_after": expect(false, due, guests(func(g *GuestsSpec) { g.After = time.Minute })),
		"VMs that the hook restarts":     expect(false, due, guests(func(g *GuestsSpec) { g.ByHook = true })),
		"VMs that nothing restarts":      expect(false, hangsFor(time.Hour), hasGuests),
	}, hangsFor(3*time.Second))
}

func TestPowerOffForCephIsCancelledWhenTheHolderIsHeard(t *testing.T) {
	x := newSituation(t, hangsFor(3*time.Second)).decideTwice()
	x.v = online(x.s, "a")
	if f := x.after((*decider).updateFences).fence(); f.MayPowerOff || f.CephWaits {
		t.Errorf("the fence is %+v", f)
	}
}

func TestPowerOffForCephNamesItsReason(t *testing.T) {
	x := newSituation(t, hangsFor(3*time.Second)).decideTwice()
	commit(StartPowerOff{Fence: x.fence().ID, Attempt: x.fence().Attempt})(x)
	const want = "power-off ordered by c: Ceph waits for it, so its storage can't be cut off"
	if got := x.s.History[len(x.s.History)-1].Reason; got != want {
		t.Errorf("the event says %q", got)
	}
	if level := LevelOf(AssignFence{CephWaits: true}); level != levelHangs {
		t.Errorf("the command has level %d", level)
	}
}

func TestCutOffIsNotSkippedWhileAMemberHasAnOlderVersion(t *testing.T) {
	for level, want := range map[int]bool{levelHangs - 1: false, levelHangs: true} {
		x := newSituation(t, hangsFor(3*time.Second), atLevel(level)).decideTwice()
		x.after(func(d *decider) {
			if got := d.attemptSkipsCutOff(x.fence()); got != want {
				t.Errorf("at level %d: %t", level, got)
			}
		})
	}
}

package core

import (
	"errors"
	"fmt"
	"slices"
)

// Check returns an error for each guarantee that the transition from prev to next violates. It is written from
// the guarantees and shares no code with Apply, so that tests can compare the two.
func Check(prev State, e Entry, next State) error {
	var broken []error
	fail := func(format string, args ...any) { broken = append(broken, fmt.Errorf(format, args...)) }
	if next.Now < prev.Now || next.NextID < prev.NextID {
		fail("I2: cluster time or ids went back")
	}
	if next.Level < prev.Level {
		fail("the level went from %d back to %d", prev.Level, next.Level)
	}
	for _, name := range next.ServiceNames() {
		before, after := prev.Services[name], next.Services[name]
		if after.Epoch < before.Epoch {
			fail("I2: epoch of %s went from %d back to %d", name, before.Epoch, after.Epoch)
		}
		if g := after.Grant; g != nil && g.Epoch != after.Epoch {
			fail("I1: %s has a grant at epoch %d below the newest %d", name, g.Epoch, after.Epoch)
		}
		broken = append(broken, checkGrant(prev, e, before, after)...)
	}
	for name, before := range prev.Services {
		if _, ok := next.Services[name]; !ok && (before.Grant != nil || before.Epoch > 0) {
			fail("I2: %s was removed with epoch %d", name, before.Epoch)
		}
	}
	if len(next.History) > MaxEvents && (!hasCursor(next) || len(next.History) > maxUnread) {
		fail("history is not bounded: %d events", len(next.History))
	}
	return errors.Join(broken...)
}

// hasCursor reports whether a cursor or a delivery may keep old events from being trimmed.
func hasCursor(s State) bool {
	for _, rows := range s.Tables {
		for _, row := range rows {
			if row.Cursor != nil {
				return true
			}
		}
	}
	return len(s.Deliveries) > 0
}

// checkGrant returns the violations in the transition of one service.
func checkGrant(prev State, e Entry, before, after Service) (broken []error) {
	fail := func(format string, args ...any) { broken = append(broken, fmt.Errorf(format, args...)) }
	switch {
	case before.Grant == nil && after.Grant != nil:
		if after.Grant.Epoch <= before.Epoch {
			fail("I2: %s was granted again at epoch %d", after.Name, after.Grant.Epoch)
		}
		if prev.Maintenance.On {
			fail("maintenance: %s was granted", after.Name)
		}
	case before.Grant != nil && after.Grant == nil:
		if !endedSafely(prev, e, before) {
			fail("I3: the grant of %s on %s ended by %s without vacating or an accepted proof", before.Name, before.Grant.Node, e.Kind())
		}
	case before.Grant != nil && after.Grant != nil && before.Grant.Epoch != after.Grant.Epoch:
		fail("I1: the grant of %s was replaced in one step", after.Name)
	case before.Grant != nil && before.Grant.BootID != after.Grant.BootID:
		fail("I4: the grant of %s changed its boot", after.Name)
	}
	return broken
}

// endedSafely reports whether the grant ended by a report of its holder or by proofs that the
// policy accepts (I3).
func endedSafely(prev State, e Entry, before Service) bool {
	g := before.Grant
	if v, ok := commandValue(e.Command).(Vacated); ok {
		return v.BootID == g.BootID && v.Epoch == g.Epoch && v.Service == before.Name
	}
	if _, ok := commandValue(e.Command).(EndLostGrant); !ok {
		return false
	}
	have := func(kind ProofKind) bool {
		for _, f := range prev.Fences {
			if slices.ContainsFunc(f.Proofs, func(p Proof) bool {
				coversNode := p.Kind != ProofStorage && p.Kind != ProofWatchdog
				coversGrant := p.Service == before.Name && p.Epoch == g.Epoch
				coversThis := p.BootID == g.BootID && (coversNode || coversGrant)
				return p.Kind == kind && coversThis
			}) {
				return true
			}
		}
		return false
	}
	if have(ProofRebooted) || have(ProofHuman) {
		return true
	}
	hasShare, hasDatabase := false, false
	if spec := prev.Spec.Service(before.Name); spec != nil && prev.Level >= LevelSafeDefaults {
		hasShare = slices.ContainsFunc(spec.Shares, func(s ShareSpec) bool { return !s.ReadOnly })
		hasDatabase = before.Database.Server != ""
	}
	// Nothing cuts a node off from a share or from a database on another machine.
	if hasShare && !have(ProofBMCOff) && !g.SharesWritten {
		return false
	}
	if hasDatabase && !have(ProofBMCOff) && !have(ProofWatchdog) && g.Phase != PhaseContained {
		return false
	}
	if g.Phase == PhaseContained {
		// Nothing of the service runs there, so it is enough that its last writes can't reach the image.
		if have(ProofStorage) {
			return true
		}
		if prev.endsContainedByBMC() && have(ProofBMCOff) {
			return true
		}
	}
	policy := prev.Spec.PolicyOf(before.Name)
	met := func(kind ProofKind) bool { return have(kind) && (kind != ProofWatchdog || have(ProofStorage)) }
	if policy.Require == RequireAll {
		return !slices.ContainsFunc(policy.Proofs, func(k ProofKind) bool { return !met(k) })
	}
	return slices.ContainsFunc(policy.Proofs, met)
}

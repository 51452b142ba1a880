package core

import (
	"errors"
	"fmt"
	"slices"
)

// Check returns an error for each guarantee that the step from was to is breaks. It is written from
// the guarantees and shares no code with Apply, so that tests can compare the two.
func Check(was State, e Entry, is State) error {
	var broken []error
	fail := func(format string, args ...any) { broken = append(broken, fmt.Errorf(format, args...)) }
	if is.Now < was.Now || is.NextID < was.NextID {
		fail("I2: cluster time or ids went back")
	}
	if is.Level < was.Level {
		fail("the level went from %d back to %d", was.Level, is.Level)
	}
	for _, name := range is.ServiceNames() {
		before, after := was.Services[name], is.Services[name]
		if after.Epoch < before.Epoch {
			fail("I2: epoch of %s went from %d back to %d", name, before.Epoch, after.Epoch)
		}
		if g := after.Grant; g != nil && g.Epoch != after.Epoch {
			fail("I1: %s has a grant at epoch %d below the newest %d", name, g.Epoch, after.Epoch)
		}
		broken = append(broken, checkGrant(was, e, before, after)...)
	}
	for name, before := range was.Services {
		if _, ok := is.Services[name]; !ok && (before.Grant != nil || before.Epoch > 0) {
			fail("I2: %s was removed with epoch %d", name, before.Epoch)
		}
	}
	if len(is.History) > maxEvents && (!hasCursor(is) || len(is.History) > maxUnread) {
		fail("history is not bounded: %d events", len(is.History))
	}
	return errors.Join(broken...)
}

// hasCursor reports whether anything may hold the history back.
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

// checkGrant checks the step of one service.
func checkGrant(was State, e Entry, before, after Service) (broken []error) {
	fail := func(format string, args ...any) { broken = append(broken, fmt.Errorf(format, args...)) }
	switch {
	case before.Grant == nil && after.Grant != nil:
		if after.Grant.Epoch <= before.Epoch {
			fail("I2: %s was granted again at epoch %d", after.Name, after.Grant.Epoch)
		}
		if was.Maintenance.On {
			fail("maintenance: %s was granted", after.Name)
		}
	case before.Grant != nil && after.Grant == nil:
		if !endedSafely(was, e, before) {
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
func endedSafely(was State, e Entry, before Service) bool {
	g := before.Grant
	if v, ok := commandValue(e.Command).(Vacated); ok {
		return v.BootID == g.BootID && v.Epoch == g.Epoch && v.Service == before.Name
	}
	if _, ok := commandValue(e.Command).(EndLostGrant); !ok {
		return false
	}
	have := func(kind ProofKind) bool {
		for _, f := range was.Fences {
			if slices.ContainsFunc(f.Proofs, func(p Proof) bool {
				about := p.Kind != ProofStorage && p.Kind != ProofWatchdog || (p.Service == before.Name && p.Epoch == g.Epoch)
				return p.Kind == kind && p.BootID == g.BootID && about
			}) {
				return true
			}
		}
		return false
	}
	if have(ProofRebooted) || have(ProofHuman) {
		return true
	}
	if g.Phase == PhaseContained && (have(ProofStorage) || was.Level < levelContainedProof && have(ProofBMCOff)) {
		return true // nothing runs there; its last writes can't reach the image
	}
	policy := was.Spec.PolicyOf(before.Name)
	met := func(kind ProofKind) bool { return have(kind) && (kind != ProofWatchdog || have(ProofStorage)) }
	if policy.Require == RequireAll {
		return !slices.ContainsFunc(policy.Proofs, func(k ProofKind) bool { return !met(k) })
	}
	return slices.ContainsFunc(policy.Proofs, met)
}

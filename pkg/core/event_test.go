package core

import "testing"

// Operators choose some texts in reasons, so the kind of an event has to match too.
func TestEventIsRecognisedByKindAndReason(t *testing.T) {
	for name, c := range map[string]struct {
		is            func(Event) bool
		kind          EventKind
		reason, other string
	}{
		"drill": {Event.IsDrill, EventRequest, "failover requested by op" + DrillSuffix, "failover requested by op"},
	} {
		if !c.is(Event{Kind: c.kind, Reason: c.reason}) {
			t.Errorf("%s is not recognised", name)
		}
		if c.is(Event{Kind: c.kind, Reason: c.other}) || c.is(Event{Kind: EventFence, Reason: c.reason}) {
			t.Errorf("another event counts as %s", name)
		}
	}
}

func TestLastDrill(t *testing.T) {
	drill := failoverOne
	drill.By += DrillSuffix
	checkValues(t, func(x *situation) string {
		e, _ := x.s.LastDrill()
		return e.Reason
	}, variants[string]{
		"a real failover":    expect("", commit(failoverOne)),
		"before a later one": expect("failover requested by op, as a drill", commit(drill, stopOne)),
	})
}

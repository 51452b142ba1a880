package sim

import (
	"strings"
	"testing"
	"time"
)

// played is a cluster at the end of its script. Nothing was repaired and no node was booted for it, so a test can
// see what the cluster has achieved without an operator.
type played struct {
	*World
	t *testing.T
}

// play runs a script, and fails the test if one of the simulator's checks fails. prepare may add events for which
// scripts have no command.
func play(t *testing.T, script string, prepare ...func(*World)) played {
	t.Helper()
	plan, err := Parse(script)
	if err != nil {
		t.Fatal(err)
	}
	w := New(plan.Shape, false)
	t.Cleanup(func() {
		w.closeLog()
		if t.Failed() {
			t.Log("\n" + w.journal.text)
		}
		w.end()
	})
	for _, do := range prepare {
		do(w)
	}
	for _, a := range plan.Episodes[0].Acts {
		w.at(a.At, func() { w.strike(a) })
	}
	w.Run(plan.Episodes[0].Run)
	if w.checks.failed() {
		t.Errorf("%v %s", w.checks.broken, w.checks.stalled)
	}
	return played{w, t}
}

// first returns the first event of a kind, from a time on, that contains the text.
func (p played) first(from time.Duration, kind, text string) (Event, bool) {
	for _, e := range p.journal.events {
		if e.At >= from && e.Kind == kind && strings.Contains(e.Text, text) {
			return e, true
		}
	}
	return Event{}, false
}

// never fails the test if first finds such an event.
func (p played) never(from time.Duration, kind, text, why string) {
	p.t.Helper()
	if e, found := p.first(from, kind, text); found {
		p.t.Errorf("%s: %s", why, e)
	}
}

// wantServed fails the test unless the front-end runs and is reachable.
func (p played) wantServed() {
	p.t.Helper()
	if p.serves(0) {
		return
	}
	on := 0
	for _, n := range p.nodes {
		if n.power {
			on++
		}
	}
	p.t.Errorf("the front-end is down at %s, and %d of %d nodes are on", p.now, on, len(p.nodes))
}

// wantEachVMOnce fails the test unless each VM runs on exactly one machine. Unlike the simulator's own check, it
// does not excuse a fence device that was wrong.
func (p played) wantEachVMOnce() {
	p.t.Helper()
	for _, g := range p.cloud.vms {
		if on := g.copiesOf(); len(on) != 1 {
			p.t.Errorf("at %s %s runs on %v. OpenNebula has it as %s on %s", p.now, g.Name(), on, g.StateName(), g.Current().Host)
		}
	}
}

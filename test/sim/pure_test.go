package sim

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestPure follows a script with many turns. At each State, Decide must return equal commands for
// equal arguments, and neither Decide nor Apply may write to what it was given.
func TestPure(t *testing.T) {
	p, err := Parse(`nodes 5
services one two three
at 3s power-cut n2
at 5s ask-switchover one n3
at 7s bmc-dead n3 for 20s
at 9s isolate n3 for 8s
at 11s container-dies holder two
at 13s boot n2
at 15s ask-drain n1
at 17s unmount-fails n4 three
at 19s ask-switchover three
at 22s ask-maintenance 10s
at 25s ask-maintenance-off
at 28s ask-fence n5
at 32s ask-undrain n1
run 45s`)
	if err != nil {
		t.Fatal(err)
	}
	w := New(p.Shape, false)
	defer w.end()
	steps := 0
	w.checks.stepped = func(s core.State) {
		l := w.raft.leader
		if l != nil && l.daemon != nil && l.daemon.barrier {
			steps++
			pure(t, s, l.daemon.observer.View(s, l.read(), w.raft.voterNames()), l.daemon.clusterNow())
		}
	}
	if why := w.episode(p.Episodes[0]); why != "" || w.checks.failed() {
		t.Errorf("%s %s %v", why, w.checks.stalled, w.checks.broken)
	}
	if steps < 50 {
		t.Errorf("%d States were looked at", steps)
	}
}

func pure(t *testing.T, s core.State, v core.View, now core.Time) {
	t.Helper()
	s2, v2 := deepCopy(t, s), deepCopy(t, v)
	first := core.Decide(s, v, now)
	mustEqual(t, "Decide wrote to its State", s2, s)
	mustEqual(t, "Decide wrote to its View", v2, v)
	second := core.Decide(s2, v2, now)
	if len(first) != len(second) {
		t.Fatalf("%d commands, then %d", len(first), len(second))
	}
	for i := range first {
		if !reflect.DeepEqual(first[i], second[i]) {
			t.Fatalf("command %d differs: %+v and %+v", i, first[i], second[i])
		}
		before := deepCopy(t, s)
		is, err := core.Apply(s, core.Entry{At: now, Command: first[i]})
		if err != nil {
			t.Fatalf("%s: %v", first[i].Kind(), err)
		}
		mustEqual(t, "Apply wrote to its State by "+first[i].Kind(), before, s)
		again, err := core.Apply(before, core.Entry{At: now, Command: first[i]})
		if err != nil {
			t.Fatal(err)
		}
		mustEqual(t, "Apply differs", is, again)
		s = is
	}
}

func deepCopy[T any](t *testing.T, v T) T {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	var c T
	if err := json.Unmarshal(text, &c); err != nil {
		t.Fatal(err)
	}
	return c
}

func mustEqual[T any](t *testing.T, what string, want, got T) {
	t.Helper()
	w, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}
	g, err := json.Marshal(got)
	if err != nil {
		t.Fatal(err)
	}
	if string(w) != string(g) {
		t.Errorf("%s:\nwant %s\ngot  %s", what, w, g)
	}
}

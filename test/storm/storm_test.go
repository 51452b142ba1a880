package storm

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// Equal seeds plan equal faults. A plan has every kind once before one is repeated, and none of the
// other manager's.
func TestPlan(t *testing.T) {
	for _, row := range []struct{ lab, manager string }{{"namespaces", "keepone"}, {"namespaces", "pacemaker"}, {"vm", "keepone"}} {
		at, manager := sites[row.lab], row.manager
		a, b, c := newPlanner(7, manager, at), newPlanner(7, manager, at), newPlanner(8, manager, at)
		differs, kinds := false, map[string]bool{}
		for range 3 * len(at.kinds) {
			f := a.next()
			if got := b.next().String(); got != f.String() {
				t.Fatalf("%s and %s by one seed", f, got)
			}
			differs = differs || c.next().String() != f.String()
			kinds[f.kind.name] = true
			if f.beside != nil {
				kinds[f.beside.kind.name] = true
			}
			stretch := time.Duration(1)
			if slices.Contains(sharedFaults, f.kind) {
				stretch = time.Duration(at.stretch)
			}
			if longest := max(f.kind.shortest, f.kind.longest); f.hold < stretch*f.kind.shortest || f.hold > stretch*(longest+100*time.Millisecond) {
				t.Errorf("%s lasts for too short or too long", f)
			}
		}
		if want := manager == "pacemaker"; !differs || kinds["no-corosync"] != want || len(kinds) < len(at.kinds)-1 {
			t.Errorf("%s, %s: seeds differ %v, kinds %v", row.lab, manager, differs, kinds)
		}
	}
}

func TestFaultsThatObstructEachOther(t *testing.T) {
	const inside = "container-killed daemon-killed guard-killed"
	const insideMachine = "busy container-killed daemon-killed daemon-stopped guard-killed guard-stopped"
	want := map[string]map[string]string{
		"namespaces": {"pause": inside},
		"cloud":      {"pause": inside},
		"vm": {
			"pause": insideMachine, "disk-hangs": insideMachine, "panic": insideMachine, "reboot": insideMachine,
			"cut-off": insideMachine + " reset", "deaf": insideMachine + " reset", "mute": insideMachine + " reset",
		},
	}
	for name, at := range sites {
		for _, first := range at.kinds {
			var obstructed []string
			for _, next := range at.kinds {
				if next.beside && first.obstructs(next, at.machines) {
					obstructed = append(obstructed, next.name)
				}
			}
			slices.Sort(obstructed)
			if got := strings.Join(obstructed, " "); got != want[name][first.name] {
				t.Errorf("%s: %s obstructs %q, expected %q", name, first.name, got, want[name][first.name])
			}
		}
	}
}

func TestUnexplained(t *testing.T) {
	whole := map[string]float64{"total": 4}
	for name, row := range map[string]struct {
		past []harness.Event
		want string
	}{
		"failover":              {[]harness.Event{{Kind: "grant", Epoch: 2, To: "n2", Proof: "storage"}, {Kind: "failover", Epoch: 2, From: "n1", To: "n2", Proof: "storage", Phases: whole}}, ""},
		"never answered":        {[]harness.Event{{Kind: "grant", Epoch: 2, Proof: "storage"}, {Kind: "vacated", Epoch: 2}, {Kind: "grant", Epoch: 3}}, ""},
		"stopped and started":   {[]harness.Event{{Kind: "vacated", Epoch: 1}, {Kind: "grant", Epoch: 2}, {Kind: "started", Epoch: 2}}, ""},
		"granted for no reason": {[]harness.Event{{Kind: "grant", Epoch: 2, To: "n2"}}, "does not say how epoch 1 ended"},
		"an epoch is missing":   {[]harness.Event{{Kind: "vacated", Epoch: 1}, {Kind: "vacated", Epoch: 2}, {Kind: "grant", Epoch: 3}}, "no grant of epoch 2"},
		"carried by the image":  {[]harness.Event{{Kind: "vacated", Epoch: 1}, {Kind: "config", Epoch: 2}, {Kind: "grant", Epoch: 3}}, ""},
		"carried, and no end":   {[]harness.Event{{Kind: "config", Epoch: 2}, {Kind: "grant", Epoch: 3}}, "does not say how epoch 1 ended"},
		"stopped by a fence":    {[]harness.Event{{Kind: "fence", Epoch: 1, Proof: "storage"}, {Kind: "request", Service: "one"}, {Kind: "grant", Epoch: 2}}, ""},
		"stopped, and no proof": {[]harness.Event{{Kind: "fence", Epoch: 1}, {Kind: "request", Service: "one"}, {Kind: "grant", Epoch: 2}}, "does not say how epoch 1 ended"},
		"the proof is dropped":  {[]harness.Event{{Kind: "fence", Epoch: 1, Proof: "storage"}, {Kind: "grant", Epoch: 2}}, "does not say how epoch 1 ended"},
		"not told as a whole":   {[]harness.Event{{Kind: "grant", Epoch: 2, Proof: "storage"}, {Kind: "started", Epoch: 2, From: "n1", To: "n2"}}, "as a whole"},
	} {
		got := strings.Join(unexplained(row.past, 1), "; ")
		if (got == "") != (row.want == "") || !strings.Contains(got, row.want) {
			t.Errorf("%s: %q, expected %q", name, got, row.want)
		}
	}
}

func TestUngranted(t *testing.T) {
	now := time.Now()
	past := []harness.Event{{Kind: "grant", To: "n1", At: now}, {Kind: "grant", To: "n2", At: now.Add(10 * time.Second)}}
	node := func(client string) string { return client }
	well := []lab.WriteSpan{{Client: "n1", From: now.Add(time.Second)}, {Client: "n2", From: now.Add(11 * time.Second)}}
	if got := ungranted(past, well, now, 0, node); len(got) > 0 {
		t.Errorf("%q", got)
	}
	if got := ungranted(past, []lab.WriteSpan{{Client: "n1", From: now.Add(12 * time.Second)}}, now, 0, node); len(got) != 1 {
		t.Errorf("a writer without a grant: %q", got)
	}
}

// If users were served in an epoch, the history must say that the service answered.
func TestUnarrived(t *testing.T) {
	now := time.Now()
	at := func(s int) time.Time { return now.Add(time.Duration(s) * time.Second) }
	past := []harness.Event{{Kind: "grant", Epoch: 1, At: at(0)}, {Kind: "grant", Epoch: 2, At: at(10)}, {Kind: "grant", Epoch: 3, At: at(20)}, {Kind: "failover", Epoch: 3, At: at(21)}}
	for name, row := range map[string]struct {
		acked []time.Time
		want  int
	}{
		"before the storm, and told": {[]time.Time{at(1), at(9), at(22), at(90)}, 0},
		"lost before it was told":    {[]time.Time{at(12), at(13)}, 0},
		"never told":                 {[]time.Time{at(12), at(19)}, 1},
	} {
		if got := unarrived(past, 1, row.acked, 3*time.Second); len(got) != row.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

// A storm with too few events proves nothing.
func TestCalm(t *testing.T) {
	long := chaosOrders{Lab: "namespaces", Duration: 15 * time.Minute}
	for name, row := range map[string]struct {
		orders  chaosOrders
		verdict verdict
		writers int
		want    int
	}{
		"enough":           {long, verdict{Faults: 30, Failovers: 5}, 9, 0},
		"too few faults":   {long, verdict{Faults: 29, Failovers: 5}, 9, 1},
		"no failovers":     {long, verdict{Faults: 30, Failovers: 4}, 9, 1},
		"no writes":        {long, verdict{Faults: 30, Failovers: 5}, 0, 1},
		"as many as asked": {chaosOrders{Lab: "namespaces", Duration: 3 * time.Minute, Faults: 5}, verdict{Faults: 5, Failovers: 1}, 1, 0},
	} {
		if got := row.orders.calm(row.verdict, row.writers); len(got) != row.want {
			t.Errorf("%s: %q", name, got)
		}
	}
}

// Each fault explains only resets of its own node, of its kinds and within its time.
func TestUnexplainedResets(t *testing.T) {
	began := time.Now()
	at := func(s int) time.Time { return began.Add(time.Duration(s) * time.Second) }
	const silence = 13 * time.Second
	kind := func(name string) *faultKind {
		i := slices.IndexFunc(sites["vm"].kinds, func(k *faultKind) bool { return k.name == name })
		return sites["vm"].kinds[i]
	}
	for name, row := range map[string]struct {
		fault string // begins on n1 at 10 s; the cluster has recovered at 60 s
		node  string
		end   lab.BootEnd
		want  bool
	}{
		"cut by the lab":                       {"power-cut", "n1", lab.BootEnd{At: at(10), By: lab.PowerCut}, true},
		"cut again while it boots":             {"power-cut", "n1", lab.BootEnd{At: at(40), By: lab.PowerCut}, true},
		"cut after all was whole":              {"power-cut", "n1", lab.BootEnd{At: at(61), By: lab.PowerCut}, false},
		"another node's power":                 {"power-cut", "n2", lab.BootEnd{At: at(11), By: lab.PowerCut}, false},
		"reset by its watchdog while it boots": {"power-cut", "n1", lab.BootEnd{At: at(40), By: lab.WatchdogReset}, false},
		"fenced after a silence":               {"cut-off", "n1", lab.BootEnd{At: at(24), By: lab.PowerCut}, true},
		"fenced too soon":                      {"cut-off", "n1", lab.BootEnd{At: at(14), By: lab.PowerCut}, false},
		"reset for a lost network":             {"cut-off", "n1", lab.BootEnd{At: at(40), By: lab.WatchdogReset}, false},
		"panicked":                             {"panic", "n1", lab.BootEnd{At: at(25), By: lab.WatchdogReset}, true},
		"its guard hung":                       {"guard-hangs", "n1", lab.BootEnd{At: at(25), By: lab.WatchdogReset}, true},
		"its guard stood still for a moment":   {"guard-stopped", "n1", lab.BootEnd{At: at(25), By: lab.WatchdogReset}, false},
		"its guard was killed":                 {"guard-killed", "n1", lab.BootEnd{At: at(25), By: lab.WatchdogReset}, false},
		"busy":                                 {"busy", "n1", lab.BootEnd{At: at(25), By: lab.WatchdogReset}, false},
		"busy and fenced":                      {"busy", "n1", lab.BootEnd{At: at(25), By: lab.PowerCut}, false},
		"its disk hung":                        {"disk-hangs", "n1", lab.BootEnd{At: at(30), By: lab.WatchdogReset}, false},
		"without Ceph":                         {"ceph-stopped", "n1", lab.BootEnd{At: at(30), By: lab.WatchdogReset}, false},
		"rebooted by its operator":             {"reboot", "n1", lab.BootEnd{At: at(12), By: lab.Rebooted}, true},
		"rebooted by itself":                   {"daemon-killed", "n1", lab.BootEnd{At: at(12), By: lab.Rebooted}, false},
		"unknown cause":                        {"power-cut", "n1", lab.BootEnd{At: at(12), By: lab.CauseUnknown}, false},
		"before the storm":                     {"busy", "n1", lab.BootEnd{At: at(-5), By: lab.PowerCut}, true},
	} {
		faults := []explanation{{node: "n1", resets: kind(row.fault).resets, struck: at(10), whole: at(60)}}
		if got := unexplainedResets(row.node, []lab.BootEnd{row.end}, began, faults, silence); (len(got) == 0) != row.want {
			t.Errorf("%s: explained %v: %q", name, !row.want, got)
		}
	}
}

// A fault that explains a reset by the watchdog lasts until the watchdog has fired.
func TestResetsComeWithinTheFault(t *testing.T) {
	for _, k := range machineFaults {
		if _, resets := k.resets[lab.WatchdogReset]; resets && k.shortest <= machines.WatchdogTimeout {
			t.Errorf("%s is repaired after %v, but resets its node after %v", k.name, k.shortest, machines.WatchdogTimeout)
		}
	}
}

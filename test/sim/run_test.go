package sim

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	seeds = flag.Int("sim.seeds", 2, "how many seeds to play")
	first = flag.Uint64("sim.first", 1, "the first seed")
)

// TestSeeds plays fixed seeds. No guarantee breaks, and the cluster settles after the repair.
func TestSeeds(t *testing.T) {
	for seed := *first; seed < *first+uint64(*seeds); seed++ {
		if o := Play(Draw(seed), false); o.Bad() {
			t.Errorf("seed %d: broken %v, stalled %q; `make sim SEED=%d SEEDS=1` replays it", seed, o.Broken, o.Stalled, seed)
		}
	}
}

// TestEqualSeedsEqualRuns plays seeds twice, without and with a trace.
func TestEqualSeedsEqualRuns(t *testing.T) {
	for seed := uint64(5); seed < 6; seed++ {
		a, b := Play(Draw(seed), false), Play(Draw(seed), true)
		if a.Trace != b.Trace || a.Time != b.Time || a.Failovers != b.Failovers {
			t.Errorf("seed %d: %x at %s and %x at %s", seed, a.Trace, a.Time, b.Trace, b.Time)
		}
		if c := Play(Draw(seed+100), false); c.Trace == a.Trace {
			t.Errorf("seeds %d and %d have one trace", seed, seed+100)
		}
	}
}

func TestPlansRoundTrip(t *testing.T) {
	for seed := range uint64(200) {
		p := Draw(seed)
		again, err := Parse(p.String())
		if err != nil || again.String() != p.String() {
			t.Fatalf("seed %d: %v\n%s\n%s", seed, err, p, again)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	for _, script := range []string{
		"seed x", "nodes", "calm 1", "at 1s power-cut n1 for 1s much 1", "calm 1s\nat 1s no-such n1 for 1s much 1", "what",
		"", "run 1s\nat 1s power-cut n1", "at 1s power-cut\nrun 5s", "at 1s power-cut one\nrun 5s", "at 1s power-cut n1 n2\nrun 5s", "at 1s ask-maintenance\nrun 5s", "at 1s loss n1\nrun 5s", "at 1s bmc-slow n1\nrun 5s",
	} {
		if _, err := Parse(script); err == nil {
			t.Errorf("%q is taken", script)
		}
	}
}

// TestShrink: a scenario that fails gets shorter and still fails.
func TestShrink(t *testing.T) {
	plan, err := Parse("seed 3\nnodes 5\nservices 1\npolicy default\n" +
		"calm 1m0s\nat 1s loss n1 for 1s much 5\n" +
		"calm 1m0s\nat 1s test-broken holder for 1s much 1\nat 2s clock-jump n2 for 1s much 5\n")
	if err == nil {
		t.Fatalf("%v", plan) // only this test adds that command
	}
	commands = append(commands, command{name: "test-broken", begin: func(w *World, n *node, _ Act) func() {
		w.checks.breaks("on purpose on %s", n.name)
		return nil
	}})
	defer func() { commands = commands[:len(commands)-1] }()
	p, err := Parse("seed 3\nnodes 6\nservices 1\npolicy default\n" +
		"calm 1m0s\nat 1s loss n1 for 1s much 5\n" +
		"calm 1m0s\nat 1s test-broken holder for 1s much 1\nat 2s clock-jump n2 for 1s much 5\n")
	if err != nil {
		t.Fatal(err)
	}
	o := Shrink(Play(p, false), 100, time.Minute)
	if len(o.Broken) == 0 || len(o.Plan.Episodes) != 1 || len(o.Plan.Episodes[0].Acts) != 1 || o.Plan.Shape.Nodes != 3 {
		t.Errorf("shrunk to\n%s, broken %v", o.Plan, o.Broken)
	}
	if _, err := ReadScenario(o.Scenario()); err != nil {
		t.Error(err)
	}
	if o := Shrink(Play(p, false), 100, 0); len(o.Broken) == 0 || len(o.Plan.Episodes) != 2 {
		t.Errorf("shrunk without time for it:\n%s", o.Plan)
	}
}

func TestCommandsHaveNames(t *testing.T) {
	seen := map[string]bool{}
	for _, k := range commands {
		if k.name == "" || strings.Contains(k.name, " ") || k.begin == nil || seen[k.name] {
			t.Errorf("kind %q", k.name)
		}
		seen[k.name] = true
	}
	for _, name := range slices.Concat(losing, pacemakerLosing, slices.Concat(themes...)) {
		if !seen[name] {
			t.Errorf("no kind %q", name)
		}
	}
}

// TestManual: each command is in the manual, and the other way round.
func TestManual(t *testing.T) {
	listed := map[string]bool{}
	for _, topic := range manual {
		for _, u := range topic.commands {
			if commandOf(u.name).begin == nil || listed[u.name] {
				t.Errorf("the manual has %q, which is no command, or has it twice", u.name)
			}
			listed[u.name] = true
		}
	}
	for _, k := range commands {
		if !listed[k.name] {
			t.Errorf("the manual has no %q", k.name)
		}
	}
}

// mixedSeed has VMs, plans and levels of fence devices, and lunSeed has LUNs.
const (
	mixedSeed = 850
	lunSeed   = 7
)

// TestFaultsMeetInOneSeed keeps the seeds that `make check` plays from losing a kind of fault. If a change of the
// draws makes it fail, choose another seed.
func TestFaultsMeetInOneSeed(t *testing.T) {
	for seed, kinds := range map[uint64][]string{
		mixedSeed: {"ask-roll", "battery-low", "bmc-slow", "bmc-lies", "ask-rollback", "vm-terminates", "vm-migrates", "vm-locked"},
		lunSeed:   {"path-down", "paths-flap", "path-standby"},
	} {
		o := Play(Draw(seed), false)
		if o.Bad() {
			t.Errorf("seed %d: broken %v, stalled %q", seed, o.Broken, o.Stalled)
		}
		for _, kind := range kinds {
			if !o.Kinds[kind] {
				t.Errorf("seed %d has no %s with an effect", seed, kind)
			}
		}
		if again := Play(Draw(seed), true); again.Trace != o.Trace {
			t.Errorf("seed %d: two runs differ", seed)
		}
	}
}

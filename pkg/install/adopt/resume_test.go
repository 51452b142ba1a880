package adopt

import (
	"errors"
	"strings"
	"testing"
)

// keepone's node fails just after the servers have confirmed the switch. An operator starts the zone again, and later
// the node boots.
func TestNodeBootsAfterAnUndoByHand(t *testing.T) {
	for _, step := range []Step{Moved, Starting} {
		t.Run(string(step), func(t *testing.T) {
			z := newFakeZone(t)
			a, cluster := z.adoption(step, "pause 60", "move")
			cluster.whole = step == Starting
			z.run(2, "undo")
			if err := a.resume(t.Context()); !errors.Is(err, errOldMayRun) || cluster.runs || len(z.running()) != 1 {
				t.Fatalf("after an undo on one server: %v; the service runs: %t, and the servers %v", err, cluster.runs, z.running())
			}
			z.run(0, "undo")
			z.run(1, "undo")
			if err := a.resume(t.Context()); err != nil || cluster.runs || len(z.running()) != 3 {
				t.Fatalf("after an undo on all servers: %v; the service runs: %t, and the servers %v", err, cluster.runs, z.running())
			}
			if _, err := Load(a.Dir); !errors.Is(err, ErrNone) || cluster.whole || cluster.resumes {
				t.Errorf("record: %v, the volume can start: %t, continues at boot: %t", err, cluster.whole, cluster.resumes)
			}
		})
	}
}

func TestResumeWaitsForAnUnreachableMachine(t *testing.T) {
	old := oldMachineOverSSH(t)
	for _, step := range []string{"install 1a opennebula.service mariadb.service --", "pause 60", "move"} {
		if code, out := old.run(step); code != 0 {
			t.Fatalf("%s: %s", step, out)
		}
	}
	old.write("bashrc", "exit 255")
	cluster := &fakeCluster{t: t, old: old}
	a := &Adoption{Record: Record{ID: "1a", Target: "old", Service: "one", Step: Moved}, Dir: t.TempDir(), Cluster: cluster, Say: t.Logf}
	if err := a.resume(t.Context()); err == nil || !strings.Contains(err.Error(), "--resume --checked old") || cluster.runs {
		t.Fatalf("%v; the service runs: %t", err, cluster.runs)
	}
	a.Checked = []string{"old"}
	if err := a.resume(t.Context()); !cluster.runs {
		t.Errorf("the service was not started: %v", err)
	}
}

package sim

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

var pairs = flag.Int("sim.pairs", 1, "how many times to play each pair of operations")

// begins has the commands that begin each kind of operation. The second operator uses the last one.
var begins = map[core.OperationKind][]string{
	core.OperationRollback:  {"ask-rollback one first", "ask-rollback one monday"},
	core.OperationUpgrade:   {"ask-upgrade one"},
	core.OperationSnapshot:  {"ask-snapshot one a", "ask-snapshot one b"},
	core.OperationBackup:    {"ask-backup one"},
	core.OperationGrow:      {"ask-grow one"},
	core.OperationRehearsal: {"ask-rehearsal one"},
	core.OperationRestore:   {"ask-restore one"},
	core.OperationAdoption:  {"ask-adoption one"},
	core.OperationLeave:     {"ask-copy one"},
	core.OperationMove:      {"ask-switchover one", "ask-restart one"},
	core.OperationDrain:     {"ask-drain holder"},
}

// anytime has the commands that no operation excludes.
var anytime = []string{"ask-stop one", "ask-start one", "ask-failover one", "ask-fence holder", "ask-maintenance 20s"}

// meanwhile has what happens to the cluster during about half of the pairs.
var meanwhile = []string{
	"power-cut holder", "crash holder for 4s", "power-cut leader", "leader-change holder for 1s much 2", "isolate holder for 9s", "partition leader for 6s much 40",
}

// TestEachPairOfOperations: a second operator begins something while an operation runs, with and without
// Pacemaker. No guarantee breaks, no request stays open, and the service runs again.
func TestEachPairOfOperations(t *testing.T) {
	var running [][]string
	for _, kind := range core.OperationKinds() {
		if begins[kind] == nil {
			t.Errorf("no command begins a %s: add it to begins", kind)
			continue
		}
		running = append(running, begins[kind])
	}
	for _, command := range anytime {
		running = append(running, []string{command})
	}
	number := 0
	for range *pairs {
		for _, a := range running {
			for _, b := range running {
				number++
				for _, managed := range []bool{false, true} {
					playPair(t, a[0], b[len(b)-1], managed, number)
				}
			}
		}
	}
}

// needStop has the commands that are refused while a node holds the service.
var needStop = []string{"ask-restore one", "ask-adoption one", "ask-copy one"}

// playPair plays a pair on a cluster, with times and a fault by its number.
func playPair(t *testing.T, a, b string, managed bool, number int) {
	t.Helper()
	seed := 4*number + 2 // other seeds have clusters of older versions, which know fewer operations
	later := time.Duration(number%7*(number%4+1)) * 400 * time.Millisecond
	script := fmt.Sprintf("seed %d\n", seed)
	if managed {
		script += "manager pacemaker\n"
	}
	script += "at 30s ask-snapshot one monday\n"
	if slices.Contains(needStop, a) || slices.Contains(needStop, b) {
		script += "at 33s ask-stop one\n"
	}
	script += fmt.Sprintf("at 40s %s\n", a)
	if fault := number % (2*len(meanwhile) + 1); fault < len(meanwhile) {
		script += fmt.Sprintf("at %s %s\n", 40*time.Second+later/2, meanwhile[fault])
	}
	script += fmt.Sprintf("at %s %s\nrun 70s\n", 40*time.Second+later, b)
	plan, err := Parse(script)
	if err != nil {
		t.Fatalf("%v\n%s", err, script)
	}
	if o := Play(plan, false); o.Bad() {
		t.Errorf("%s %s\n%s", strings.Join(o.Broken, "\n"), o.Stalled, script)
	}
}

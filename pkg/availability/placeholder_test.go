//go:build !race

package availability

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/historytest"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/test/sim"
)

const scenarios = `battery-low drain failover-forced fails-on-the-next-node heard-again-before-power-off lost-in-a-switchover
	manager-drain manager-promotable power-cut quorum-lost stop-start stopped-during-a-failover uplink-lost uplink-lost-everywhere`

// forEachScenario calls check with the State at the end of each scenario.
func forEachScenario(t *testing.T, check func(*testing.T, core.State)) {
	t.Helper()
	for name := range strings.FieldsSeq(scenarios) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile("../../test/scenario/" + name + ".txtar")
			if err != nil {
				t.Fatal(err)
			}
			scenario, err := sim.ReadScenario(text)
			if err != nil {
				t.Fatal(err)
			}
			var last core.State
			sim.Watch(scenario.Plan, func(s core.State, _ core.View, _ core.Time) { last = s })
			check(t, last)
		})
	}
}

// TestFiguresIgnoreWording replaces every text in the history by a placeholder.
func TestFiguresIgnoreWording(t *testing.T) {
	forEachScenario(t, func(t *testing.T, s core.State) {
		want := ledgerOf(&s, history.DecodeAll(s.History), "one")
		if len(want.Gaps) == 0 && want.Open == nil {
			t.Fatal("the service was never down")
		}
		wordless, records := historytest.WithPlaceholders(s)
		if got := ledgerOf(&wordless, records, "one"); !reflect.DeepEqual(got, want) {
			t.Errorf("with placeholders: %+v\nwith the stored texts: %+v", got, want)
		}
	})
}

// TestFiguresIgnoreWhenTheLedgerWasStored stores the ledger after each event in turn. The figures must be those
// of the whole history.
func TestFiguresIgnoreWhenTheLedgerWasStored(t *testing.T) {
	forEachScenario(t, func(t *testing.T, s core.State) {
		records := history.DecodeAll(s.History)
		now := records[len(records)-1].Wall
		want := *ledgerOf(&s, records, "one").availability(status.Service{}, now)
		for count := range records {
			put, err := ledgerTable.Put(&s, "one", ledgerOf(&s, records[:count], "one").trimmed(now))
			if err != nil {
				t.Fatal(err)
			}
			stored := s
			stored.Tables = map[core.TableName]map[string]core.Row{put.Table: {put.Key: {Value: put.Value}}}
			if got := *ledgerOf(&stored, records, "one").availability(status.Service{}, now); !reflect.DeepEqual(got, want) {
				t.Errorf("stored after %d events: %+v, want %+v", count, got, want)
			}
		}
	})
}

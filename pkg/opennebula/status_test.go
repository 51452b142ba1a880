package opennebula

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
	"github.com/keepone-ha/keepone/pkg/operate/report/reporttest"
)

// TestRepairsInStatus: the status says what a failure has left in OpenNebula, as its holder reports it.
func TestRepairsInStatus(t *testing.T) {
	left := RepairsLeft{Count: 3, First: "VM web on n1 (UNKNOWN): its host is off"}
	var own op.Own
	OwnRepairs.Set(&own.Extra, map[core.ServiceName]RepairsLeft{"one": left})
	snapshot := op.Snapshot{
		State: core.State{
			Spec:     core.Spec{Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}, Services: []core.ServiceSpec{{Name: "one"}}},
			Services: map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}}},
		},
		Facts: op.Facts{Quorum: true, Own: map[core.NodeName]op.Own{"n2": own}},
	}
	problem := func() string {
		for _, p := range report.NewStatus(snapshot, []report.Feature{Status}).Problems {
			if strings.Contains(p.Next, "opennebula reconcile one") {
				return p.About + ": " + p.Text
			}
		}
		return ""
	}
	want := "service one: a failure has left something to repair in OpenNebula: VM web on n1 (UNKNOWN): its host is off (and 2 more)"
	if got := problem(); got != want {
		t.Errorf("%q, want %q", got, want)
	}
	snapshot.Facts.Own = map[core.NodeName]op.Own{"n1": snapshot.Facts.Own["n2"]} // an earlier holder
	if got := problem(); got != "" {
		t.Errorf("a report of another node counts: %q", got)
	}
}

// TestOwnOfReleasedVersions: what a holder reports has the names that nodes of other versions send and
// read. The status shows each as a problem.
func TestOwnOfReleasedVersions(t *testing.T) {
	for member, want := range map[string]string{
		`"Drivers":{"front":["one_tm hangs in its start","another"]}`: "what needs it is not carried out: one_tm hangs in its start (and 1 more)",
		`"Unconnected":["front"]`:                                     "an older version of keepone has started the container",
		`"Repairs":{"front":{"Count":1,"First":"host n1"}}`:           "something to repair in OpenNebula: host n1",
	} {
		var own op.Own
		if err := json.Unmarshal([]byte("{"+member+"}"), &own); err != nil {
			t.Fatal(err)
		}
		snapshot := reporttest.Healthy()
		snapshot.Facts.Own = map[core.NodeName]op.Own{"a": own}
		if found := report.NewStatus(snapshot, []report.Feature{Status}).Problems; len(found) != 1 || !strings.HasSuffix(found[0].Text, want) {
			t.Errorf("%s: %+v", member, found)
		}
	}
}

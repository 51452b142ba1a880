package opennebula

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// TestRepairsInStatus: the status says what a failure has left in OpenNebula, as its holder reports it.
func TestRepairsInStatus(t *testing.T) {
	left := RepairsLeft{Count: 3, First: "VM web on n1 (UNKNOWN): its host is off"}
	var own api.Own
	OwnRepairs.Set(&own.Extra, map[core.ServiceName]RepairsLeft{"one": left})
	snapshot := api.Snapshot{
		State: core.State{
			Spec:     core.Spec{Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}, Services: []core.ServiceSpec{{Name: "one"}}},
			Services: map[core.ServiceName]core.Service{"one": {Name: "one", Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}}},
		},
		Facts: api.Facts{Quorum: true, Own: map[core.NodeName]api.Own{"n2": own}},
	}
	problem := func() string {
		for _, p := range status.NewStatus(snapshot, []status.Feature{Status}).Problems {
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
	snapshot.Facts.Own = map[core.NodeName]api.Own{"n1": snapshot.Facts.Own["n2"]} // an earlier holder
	if got := problem(); got != "" {
		t.Errorf("a report of another node counts: %q", got)
	}
}

// TestOwnOfReleasedVersions: what a holder reports has the names that nodes of other versions send and
// read. The status shows each as a problem.
func TestOwnOfReleasedVersions(t *testing.T) {
	for member, want := range map[string]string{
		`"Drivers":{"front":["one_tm hangs in its start","another"]}`: "operations that need it are not carried out: one_tm hangs in its start (and 1 more)",
		`"Unconnected":["front"]`:                                     "an older version of keepone has started the container",
		`"Repairs":{"front":{"Count":1,"First":"host n1"}}`:           "something to repair in OpenNebula: host n1",
	} {
		var own api.Own
		if err := json.Unmarshal([]byte("{"+member+"}"), &own); err != nil {
			t.Fatal(err)
		}
		snapshot := statustest.Healthy()
		snapshot.Facts.Own = map[core.NodeName]api.Own{"a": own}
		if found := status.NewStatus(snapshot, []status.Feature{Status}).Problems; len(found) != 1 || !strings.HasSuffix(found[0].Text, want) {
			t.Errorf("%s: %+v", member, found)
		}
	}
}

// statusWith returns the text of the status of a healthy cluster whose holder reports own.
func statusWith(t *testing.T, phase core.Phase, own api.Own) (string, status.Status) {
	t.Helper()
	snapshot := statustest.Healthy()
	snapshot.State.Services["front"].Grant.Phase = phase
	snapshot.Facts.Own = map[core.NodeName]api.Own{"a": own}
	status := status.NewStatus(snapshot, []status.Feature{Status})
	var text strings.Builder
	if err := report.StatusText(&text, status, terminal.Style{}); err != nil {
		t.Fatal(err)
	}
	return strings.Join(strings.Fields(text.String()), " "), status
}

func TestUnmonitoredHostsInStatus(t *testing.T) {
	for want, c := range map[string]struct {
		found    Unmonitored
		severity core.Severity
	}{
		"OpenNebula does not monitor b. b is in state error.": {Unmonitored{Count: 1, Monitored: 2, Hosts: []string{"b"}, Reason: "b is in state error"}, core.SeverityWarning},
		"OpenNebula does not monitor 9 hosts.":                {Unmonitored{Count: 9, Monitored: 2, Hosts: []string{"b"}, Reason: "b is in state error"}, core.SeverityWarning},
		"OpenNebula monitors none of its enabled hosts.":      {Unmonitored{Count: 2, Hosts: []string{"a", "b"}, Reason: "a is in state error"}, core.SeverityCritical},
	} {
		var own api.Own
		OwnUnmonitored.Set(&own.Extra, map[core.ServiceName]Unmonitored{"front": c.found})
		text, status := statusWith(t, core.PhaseRunning, own)
		if !strings.Contains(text, want) || strings.Contains(text, "Nothing is wrong") || status.Problems[0].Severity != c.severity {
			t.Errorf("want %q as %s: %s", want, c.severity, text)
		}
	}
}

func TestFailedUnitInStatus(t *testing.T) {
	var own api.Own
	OwnFailedUnits.Set(&own.Extra, map[core.ServiceName][]string{"front": {"opennebula.service"}})
	text, _ := statusWith(t, core.PhaseStarting, own)
	if !strings.Contains(text, "does not start, because opennebula.service has failed in its container") || strings.Contains(text, "Nothing is wrong") {
		t.Error(text)
	}
	if text, _ := statusWith(t, core.PhaseRunning, own); !strings.Contains(text, "Nothing is wrong.") {
		t.Errorf("after the start: %s", text)
	}
}

// What the holder has reported about an earlier run must not be shown for a front-end that is starting again.
func TestDriversAndMonitoringAreReportedOnlyWhileTheFrontEndRuns(t *testing.T) {
	var own api.Own
	OwnDrivers.Set(&own.Extra, map[core.ServiceName][]string{"front": {"one_tm hangs"}})
	OwnUnmonitored.Set(&own.Extra, map[core.ServiceName]Unmonitored{"front": {Count: 1, Hosts: []string{"b"}, Reason: "b is in state error"}})
	for phase, want := range map[core.Phase]bool{core.PhaseRunning: true, core.PhaseStarting: false} {
		text, _ := statusWith(t, phase, own)
		if strings.Contains(text, "a driver of OpenNebula") != want || strings.Contains(text, "b is in state error") != want {
			t.Errorf("%s: %s", phase, text)
		}
	}
}

func TestStartWithoutFaultsHasNoProblemOfOpenNebula(t *testing.T) {
	if text, _ := statusWith(t, core.PhaseStarting, api.Own{}); strings.Contains(text, "failed in its container") {
		t.Error(text)
	}
	if fault := DriverFault(nil); fault != "" {
		t.Errorf("without a failed driver: %q", fault)
	}
}

package notify_test

import (
	"testing"

	"github.com/keepone-ha/keepone/internal/operate/diagnosis"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/operate/report/reporttest"
)

func TestShutdownOfTheHolderIsOnePlannedIncident(t *testing.T) {
	s := reporttest.Healthy()
	s.State.Tables = map[core.TableName]map[string]core.Row{diagnosis.ShutdownTable.Name: {"b": {Value: "{}", At: reporttest.At(99)}}}
	s.State.History = []core.Event{
		reporttest.Event(1, 100, core.Event{Kind: core.EventFailed, Service: "front", Node: "b", Reason: "stopped: this node shuts down"}),
		reporttest.Event(2, 100, core.Event{Kind: core.EventVacated, Service: "front", Node: "b", Reason: "vacated b"}),
		reporttest.Event(3, 101, core.Event{Kind: core.EventGrant, Service: "front", From: "b", To: "a", Reason: string(core.CauseStart)}),
		reporttest.Event(4, 103, core.Event{Kind: core.EventStarted, Service: "front", From: "b", To: "a"}),
		reporttest.Event(5, 120, core.Event{Kind: core.EventNode, Node: "b", Reason: "online → suspect: silent for 1.0 s on every link"}),
		reporttest.Event(6, 124, core.Event{Kind: core.EventNode, Node: "b", Reason: "suspect → down: silent for 5.0 s on every link"}),
	}
	incidents := notify.NewIncidentList(s, diagnosis.NewStatus(s, nil), "", 0).Incidents
	if len(incidents) != 1 || incidents[0].Kind != notify.IncidentPlanned || incidents[0].Title != "b was shut down" {
		t.Errorf("expected one planned incident about b, got %+v", incidents)
	}
}

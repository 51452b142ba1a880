package notify_test

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestShutdownOfTheHolderIsOnePlannedIncident(t *testing.T) {
	s := statustest.Healthy()
	s.State.Tables = map[core.TableName]map[string]core.Row{status.ShutdownTable.Name: {"b": {Value: "{}", At: statustest.At(99)}}}
	s.State.History = []core.Event{
		statustest.Event(1, 100, core.Event{Kind: core.EventFailed, Service: "front", Node: "b", Reason: "stopped: this node shuts down"}),
		statustest.Event(2, 100, core.Event{Kind: core.EventVacated, Service: "front", Node: "b", Reason: "vacated b"}),
		statustest.Event(3, 101, core.Event{Kind: core.EventGrant, Service: "front", From: "b", To: "a", Reason: string(core.CauseStart)}),
		statustest.Event(4, 103, core.Event{Kind: core.EventStarted, Service: "front", From: "b", To: "a"}),
		statustest.Event(5, 120, core.Event{Kind: core.EventNode, Node: "b", Reason: "online → suspect: silent for 1.0 s on every link"}),
		statustest.Event(6, 124, core.Event{Kind: core.EventNode, Node: "b", Reason: "suspect → down: silent for 5.0 s on every link"}),
	}
	incidents := notify.NewIncidentList(s, status.NewStatus(s, nil), "", 0).Incidents
	if len(incidents) != 1 || incidents[0].Kind != notify.IncidentPlanned || incidents[0].Title != "b was shut down" {
		t.Errorf("expected one planned incident about b, got %+v", incidents)
	}
}

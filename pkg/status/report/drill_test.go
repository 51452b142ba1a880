package report

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestHistoryMarksDrills: the events of a drill are marked. Those of another service, and later
// ones, are not.
func TestHistoryMarksDrills(t *testing.T) {
	phases := &core.Phases{Start: 1}
	events := []core.Event{
		{ID: 1, Kind: core.EventFailover, Service: "one", Phases: phases},
		{ID: 3, Kind: core.EventRequest, Service: "one", Request: 2, Reason: "failover asked by root on a" + core.DrillSuffix},
		{ID: 4, Kind: core.EventFailover, Service: "two", Phases: phases},
		{ID: 5, Kind: core.EventFailover, Service: "one", Phases: phases},
		{ID: 6, Kind: core.EventRequest, Service: "one", Request: 2, Reason: "failover done: one answers on b"},
		{ID: 7, Kind: core.EventFailover, Service: "one", Phases: phases},
		{ID: 9, Kind: core.EventRequest, Node: "a", Request: 8, Reason: "fence asked by root on b" + core.DrillSuffix},
		{ID: 10, Kind: core.EventFence, Node: "a", Request: 8},
		{ID: 11, Kind: core.EventFailover, Service: "one", From: "a", To: "b", Phases: phases},
	}
	want := map[uint64]bool{3: true, 5: true, 6: true, 9: true, 10: true, 11: true}
	for _, e := range NewHistory(events, "", 0).Events {
		if e.Drill != want[e.ID] {
			t.Errorf("event %d is marked as a drill: %t", e.ID, e.Drill)
		}
	}
}

// TestRestoreDrillInHistory: the result of a restore drill is marked as a drill. Other events about
// volumes are not.
func TestRestoreDrillInHistory(t *testing.T) {
	h := NewHistory([]core.Event{
		{ID: 1, Kind: core.EventVolume, Service: "one", Reason: core.RestoreDrill + " from /mnt/nas, requested by root: passed"},
		{ID: 2, Kind: core.EventVolume, Service: "one", Reason: "back up its volume to /mnt/nas, requested by root: done"},
	}, "", 0)
	if !h.Events[0].Drill || h.Events[1].Drill {
		t.Errorf("%+v", h.Events)
	}
}

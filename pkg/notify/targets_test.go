package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// TestFailingTarget: the status reports a target once it has failed for some minutes.
func TestFailingTarget(t *testing.T) {
	at := time.Date(2026, 1, 1, 3, 0, 0, 0, time.UTC)
	state := core.State{
		Spec: core.Spec{Notify: []core.NotifySpec{{Name: "phone"}, {Name: "mail"}}},
		Deliveries: map[string]core.Delivery{
			"phone": {}, "mail": {Failure: "connection refused", Failing: at}, core.HeartbeatTarget: {Failure: "timed out", Failing: at},
		},
	}
	for after, want := range map[time.Duration]int{time.Minute: 0, failureGracePeriod: 2} {
		var found []string
		for _, p := range status.NewStatus(api.Snapshot{State: state, Facts: api.Facts{Quorum: true, At: at.Add(after)}}, []status.Feature{Status}).Problems {
			if strings.Contains(p.Text, " fail since ") && p.Severity == core.SeverityWarning && p.Next != "" {
				found = append(found, p.Text)
			}
		}
		text := strings.Join(found, "\n")
		if len(found) != want || want > 0 && (!strings.Contains(text, "notifications to mail") || !strings.Contains(text, "calls of heartbeat_url")) {
			t.Errorf("after %s: %q", after, found)
		}
	}
}

// TestLastCallOfHeartbeat: the list has the newest call, and not the first one that State keeps.
func TestLastCallOfHeartbeat(t *testing.T) {
	snapshot, own := statustest.Healthy(), api.Own{}
	snapshot.State.Deliveries = map[string]core.Delivery{core.HeartbeatTarget: {Sent: statustest.StartTime}}
	OwnCall.Set(&own.Extra, statustest.StartTime.Add(time.Hour))
	snapshot.Facts.Own = map[core.NodeName]api.Own{"b": own}
	if got := NewTargets(snapshot).Targets; len(got) != 1 || got[0].Success != "2026-03-14T03:50:00Z" {
		t.Errorf("%+v", got)
	}
}

package notify

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestMessageHidesRepositoryPassword: an event of an older version may have the address of a restic
// repository with its password. No message has that password.
func TestMessageHidesRepositoryPassword(t *testing.T) {
	state := core.State{
		Cluster: "garage", Level: core.Level, NextID: 2, Now: core.Time(time.Hour),
		Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one"}}},
		Services: map[core.ServiceName]core.Service{"one": {Name: "one"}},
		History: []core.Event{{
			ID: 2, Kind: core.EventBackup, Service: "one", At: core.Time(time.Minute),
			Reason: "its backup failed: n2: use restic:rest:https://keepone:hunter2@nas:8000/one: exit status 1",
		}},
	}
	target := core.NotifySpec{Name: "phone", Severity: core.SeverityInfo}
	m, _ := Next(state, func() core.View { return core.View{} }, state.Now, target, Delivery{Event: 1})
	if text := m.Title + m.Text; strings.Contains(text, "hunter2") || !strings.Contains(text, "keepone:***@nas") {
		t.Errorf("the message is %q", text)
	}
}

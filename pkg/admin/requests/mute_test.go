package requests

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestWhatCanBeMuted(t *testing.T) {
	feature := status.Feature{Problems: func(_ api.Snapshot, _ status.Status, list *status.Problems) {
		list.Add(status.RankServiceDown, status.Problem{Kind: "guests", About: "host k1", Text: "VM web is down", Mutable: true})
		list.Add(status.RankServiceDown, status.Problem{Kind: "probe", About: "service front", Text: "it fails"})
		list.Add(status.RankMinor, status.Problem{Kind: "bmc", About: "host k1", Text: "its BMC fails"})
	}}
	status := status.NewStatus(statustest.Healthy(), []status.Feature{feature})
	for id, want := range map[string]bool{"guests/k1": true, "guests": false, "probe/front": false, "bmc/k1": true, "bmc": true, "bmc/k2": false} {
		if err := checkMute(status, id); (err == nil) != want {
			t.Errorf("%s: %v", id, err)
		}
	}
}

package requests

import (
	"testing"

	"github.com/keepone-ha/keepone/internal/operate/diagnosis"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/operate/report/reporttest"
)

func TestWhatCanBeMuted(t *testing.T) {
	feature := diagnosis.Feature{Problems: func(_ api.Snapshot, _ diagnosis.Status, list *diagnosis.Problems) {
		list.Add(diagnosis.RankServiceDown, diagnosis.Problem{Kind: "guests", About: "host k1", Text: "VM web is down", Mutable: true})
		list.Add(diagnosis.RankServiceDown, diagnosis.Problem{Kind: "probe", About: "service front", Text: "it fails"})
		list.Add(diagnosis.RankMinor, diagnosis.Problem{Kind: "bmc", About: "host k1", Text: "its BMC fails"})
	}}
	status := diagnosis.NewStatus(reporttest.Healthy(), []diagnosis.Feature{feature})
	for id, want := range map[string]bool{"guests/k1": true, "guests": false, "probe/front": false, "bmc/k1": true, "bmc": true, "bmc/k2": false} {
		if err := checkMute(status, id); (err == nil) != want {
			t.Errorf("%s: %v", id, err)
		}
	}
}

package requests

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/report"
	"github.com/keepone-ha/keepone/pkg/operate/report/reporttest"
)

func TestWhatCanBeMuted(t *testing.T) {
	feature := report.Feature{Problems: func(_ op.Snapshot, _ report.Status, list *report.Problems) {
		list.Add(report.RankServiceDown, report.Problem{Kind: "guests", About: "host k1", Text: "VM web is down", Mutable: true})
		list.Add(report.RankServiceDown, report.Problem{Kind: "probe", About: "service front", Text: "it fails"})
		list.Add(report.RankMinor, report.Problem{Kind: "bmc", About: "host k1", Text: "its BMC fails"})
	}}
	status := report.NewStatus(reporttest.Healthy(), []report.Feature{feature})
	for id, want := range map[string]bool{"guests/k1": true, "guests": false, "probe/front": false, "bmc/k1": true, "bmc": true, "bmc/k2": false} {
		if err := checkMute(status, id); (err == nil) != want {
			t.Errorf("%s: %v", id, err)
		}
	}
}

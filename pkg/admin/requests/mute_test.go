package requests

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestWhatCanBeMuted(t *testing.T) {
	feature := status.Feature{Problems: func(_ api.Snapshot, _ status.Status, list *status.Problems) {
		list.AddAs(status.RankServiceDown, status.Finding{Kind: status.KindVMs, Subject: status.AboutHost("k1"), Title: status.Fact("VM web is down"), Mutable: true})
		list.AddAs(status.RankServiceDown, status.Finding{Kind: status.KindOf("probe"), Subject: status.AboutService("front"), Title: status.It("fails")})
		list.AddAs(status.RankMinor, status.Finding{Kind: status.KindBMC, Subject: status.AboutHost("k1"), Title: status.Its("BMC fails")})
	}}
	status := status.NewStatus(statustest.Healthy(), []status.Feature{feature})
	for id, want := range map[string]bool{"guests/k1": true, "guests": false, "probe/front": false, "bmc/k1": true, "bmc": true, "bmc/k2": false} {
		if err := checkMute(status, id); (err == nil) != want {
			t.Errorf("%s: %v", id, err)
		}
	}
}

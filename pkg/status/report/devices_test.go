package report

import (
	"bytes"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

func TestWarningOfAFenceDeviceIsShown(t *testing.T) {
	for _, machine := range []core.NodeName{"b", "kvm8"} {
		snapshot := withHosts()
		snapshot.Facts.View.Nodes["a"].Report.BMCIdentities = map[core.NodeName]core.Identity{
			machine: {Verified: true, Warning: core.DeviceWarning{Text: "sluggish", Next: "replace it"}},
		}
		var check bytes.Buffer
		if err := FenceCheckText(&check, status.NewFenceCheck(api.FenceCheck{Look: snapshot}, nil), terminal.Style{}); err != nil {
			t.Fatal(err)
		}
		var problems string
		for _, p := range status.NewStatus(snapshot, nil).Problems {
			problems += p.Text + "\n"
		}
		for what, text := range map[string]string{"fence check": check.String(), "status": problems} {
			if strings.Count(text, "sluggish") != 1 {
				t.Errorf("%s does not warn of %s once:\n%s", what, machine, text)
			}
		}
	}
}

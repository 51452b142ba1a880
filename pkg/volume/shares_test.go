package volume

import (
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/share"
	"github.com/keepone-ha/keepone/pkg/status"
)

// TestShareProblems goes from what the holder has checked to the findings of the status.
func TestShareProblems(t *testing.T) {
	mount := share.Mount{Device: "0:52", Source: "nas:/one"}
	usable, hanging := share.Result{Mount: mount}, share.Result{Mount: mount, Problem: &share.Problem{Cause: share.Unresponsive}}
	for _, c := range []struct {
		name      string
		optional  bool
		result    share.Result
		container share.Table
		want      string
	}{
		{"in the container", false, usable, share.Table{"/one": mount}, ""},
		{"no container", false, usable, nil, ""},
		{"the readiness check reports it", false, hanging, share.Table{"/one": mount}, ""},
		{"optional and hanging", true, hanging, share.Table{"/one": mount}, "it would start one without the share at /one"},
		{"started without it", true, hanging, share.Table{"/one": {Source: "keepone-missing-share"}}, "does not respond"},
		{"configured later", false, usable, share.Table{}, "it runs without the share at /one"},
		{"mounted again", false, usable, share.Table{"/one": {Device: "0:40", Source: "nas:/one"}}, "it runs without the share at /one"},
	} {
		shares := []core.ShareSpec{{Mount: "/mnt", Path: "/one", Source: "nas:/one", Optional: c.optional}}
		var own api.Own
		OwnShares.Set(&own.Extra, map[core.ServiceName][]ShareState{"one": shareStates(shares, []share.Result{c.result}, c.container)})
		snapshot := api.Snapshot{
			State: core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one", Shares: shares}}}, Nodes: map[core.NodeName]core.Node{"n1": {}}},
			Facts: api.Facts{Self: "n1", Own: map[core.NodeName]api.Own{"n1": own}},
		}
		got := ""
		for _, f := range shareProblems(snapshot, status.Service{Name: "one", Holder: "n1", State: status.StateRunning}) {
			got += f.Text()
		}
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

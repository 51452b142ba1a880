package roll

import (
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/status"
)

func wellObserved() observation {
	o := observation{}
	o.ceph.Manager = true
	o.status.Nodes = []status.Node{{
		Name: "a", BMC: "ready", Watchdog: 1,
		Links: []status.Link{{Up: true}, {Up: true}, {}}, Storage: []status.Storage{{Ready: true}}, Uplinks: []status.Uplink{{Connected: true}},
	}}
	o.status.Services = []status.Service{
		{Name: "one", State: status.StateRunning, Next: []string{"a", "c"}},
		{Name: "stopped", Next: []string{"a", "b", "c"}},
	}
	o.status.Problems = []status.Problem{{About: "b", Finding: status.Finding{Kind: status.KindOf("known")}, Severity: core.SeverityWarning}}
	return o
}

func TestWhatIsWorseThanBefore(t *testing.T) {
	problem := func(kind string, severity core.Severity) func(*observation) {
		return func(o *observation) {
			var list status.Problems
			list.Add(status.Finding{Kind: status.KindOf(kind), Subject: status.AboutNode("c"), Title: status.Fact("a link is silent").For(12)})
			p := list.All()[0]
			p.Severity = severity
			o.status.Problems = append(o.status.Problems, p)
		}
	}
	for _, c := range []struct {
		change func(*observation)
		want   string
	}{
		{func(*observation) {}, ""},
		{func(o *observation) { o.ceph.Manager = false }, "Ceph has no manager"},
		{func(o *observation) { o.status.Nodes[0].Links[1].Up = false }, "a link of a does not work as before"},
		{func(o *observation) { o.status.Nodes[0].Links[2].Up = true }, ""},
		{func(o *observation) { o.status.Nodes[0].Storage[0].Ready = false }, "the storage of a"},
		{func(o *observation) { o.status.Nodes[0].Uplinks[0].Connected = false }, "the network for services of a"},
		{func(o *observation) { o.status.Nodes[0].BMC = "unusable" }, "the BMC of a"},
		{func(o *observation) { o.status.Nodes[0].Watchdog = 0 }, "the watchdog of a"},
		{func(o *observation) { o.status.Services[0].Next = []string{"a"} }, "only 1 nodes could take over one, instead of 2"},
		{func(o *observation) { o.status.Services[0] = status.Service{Name: "one"} }, ""},
		{func(o *observation) {
			o.status.Services[1] = status.Service{Name: "stopped", State: status.StateRunning}
		}, ""},
		{problem("link", core.SeverityWarning), "node c: a link is silent"},
		{problem("link", core.SeverityInfo), ""},
		{problem(plan.KindRoll.ID, core.SeverityWarning), ""},
		{problem("ups-login", core.SeverityWarning), ""},
	} {
		now := wellObserved()
		c.change(&now)
		for _, phase := range []nodePhase{whileInUse, whileDrained} {
			want := c.want
			if phase == whileDrained && strings.HasPrefix(want, "only") {
				want = ""
			}
			got := now.compare(wellObserved().baseline(), phase)
			if got.IsDone() != (want == "") || !strings.HasPrefix(got.Reason, want) {
				t.Errorf("phase %d: %q, want %q", phase, got.Reason, want)
			}
		}
	}
	if got := wellObserved().baseline().Problems; !slices.Equal(got, []string{"b known"}) {
		t.Errorf("the problems of the baseline are %q", got)
	}
}

package report

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// TestNodeAfterBoot: the status says why a node that has booted is not a candidate yet, what is
// left on it, and what to do.
func TestNodeAfterBoot(t *testing.T) {
	boot := func(snapshot *api.Snapshot, ago time.Duration) {
		b := snapshot.State.Nodes["b"]
		b.Reason, b.Since = core.ReasonBooted, snapshot.Facts.Now.Add(-ago)
		snapshot.State.Nodes["b"] = b
	}
	for name, c := range map[string]struct {
		change func(snapshot *api.Snapshot, b *core.NodeView)
		want   string // empty: no problem
		next   string
	}{
		"clean": {func(snapshot *api.Snapshot, _ *core.NodeView) { boot(snapshot, time.Second) }, "", ""},
		"holds a service": {func(snapshot *api.Snapshot, b *core.NodeView) {
			boot(snapshot, time.Second)
			svc := snapshot.State.Services["front"]
			g := *svc.Grant
			g.Node, g.BootID = "b", b.BootID
			svc.Grant = &g
			snapshot.State.Services["front"] = svc
			b.Report.Holds = []core.Target{{Service: "front", Epoch: g.Epoch}}
		}, "", ""},
		"has not tried its storage": {func(snapshot *api.Snapshot, b *core.NodeView) {
			boot(snapshot, time.Second)
			b.Report.Ready, b.Report.Version = nil, "0.1"
			snapshot.Facts.Clocks = map[core.NodeName]time.Duration{"b": -1200 * time.Millisecond}
		}, "it has booted, but is not a candidate yet: it has not checked the image yet (version 0.1, its clock is off by 1.2s)", "wait"},
		"long ago": {func(snapshot *api.Snapshot, b *core.NodeView) { boot(snapshot, time.Hour); b.Report.Ready = nil }, "", ""},
		"something is left": {func(_ *api.Snapshot, b *core.NodeView) {
			b.Report.Holds, b.Report.Leftovers = []core.Target{{Service: "front"}}, map[core.ServiceName]string{"front": "mount /v/front"}
		}, "a part of front is left on this node: mount /v/front", "keepone service stop front --local"},
		"something is left of a service with a share": {func(snapshot *api.Snapshot, b *core.NodeView) {
			snapshot.State.Spec.Services[0].Shares = []core.ShareSpec{{Mount: "/mnt/one", Source: "nas:/one", Path: "/var/lib/one/datastores"}}
			b.Report.Holds, b.Report.Leftovers = []core.Target{{Service: "front"}}, map[core.ServiceName]string{"front": "processes"}
		}, "a part of front is left on this node: processes", "If a share does not respond, repair that first"},
		"an interrupted adoption has left a mount": {func(snapshot *api.Snapshot, b *core.NodeView) {
			snapshot.State.Services["front"] = core.Service{Name: "front", Stopped: true}
			b.Report.Holds, b.Report.Leftovers = []core.Target{{Service: "front"}}, map[core.ServiceName]string{"front": "mount /run/adopt-lun"}
		}, "a part of front is left on this node: mount /run/adopt-lun", "stop the programs that use the mount"},
		"a job runs after a boot": {func(snapshot *api.Snapshot, b *core.NodeView) {
			boot(snapshot, time.Second)
			b.Report.Holds = []core.Target{{Service: "front"}}
		}, "", ""},
		"it hangs": {func(_ *api.Snapshot, b *core.NodeView) { b.Stuck = []core.ServiceName{"front"} }, "front can't be stopped on this node", "only a reboot helps"},
	} {
		snapshot := statustest.Healthy()
		snapshot.Facts.Now = snapshot.State.Now
		b := snapshot.Facts.View.Nodes["b"]
		report := *b.Report
		report.BootID = snapshot.State.Nodes["b"].BootID
		b.Report, b.BootID = &report, report.BootID
		c.change(&snapshot, &b)
		snapshot.Facts.View.Nodes["b"] = b
		var found []status.Problem
		for _, p := range status.NewStatus(snapshot, nil).Problems {
			if p.About == "node b" {
				found = append(found, p)
			}
		}
		if c.want == "" && len(found) > 0 || c.want != "" && (len(found) != 1 || !strings.HasPrefix(found[0].Text, c.want) || !strings.Contains(found[0].Next, c.next)) {
			t.Errorf("%s: %+v", name, found)
		}
	}
}

package report

import (
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestStateOfAHost(t *testing.T) {
	earlier, later := statustest.At(600), statustest.At(700)
	for name, c := range map[string]struct {
		guard   bool
		live    core.Liveness
		on, off core.Time
		want    string
		problem bool
	}{
		"no guard":                {live: core.LiveDown, on: later, want: status.HostNotWatched},
		"no guard, and off":       {live: core.LiveDown, on: earlier, off: later, want: status.HostOff, problem: true},
		"no guard, and on again":  {live: core.LiveDown, on: later, off: earlier, want: status.HostNotWatched},
		"heard":                   {guard: true, live: core.LiveOnline, off: earlier, want: status.HostOnline},
		"silent":                  {guard: true, live: core.LiveDown, want: status.HostSilent},
		"silent, and its BMC off": {guard: true, live: core.LiveDown, off: later, want: status.HostOff},
	} {
		snapshot := statustest.Healthy()
		snapshot.State.Spec.Hosts = []core.HostSpec{{Name: "kvm7", BMC: &core.BMCSpec{}}}
		if c.guard {
			snapshot.State.Tables = map[core.TableName]map[string]core.Row{core.TableHostGuards: {"kvm7": {}}}
		}
		view := &snapshot.Facts.View
		view.Hosts = map[core.NodeName]core.HostView{"kvm7": {Live: c.live}}
		view.Nodes["a"].Report.SeenOn = map[core.NodeName]core.Time{"kvm7": c.on}
		view.Nodes["b"].Report.SeenOff = map[core.NodeName]core.Time{"kvm7": c.off}
		st := status.NewStatus(snapshot, nil)
		problem := slices.ContainsFunc(st.Problems, func(p status.Problem) bool { return p.Kind == status.KindLost })
		if st.Hosts[0].State != c.want || problem != c.problem {
			t.Errorf("%s: %+v, problems %+v", name, st.Hosts[0], st.Problems)
		}
	}
}

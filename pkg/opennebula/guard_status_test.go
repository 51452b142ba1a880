package opennebula

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// statusOfGuards returns the status of a cluster with the standalone hosts h1 and h2, which have a guard, and h3, which
// has none. h1 is as given, and h2 is heard.
func statusOfGuards(t *testing.T, live core.Liveness, loss Loss) status.Status {
	t.Helper()
	snapshot := withRow(t, func(s *core.State) (core.SetRow, error) { return Losses.Put(s, LossKey("front", "h1"), loss) }, 0)
	snapshot.State.Spec.Hosts = []core.HostSpec{{Name: "h1", BMC: &core.BMCSpec{}}, {Name: "h2", BMC: &core.BMCSpec{}}, {Name: "h3", BMC: &core.BMCSpec{}}}
	snapshot.State.Tables[Guards.Name] = map[string]core.Row{"h1": {Value: "{}"}, "h2": {Value: "{}"}}
	snapshot.Facts.View.Hosts = map[core.NodeName]core.HostView{
		"h1": {Live: live, Silent: time.Minute}, "h2": {Live: core.LiveOnline}, "h3": {Live: core.LiveDown},
	}
	return status.NewStatus(snapshot, []status.Feature{Status})
}

func TestSilentGuardIsReportedUnlessItsLossIs(t *testing.T) {
	for name, c := range map[string]struct {
		live core.Liveness
		loss Loss
		want []string
	}{
		"it is heard":             {core.LiveOnline, Loss{}, nil},
		"a heartbeat is late":     {core.LiveSuspect, Loss{}, nil},
		"it is silent":            {core.LiveDown, Loss{}, []string{"host h1"}},
		"its loss is open":        {core.LiveDown, Loss{Open: true, Pending: []int{7}}, nil},
		"an earlier loss remains": {core.LiveDown, Loss{Remaining: Remaining{VMs: []int{7}}}, []string{"host h1"}},
	} {
		var silent []string
		for _, p := range statusOfGuards(t, c.live, c.loss).Problems {
			if strings.Contains(p.Text, "its guard has sent no heartbeat") {
				silent = append(silent, p.About)
			}
		}
		if !slices.Equal(silent, c.want) {
			t.Errorf("%s: %q, want %q", name, silent, c.want)
		}
	}
}

func TestStatusCountsTheGuardsThatAreHeard(t *testing.T) {
	const one, both = "Hosts with keepone-guard: 1 of 2 send heartbeats.", "Hosts with keepone-guard: 2 of 2 send heartbeats."
	for name, c := range map[string]struct {
		status status.Status
		want   string
	}{
		"no host has a guard":     {status.Status{}, ""},
		"both are heard":          {statusOfGuards(t, core.LiveOnline, Loss{}), both},
		"one without VMs is lost": {statusOfGuards(t, core.LiveDown, Loss{Open: true, Obstacle: "no BMC"}), one},
		"one with a VM is lost":   {statusOfGuards(t, core.LiveDown, Loss{Open: true, Pending: []int{7}}), one + " 1 VM of h1 waits for its fence."},
	} {
		var p terminal.Printer
		Status.Print(&p, c.status)
		if got := written(t, p.Print); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

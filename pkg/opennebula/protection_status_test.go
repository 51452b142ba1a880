package opennebula

import (
	"io"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

func TestStatusShowsNoOutdatedProtection(t *testing.T) {
	const changed = "unknown: the cluster has changed since the last check."
	for name, c := range map[string]struct {
		change    func(*api.Snapshot)
		want      string
		isCurrent bool
	}{
		"current":    {func(*api.Snapshot) {}, "23 of 25 VMs are protected.", true},
		"old":        {func(s *api.Snapshot) { s.Facts.Now = statustest.At(600) }, "unknown: the last check was 10 min ago.", false},
		"no reading": {func(s *api.Snapshot) { s.Facts.Own = nil }, "unknown: it has not been checked yet.", false},
		"no quorum":  {func(s *api.Snapshot) { s.Facts.Quorum = false }, "unknown: the cluster has no quorum.", false},
		"starting":   {func(s *api.Snapshot) { s.State.Services["front"].Grant.Phase = core.PhaseStarting }, "unknown: the front-end is not running.", false},
		"lost node": {func(s *api.Snapshot) {
			s.State.Nodes["b"] = core.Node{Name: "b", State: core.NodeDown, BootID: "boot/b"}
		}, changed, false},
		"lost host":   {func(s *api.Snapshot) { s.State.Tables[Losses.Name] = map[string]core.Row{"front/kvm7": {}} }, changed, false},
		"maintenance": {func(s *api.Snapshot) { s.State.Maintenance.On = true }, changed, false},
	} {
		snapshot := statustest.Healthy()
		snapshot.State.Tables = map[core.TableName]map[string]core.Row{Setups.Name: {"front": {Version: 1}}}
		var own api.Own
		OwnProtection.Set(&own.Extra, map[core.ServiceName]ProtectionReading{"front": {
			Summary: ProtectionSummary{Service: "front", VMs: ProtectionCounts{Protected: 23, Unprotected: 2, Excluded: 4}},
			Basis:   ProtectionBasis(&snapshot.State, "front"),
		}})
		snapshot.Facts.Own = map[core.NodeName]api.Own{"a": own}
		c.change(&snapshot)

		st := status.NewStatus(snapshot, []status.Feature{ProtectionStatus})
		text := written(t, func(w io.Writer) error { return report.StatusText(w, st, terminal.Style{}) })
		if !strings.Contains(text, c.want) {
			t.Errorf("%s: want %q in %s", name, c.want, text)
		}
		values := map[string]float64{}
		for _, metric := range protectionMetrics {
			metric.Collect(snapshot, st, func(value float64, labels ...string) { values[metric.Name+" "+strings.Join(labels, " ")] = value })
		}
		protected, isExported := values["protection_vms front protected"]
		if values["protection_known front"] != status.Number(c.isCurrent) || isExported != c.isCurrent || (isExported && protected != 23) {
			t.Errorf("%s: the metrics are %v", name, values)
		}
	}
}

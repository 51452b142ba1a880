package report

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// frontEnd is a cluster document in which the service of the tests is OpenNebula.
var frontEnd = core.Spec{Services: []core.ServiceSpec{{Name: "front", Probes: []core.ProbeSpec{{Kind: "opennebula"}}}}}

// TestStartInStatus: a status tells keepone's part of a start from OpenNebula's, and names a driver that fails.
func TestStartInStatus(t *testing.T) {
	failover := func(ago, probe time.Duration) func(*api.Snapshot) {
		return func(s *api.Snapshot) {
			s.State.History = append(s.State.History, core.Event{
				ID: 41, At: s.Facts.Now, Wall: s.Facts.At.Add(-ago), Kind: core.EventFailover, Service: "front",
				Phases: &core.Phases{Detect: time.Second, Storage: 300 * time.Millisecond, Probe: probe},
			})
		}
	}
	starting := func(own api.Own) func(*api.Snapshot) {
		return func(s *api.Snapshot) {
			s.State.Services["front"].Grant.Phase, s.Facts.Own = core.PhaseStarting, map[core.NodeName]api.Own{"a": own}
		}
	}
	for name, c := range map[string]struct {
		change    func(*api.Snapshot)
		want, not string
	}{
		"after a failover": {failover(time.Minute, 4800*time.Millisecond), "Failover of front: keepone needed 1.3 s, and OpenNebula 4.8 s to start. See `keepone explain 41`.", "driver"},
		"without a probe":  {failover(time.Minute, 0), "keepone needed 1.3 s. See", "OpenNebula"},
		"two days later":   {failover(48*time.Hour, time.Second), "Nothing is wrong.", "Failover"},
		"before the boot":  {starting(api.Own{}), "it is starting", "container"},
		"during the boot":  {starting(api.Own{Booting: []core.ServiceName{"front"}}), "The container of front runs on a. Waiting for OpenNebula to start in it.", "Failover"},
	} {
		snapshot := statustest.Healthy()
		snapshot.State.Spec.Services[0].Probes = frontEnd.Services[0].Probes
		c.change(&snapshot)
		var text strings.Builder
		if err := StatusText(&text, status.NewStatus(snapshot, nil), terminal.Style{Now: snapshot.Facts.At, Width: 300}); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(text.String(), c.want) || strings.Contains(text.String(), c.not) {
			t.Errorf("%s: want %q, and not %q:\n%s", name, c.want, c.not, text.String())
		}
	}
}

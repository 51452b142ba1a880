package status

import (
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// TestProbeProblems: each failing probe of the holder is a problem, with what follows from it.
func TestProbeProblems(t *testing.T) {
	refused := core.FailedProbe{Probe: "opennebula:2633", Cause: core.ProbeRefused, Reason: "connection refused", For: 12 * time.Second}
	with := func(change func(p *core.FailedProbe)) core.FailedProbe {
		p := refused
		change(&p)
		return p
	}
	const dead = "its probe opennebula:2633 has failed for 12 s: connection refused"
	for name, row := range map[string]struct {
		probe      core.FailedProbe
		of         core.NodeName
		change     func(snapshot *api.Snapshot)
		text, next string // text: empty if there is no problem
	}{
		"dead":                {probe: refused, of: "a", text: dead, next: "wait: if this persists, keepone restarts the service"},
		"of another node":     {probe: refused, of: "b"},
		"not running":         {probe: refused, of: "a", change: func(l *api.Snapshot) { l.State.Services["front"].Grant.Phase = core.PhaseStarting }},
		"during maintenance":  {probe: refused, of: "a", change: func(l *api.Snapshot) { l.State.Maintenance.On = true }, text: dead, next: "In maintenance mode keepone restarts nothing"},
		"under Pacemaker":     {probe: refused, of: "a", change: func(l *api.Snapshot) { l.State.Spec.Manager = core.ManagerPacemaker }, text: dead, next: "Pacemaker's monitor"},
		"it only warns":       {probe: with(func(p *core.FailedProbe) { p.WarnOnly = true }), of: "a", text: dead, next: "not restarted for this probe"},
		"its unit is started": {probe: with(func(p *core.FailedProbe) { p.WaitsForUnit = "opennebula.service" }), of: "a", text: dead, next: "stopping or starting opennebula.service"},
		"a refused login":     {probe: with(func(p *core.FailedProbe) { p.Cause = core.ProbeLogin }), of: "a", text: "can't log in: connection refused", next: "keepone service shell front"},
	} {
		t.Run(name, func(t *testing.T) {
			snapshot := statustest.Healthy()
			if row.change != nil {
				row.change(&snapshot)
			}
			snapshot.Facts.Failing = api.FailedProbes{row.of: {"front": {row.probe}}}
			b := builder{state: snapshot.State, facts: snapshot.Facts, clock: NewWallClock(snapshot.State.History)}
			var found Problems
			b.probeProblems(b.service(snapshot.State.Services["front"]), &found)
			list := found.All()
			switch {
			case row.text == "" && len(list) == 0:
			case row.text == "" || len(list) != 1 || !strings.Contains(list[0].Text, row.text) || !strings.Contains(list[0].Next, row.next):
				t.Errorf("%+v, want %q, %q", list, row.text, row.next)
			}
			if worst := len(list) > 0 && list[0].Rank == RankServiceDown; worst != (row.text == dead && !row.probe.WarnOnly) {
				t.Errorf("ranked with what is down: %t", worst)
			}
		})
	}
}

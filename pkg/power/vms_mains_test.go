package power

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// A guest that installs updates or writes its database must not lose its power while no battery is running out.
func TestGuestsAreForcedOffOnlyOnBattery(t *testing.T) {
	for name, c := range map[string]struct {
		shutdown            plan.Shutdown
		onBattery, isForced bool
	}{
		"a drill":              {shutdown: plan.Shutdown{By: "root", Drill: true}},
		"a drill on battery":   {shutdown: plan.Shutdown{By: "root", Drill: true}, onBattery: true},
		"power off":            {shutdown: plan.Shutdown{By: "root"}},
		"power off on battery": {shutdown: plan.Shutdown{By: "root"}, onBattery: true, isForced: true},
		"a low battery":        {onBattery: true, isForced: true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newVMRig(t)
			g.shutdown = c.shutdown
			g.found = opennebula.Stopping{Running: []int{7, 9}}
			p := g.poll(plan.StepStopVMs, defaultVMsTimeout)
			if c.onBattery {
				p.row.UPSes = map[string]plan.Source{"ups": {State: plan.Battery}}
			}
			g.want(g.stopVMs(t.Context(), p), "2 are left", "")
			p.elapsed += time.Second
			g.stopVMs(t.Context(), p)
			if g.rounds[1].Hard != c.isForced || g.shutdown.Stops() != c.isForced {
				t.Fatalf("the round is %+v, and the shutdown %+v", g.rounds[1], g.shutdown)
			}
			text := report(&g.shutdown, "", time.Now()).Reason
			if !c.isForced && (!strings.HasPrefix(text, "the shutdown is cancelled") || !strings.Contains(text, "VM 7, 9")) {
				t.Errorf("the report is %q", text)
			}
		})
	}
}

func TestPowerOffOnMainsLeavesNoVMOnANode(t *testing.T) {
	for name, c := range map[string]struct {
		found opennebula.Stopping
		err   error
		drill bool
		note  string // empty: the shutdown continues
	}{
		"all are off":             {},
		"the round fails":         {err: errors.New("no leader"), note: "no leader"},
		"libvirt hangs on a node": {found: opennebula.Stopping{SilentHosts: []string{"n1"}}, note: "libvirt on n1"},
		"a node is lost":          {found: opennebula.Stopping{SilentHosts: []string{"n2"}}},
		"a TPM":                   {found: opennebula.Stopping{WithTPM: []int{4}}, note: "VM 4"},
		"a TPM in a drill":        {found: opennebula.Stopping{WithTPM: []int{4}}, drill: true},
	} {
		t.Run(name, func(t *testing.T) {
			g := newVMRig(t)
			g.shutdown = plan.Shutdown{By: "root", Drill: c.drill}
			g.found, g.err = c.found, c.err
			p := g.poll(plan.StepStopVMs, defaultVMsTimeout+time.Second)
			p.view.Nodes = map[core.NodeName]core.NodeView{"n1": {Live: core.LiveOnline}, "n2": {Live: core.LiveDown}}
			result := g.stopVMs(t.Context(), p)
			continues := c.note == ""
			if result.IsDone() != continues || g.shutdown.Stops() != continues || !strings.Contains(strings.Join(g.shutdown.Notes, ""), c.note) {
				t.Errorf("the result is %+v, and the shutdown %+v", result, g.shutdown)
			}
		})
	}
}

package power

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

func TestOrderlyShutdownNamesTheLock(t *testing.T) {
	for _, c := range []struct {
		locked       []int
		action, want string
	}{
		{nil, opennebula.CutOff, "2 are left, such as VM 4"},
		{[]int{11}, opennebula.CutOff, "2 are left, such as VM 11: it is locked, so OpenNebula refuses to shut it down without `onevm unlock 11`"},
		{[]int{11}, opennebula.Start, "2 are left, such as VM 11: it is locked, so OpenNebula refuses to start it without `onevm unlock 11`"},
	} {
		if got := unswitchedText([]int{4, 11}, c.locked, c.action); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}

func (g *vmRig) wantSwitches(want string) {
	g.t.Helper()
	if got := strings.Join(g.switches, " "); got != want || len(g.rounds) > 0 {
		g.t.Errorf("calls %q and %d rounds, want %q", got, len(g.rounds), want)
	}
	g.switches = nil
}

// The upgrade is finalised in the middle. The VMs are still those that OpenNebula has powered off.
func TestShutdownOfLevel15KeepsItsWay(t *testing.T) {
	g := newVMRig(t)
	g.cluster.Has.Level = core.LevelStoppedVMs - 1
	g.want(g.stop(0), "", "")
	g.wantSwitches("list[]")
	for _, vm := range []int{7, 4} {
		g.open = map[string][]int{opennebula.ListRunning: {vm}, opennebula.ShutDown: {4}}
		if result := g.stop(0); result != step.Record() {
			t.Errorf("a new VM: %+v", result)
		}
		g.wantSwitches("list[]")
	}
	g.cluster.Has.Level = core.Level
	g.want(g.stop(time.Second), "1 is left, VM 4", "")
	g.wantSwitches("list[] poweroff[4 7] list-locked[4]")
	g.want(g.stop(time.Hour), "", "")
	g.wantSwitches("list[] poweroff-hard[4 7]")
	g.want(g.start(0), "", "")
	g.wantSwitches("resume[4 7]")
	g.err = errors.New("oned is busy")
	g.want(g.stop(0), "oned is busy", "")
	g.wantSwitches("list[]")
}

func TestOnlyTheStartOfLevel15WaitsForALostFrontEnd(t *testing.T) {
	for name, lose := range map[string]func(*core.Service, *poll){
		"no grant":  func(s *core.Service, _ *poll) { s.Grant = nil },
		"it starts": func(s *core.Service, _ *poll) { s.Grant.Phase = core.PhaseStarting },
		"its node is lost": func(_ *core.Service, p *poll) {
			p.view.Nodes = map[core.NodeName]core.NodeView{"n2": {Live: core.LiveDown}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := newVMRig(t)
			g.shutdown.Guests, g.err = map[core.ServiceName][]int{"one": {4}}, errors.New("one does not run")
			p := g.poll(plan.StepStopVMs, 0)
			g.changeFrontEnd(func(s *core.Service) { lose(s, &p) })
			g.want(g.stopVMs(t.Context(), p), "", "")
			p.shutdown.Step = plan.StepStartVMs
			g.want(g.startVMs(t.Context(), p), "one does not run", "")
		})
	}
}

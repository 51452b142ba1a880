package restart

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// n1 was lost with VM 0. If the loss is closed too early, or needs no further pass, nobody starts that VM.
func TestWhenALossIsClosedAndWhenItNeedsAnotherPass(t *testing.T) {
	type change func(*Restarter, *decide.Inventory, *loss)
	inState := func(state hoststate.State) change {
		return func(_ *Restarter, _ *decide.Inventory, l *loss) { l.machine.State, l.host.Machine.State = state, state }
	}
	var (
		up        = inState(hoststate.Up)
		returned  = func(_ *Restarter, _ *decide.Inventory, l *loss) { l.Return = opennebula.ReturnDone }
		closed    = func(_ *Restarter, _ *decide.Inventory, l *loss) { l.close() }
		left      = func(_ *Restarter, _ *decide.Inventory, l *loss) { l.Pending, l.Left = nil, []int{0} }
		empty     = func(_ *Restarter, _ *decide.Inventory, l *loss) { l.Pending = nil }
		unproven  = func(_ *Restarter, _ *decide.Inventory, l *loss) { l.Down, l.machine.State = 0, hoststate.Unknown }
		notAHost  = func(_ *Restarter, _ *decide.Inventory, l *loss) { l.host = nil }
		removed   = func(_ *Restarter, _ *decide.Inventory, l *loss) { l.isRemoved = true }
		ambiguous = func(_ *Restarter, s *decide.Inventory, _ *loss) { s.Hosts[n1].SharesNameOf = "n1" }
		hasLogins = func(r *Restarter, s *decide.Inventory, _ *loss) {
			r.connections.logins[n1] = loginRecord{until: s.Now.Add(time.Minute)}
		}
		waits      = decide.Plan{0: decide.WaitFor(opennebula.ForHost, "why")}
		runs       = decide.Plan{0: {Outcome: decide.RunsAgain}}
		starts     = decide.Plan{0: {}}
		isShutDown = decide.Plan{0: {Outcome: decide.LeftOff, Command: vmstate.Succeed}}
	)
	for name, c := range map[string]struct {
		changes []change
		plan    decide.Plan

		next          pace
		open, remains bool
		obstacle      bool
	}{
		"the VM is being started":         {plan: starts, next: paceBusy, open: true},
		"the VM waits":                    {plan: waits, next: paceWatch, open: true},
		"the VM runs again":               {plan: runs, open: true},
		"the VM was deleted":              {open: true},
		"connections are still closed":    {changes: []change{hasLogins}, plan: runs, next: paceWatch, open: true},
		"the host may be booting":         {changes: []change{inState(hoststate.Unknown), returned}, plan: runs, next: paceWatch, open: true},
		"a shutdown is being finished":    {changes: []change{left}, plan: isShutDown, next: paceBusy, open: true},
		"the VM stays off":                {changes: []change{left}, plan: decide.Plan{0: {Outcome: decide.LeftOff}}, open: true},
		"the VM that stays off is gone":   {changes: []change{left}, open: true},
		"the host is back":                {changes: []change{up, returned}, plan: runs},
		"it is back, and the VM starts":   {changes: []change{up, returned}, plan: starts, next: paceBusy, open: true},
		"it is back, and the VM waits":    {changes: []change{up, returned}, plan: waits, next: paceWatch, remains: true},
		"a remaining VM starts":           {changes: []change{closed}, plan: starts, next: paceBusy, remains: true},
		"a remaining VM waits":            {changes: []change{closed}, plan: waits, next: paceWatch, remains: true},
		"a remaining VM runs":             {changes: []change{closed}, plan: runs},
		"the host was deleted":            {changes: []change{notAHost}, plan: waits, next: paceWatch, remains: true},
		"it was deleted, and had no VM":   {changes: []change{notAHost, empty}},
		"a silent machine is not a host":  {changes: []change{unproven, notAHost}, next: paceWatch, open: true},
		"a silent machine was removed":    {changes: []change{unproven, notAHost, removed}},
		"a silent machine fits two hosts": {changes: []change{unproven, ambiguous, notAHost}, next: paceWatch, open: true, obstacle: true},
	} {
		s, state := newSurvey(), newState()
		r := New(Parts{Service: "one", Cluster: &outside{}})
		l := lossOfN1(s)
		l.Pending = []int{add(s, "UNKNOWN", n1)}
		for _, change := range c.changes {
			change(r, s, l)
		}
		next := r.rows.update(t.Context(), &state, s, l, c.plan)
		if next != c.next || l.Open != c.open || (len(l.remaining.VMs) > 0) != c.remains || (l.Obstacle != "") != c.obstacle {
			t.Errorf("%s: pace %d, %+v", name, next, l.row())
		}
	}
}

func TestLossCountsEachOfItsVMsOnce(t *testing.T) {
	s, state := newSurvey(), newState()
	for _, name := range []string{"runs", "lost again", "waits", "of another loss", "starts", "may run"} {
		vm := add(s, "UNKNOWN", n1)
		s.VMs[vm].Name = name
	}
	l := lossOfN1(s)
	l.Running = map[string][]int{"n2": {0, 1}}
	l.Pending = []int{1, 2, 4, 5}
	l.Migrating = []int{4, 5}
	why := decide.WaitFor(opennebula.ForHost, "why")
	r := New(Parts{Service: "one", Cluster: &outside{}})
	r.rows.update(t.Context(), &state, s, l, decide.Plan{1: {}, 2: why, 3: why, 4: {Command: vmstate.Migrate}, 5: {}})
	if !maps.EqualFunc(l.Running, map[string][]int{"n2": {0}}, slices.Equal) || !slices.Equal(l.Migrating, []int{5}) {
		t.Errorf("running %v, migrating %v", l.Running, l.Migrating)
	}
	if len(l.Waits) != 1 || l.Waits[0].Text() != "VM waits: why" || !slices.Equal(l.Names, []string{"lost again", "starts", "may run"}) {
		t.Errorf("waits %+v, names %q", l.Waits, l.Names)
	}
}

// The status and the phases of the event count from this time.
func TestFirstResponseOfOpenNebulaAfterTheProofIsRecorded(t *testing.T) {
	inWorld(t, func(w *world) {
		w.addVM("RUNNING", n1)
		w.hosts[n1].live = core.LiveDown
		r := w.idleRestarter()
		w.onePass(r)
		if row := w.row(); !row.Open || row.Times.Answered != 0 {
			t.Errorf("before the proof: %+v", row)
		}
		w.change(0, func() { w.cutPower(n1) })
		first := w.Now()
		w.onePass(r)
		w.onePass(r)
		if got := w.row().Times.Answered; got != first {
			t.Errorf("%d, want %d", got, first)
		}
	})
}

package restart

import (
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

// stateWithLoss returns a state with a row for n1, in which the setup was at the time 10.
func stateWithLoss(row opennebula.Loss) *core.State {
	state := newState()
	state.Tables[opennebula.Setups.Name] = map[string]core.Row{"one": {Value: `{"Since":10}`}}
	put, _ := opennebula.Losses.Put(&state, opennebula.LossKey("one", "n1"), row)
	state.Tables[put.Table] = map[string]core.Row{put.Key: {Value: put.Value}}
	return &state
}

func TestWhenAMachineCountsAsLost(t *testing.T) {
	const node, standalone = true, false
	machine := func(isNode bool, state hoststate.State, down core.Time) hoststate.Machine {
		return hoststate.Machine{Name: "n1", IsNode: isNode, State: state, Down: down}
	}
	seenOff := func(m hoststate.Machine) hoststate.Machine {
		m.BMC.Off = true
		return m
	}
	silentSince := func(heard core.Time) opennebula.Loss {
		return opennebula.Loss{Open: true, Times: opennebula.LossTimes{Heard: heard}}
	}
	beingRead := machine(node, hoststate.Unknown, 20)
	beingRead.OffAt = 20
	for name, c := range map[string]struct {
		row     opennebula.Loss
		machine hoststate.Machine
		lost    bool
		down    core.Time
		next    pace
	}{
		"it is up":                        {machine: machine(node, hoststate.Up, 0)},
		"it is proven off":                {machine: machine(node, hoststate.Off, 20), lost: true, down: 20},
		"it has booted":                   {machine: machine(node, hoststate.Up, 20), lost: true, down: 20},
		"it was proven before the setup":  {machine: machine(node, hoststate.Off, 5)},
		"that boot was handled":           {row: opennebula.Loss{Down: 20}, machine: machine(node, hoststate.Up, 20)},
		"it has just fallen silent":       {machine: machine(node, hoststate.Silent, 0), next: paceWatch},
		"it is silent since a boot":       {machine: machine(node, hoststate.Silent, 20), next: paceWatch},
		"a node is seen off":              {machine: seenOff(machine(node, hoststate.Silent, 0)), next: paceWatch},
		"a standalone host is seen off":   {machine: seenOff(machine(standalone, hoststate.Silent, 0)), lost: true},
		"it is seen off, and may boot":    {machine: seenOff(machine(standalone, hoststate.Unknown, 0)), next: paceWatch},
		"a standalone host is silent":     {machine: machine(standalone, hoststate.Silent, 0), next: paceWatch},
		"a node is proven, but heard":     {machine: machine(node, hoststate.Unknown, 20), next: paceBusy},
		"a host is proven, but heard":     {machine: machine(standalone, hoststate.Unknown, 20), next: paceWatch},
		"its BMC is read again":           {machine: beingRead, next: paceWatch},
		"the leader is new":               {machine: machine(node, hoststate.Unknown, 0), next: paceWatch},
		"a boot after the last heartbeat": {row: silentSince(15), machine: machine(node, hoststate.Up, 20), lost: true, down: 20},
		"a boot before that heartbeat":    {row: silentSince(25), machine: machine(node, hoststate.Up, 20), lost: true},
		"a silence that is over":          {row: opennebula.Loss{Times: opennebula.LossTimes{Heard: 25}}, machine: machine(node, hoststate.Up, 20), lost: true, down: 20},
	} {
		r := New(Parts{Service: "one"})
		losses, next := r.rows.losses(stateWithLoss(c.row), []hoststate.Machine{c.machine})
		if (len(losses) == 1) != c.lost || next != c.next {
			t.Errorf("%s: %d losses, pace %d", name, len(losses), next)
		} else if c.lost && (losses[0].Down != c.down || !losses[0].Open || losses[0].isOutdated || losses[0].isRemoved) {
			t.Errorf("%s: %+v", name, losses[0])
		}
	}
}

func TestRowOfAnotherFrontEndIsNotAdopted(t *testing.T) {
	r := New(Parts{Service: "two"})
	if removed := r.rows.removedMachines(stateWithLoss(opennebula.Loss{Open: true}), nil); len(removed) > 0 {
		t.Errorf("%+v", removed)
	}
}

func TestRemovedMachineNeedsNoFurtherPass(t *testing.T) {
	r := New(Parts{Service: "one"})
	if losses, next := r.rows.losses(stateWithLoss(opennebula.Loss{Down: 20}), nil); len(losses) > 0 || next != paceNone {
		t.Errorf("%d losses, pace %d", len(losses), next)
	}
}

func TestOnlyAnOpenLossFromBeforeTheSetupIsOutdated(t *testing.T) {
	for name, c := range map[string]struct {
		row  opennebula.Loss
		want bool
	}{
		"open":   {opennebula.Loss{Down: 5, Open: true, Pending: []int{7}}, true},
		"closed": {opennebula.Loss{Down: 5, Remaining: opennebula.Remaining{Down: 5, VMs: []int{7}}}, false},
	} {
		r := New(Parts{Service: "one"})
		losses, _ := r.rows.losses(stateWithLoss(c.row), []hoststate.Machine{{Name: "n1", State: hoststate.Up, Down: 5}})
		if len(losses) != 1 || losses[0].isOutdated != c.want || len(losses[0].trackedVMs()) > 0 {
			t.Errorf("%s: %+v", name, losses)
		}
	}
}

// VM 7 is still down, and VM 8 was being shut down at the first loss.
func TestSecondProofOrBootContinuesAnUnfinishedLoss(t *testing.T) {
	const since, first, second = 10, 20, 30
	open := func(booted bool, pending ...int) opennebula.Loss {
		return opennebula.Loss{Open: true, Down: first, Booted: booted, Pending: pending, Left: []int{8}, Times: opennebula.LossTimes{Heard: 1, Proven: first}}
	}
	closed, outdated := open(false), open(false)
	closed.Open = false
	outdated.Down = since
	for name, c := range map[string]struct {
		row                 opennebula.Loss
		state               hoststate.State
		continues, keepsOff bool
	}{
		"the boot after a proof":        {open(false), hoststate.Up, true, true},
		"a second boot":                 {open(true), hoststate.Up, true, false},
		"a proof while a VM is down":    {open(false, 7), hoststate.Off, true, false},
		"a proof while no VM is down":   {open(true), hoststate.Off, false, false},
		"a boot after the loss is over": {closed, hoststate.Up, false, false},
		"a boot after a rollback":       {outdated, hoststate.Up, false, false},
	} {
		l := loss{Loss: c.row, machine: hoststate.Machine{State: c.state, Down: second, Heard: 29}}
		l.begin(&core.State{}, since)
		wantHeard := core.Time(29)
		if c.continues {
			wantHeard = 1
		}
		if l.Times.Heard != wantHeard || slices.Contains(l.Left, 8) != c.keepsOff || l.Down != second || !slices.Equal(l.Pending, c.row.Pending) {
			t.Errorf("%s: %+v", name, l.Loss)
		}
	}
}

func TestNewLossRepeatsTheReturnOfItsHost(t *testing.T) {
	for step, want := range map[opennebula.ReturnStep]opennebula.ReturnStep{
		opennebula.ReturnEnabled: "", opennebula.ReturnDone: "", opennebula.ReturnAgentDue: opennebula.ReturnAgentDue,
	} {
		l := loss{Loss: opennebula.Loss{Open: true, Down: 20, Return: step}, machine: hoststate.Machine{State: hoststate.Up, Down: 30}}
		l.begin(&core.State{}, 10)
		if l.Return != want {
			t.Errorf("%s: %q, want %q", step, l.Return, want)
		}
	}
}

func TestProofKeepsTheTimesAndTheEventOfTheSilenceBeforeIt(t *testing.T) {
	state := &core.State{Fences: []core.Fence{
		{Node: "n1", State: core.FenceConfirmed, Ordered: 27, Closed: 30},
		{Node: "n2", State: core.FenceConfirmed, Ordered: 26, Closed: 30},
		{Node: "n1", State: core.FenceFailed, Ordered: 25, Closed: 30},
		{Node: "n1", State: core.FenceConfirmed, Ordered: 14, Closed: 15},
	}}
	told := opennebula.LastReport{At: 24, Down: 1}
	for name, c := range map[string]struct {
		isSilent bool
		heard    core.Time
		told     opennebula.LastReport
	}{
		"the silence lasts":   {true, 21, told},
		"the silence is over": {false, 29, opennebula.LastReport{}},
	} {
		l := loss{machine: hoststate.Machine{Name: "n1", State: hoststate.Off, Down: 30, Heard: 29}}
		l.Loss = opennebula.Loss{Open: c.isSilent, Times: opennebula.LossTimes{Heard: 21}, Told: told}
		l.begin(state, 10)
		if want := (opennebula.LossTimes{Heard: c.heard, Noticed: 27, Proven: 30}); l.Times != want || l.Told != c.told {
			t.Errorf("%s: %+v", name, l.Loss)
		}
	}
}

// Each event may page somebody, so a loss gets one only when its outcome is known or overdue.
func TestWhenALossGetsAnEvent(t *testing.T) {
	const now = core.Time(time.Hour)
	recently, longAgo := now.Add(-time.Second), now.Add(-10*time.Minute)
	waits := func(l *loss) {
		l.Pending = []int{7}
		l.Waits = opennebula.AddWait(nil, opennebula.ForHost, "local disks", 7, "db")
	}
	starts := func(l *loss) { l.Pending = []int{7} }
	runs := func(l *loss) { l.Running = map[string][]int{"n2": {8}} }
	blocked := func(l *loss) { l.Obstacle = "no libvirt" }
	unproven := func(l *loss) { l.Down = 0 }
	overdue := func(l *loss) { l.Times.Answered = longAgo }
	closed := func(l *loss) { l.Open = false }
	up := func(l *loss) { l.machine.State = hoststate.Up }
	old := func(l *loss) { l.Down = longAgo }
	told := func(told opennebula.LastReport) func(*loss) { return func(l *loss) { l.Told = told } }
	type changes = []func(*loss)
	for name, c := range map[string]struct {
		changes changes
		want    bool
	}{
		"it had no VMs":                      {nil, false},
		"its VM runs again":                  {changes{runs}, true},
		"that was reported":                  {changes{runs, told(opennebula.LastReport{At: longAgo, Running: 1})}, false},
		"it runs right after an event":       {changes{runs, up, told(opennebula.LastReport{At: recently, Down: 1})}, true},
		"a VM is being started":              {changes{starts}, false},
		"that takes too long":                {changes{starts, overdue}, true},
		"a VM waits":                         {changes{waits}, true},
		"it waits, after a recent event":     {changes{waits, told(opennebula.LastReport{At: recently, Down: 2})}, false},
		"it waits, after an old event":       {changes{waits, told(opennebula.LastReport{At: longAgo, Down: 2})}, true},
		"it waits, its host has just booted": {changes{waits, up}, false},
		"it waits long after the boot":       {changes{waits, up, old}, true},
		"it waits, its host is in use":       {changes{waits, up, closed}, true},
		"the VM that waited was deleted":     {changes{told(opennebula.LastReport{At: longAgo, Down: 1})}, true},
		"an obstacle is gone":                {changes{told(opennebula.LastReport{At: longAgo, Obstacle: true})}, true},
		"only its count of VMs has fallen":   {changes{told(opennebula.LastReport{At: longAgo, Running: 1})}, false},
		"an obstacle without VMs":            {changes{blocked}, true},
		"an obstacle to a start":             {changes{blocked, starts}, true},
		"a fence is under way":               {changes{unproven, starts, overdue}, false},
		"no fence is possible":               {changes{unproven, starts, blocked}, true},
	} {
		l := loss{Loss: opennebula.Loss{Open: true, Down: recently, Times: opennebula.LossTimes{Answered: recently}}, machine: hoststate.Machine{State: hoststate.Off}}
		for _, change := range c.changes {
			change(&l)
		}
		if _, got := l.nextReport(now); got != c.want {
			t.Errorf("%s: %t, want %t", name, got, c.want)
		}
	}
}

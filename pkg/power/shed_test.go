package power

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/plantest"
)

// onBattery returns a leader whose cluster has been on battery for shed_after. c may sleep.
func onBattery(t *testing.T) *leader {
	l := newLeader(t)
	l.Has.Spec.Power.Shed = []core.NodeName{"c"}
	l.supply(plan.Battery, time.Minute, "a", "b", "c")
	return l
}

// sleepers returns the nodes that sleep, with their steps.
func (l *leader) sleepers() string {
	var all []string
	for _, a := range l.row.Asleep {
		all = append(all, string(a.Node)+" "+describe(a.Step, a.Waits))
	}
	return strings.Join(all, ", ")
}

// sleeps puts c at a step of its sleep. From the step off on it is drained, and has got the request to shut down.
func (l *leader) sleeps(name plan.Step) {
	a := plan.Evacuation{Node: "c", Step: name, Since: l.At, NoOut: []string{"c"}, Drain: true}
	if slices.Contains([]plan.Step{plan.StepOff, plan.StepAsleep, plan.StepWake}, name) {
		a.Boot = "c1"
		l.SetStandby("c", true)
		l.lose("c", time.Hour)
	}
	l.row.Asleep = append(l.row.Asleep, a)
}

// returns lets c boot.
func (l *leader) returns() {
	delete(l.lost, "c")
	l.Boot("c")
}

func (l *leader) getsMains(charge int) {
	delete(l.row.UPSes, "c@nut")
	l.reports["c"] = mains(charge)
}

func (l *leader) rolls(node core.NodeName) {
	command, err := plan.RollTable.Put(&l.Has, plan.Key, plan.Roll{ID: "1", Evacuation: plan.Evacuation{Node: node, Step: plan.StepDrain}})
	if err == nil {
		_, err = l.Propose(l.t.Context(), command)
	}
	if err != nil {
		l.t.Fatal(err)
	}
}

// onlyCanHold leaves one node that is ready to take the front-end.
func (l *leader) onlyCanHold(node core.NodeName) {
	l.ChangeFacts = func(f *api.Facts) {
		for name, view := range f.View.Nodes {
			if name != node {
				view.Report.Ready = nil
			}
		}
	}
}

// distrusts has b report a problem with the fence device of a node.
func (l *leader) distrusts(node core.NodeName) {
	l.ChangeFacts = func(f *api.Facts) {
		f.View.Nodes["b"].Report.BMCs = map[core.NodeName]string{node: "it reports off while the node's heartbeats arrive"}
	}
}

func TestWhichNodeGoesToSleep(t *testing.T) {
	const goes = "c noout"
	for name, c := range map[string]struct {
		prepare func(*leader)
		want    string
	}{
		"its BMC fails, and it has Wake-on-LAN": {func(l *leader) {
			l.distrusts("c")
			l.Has.Spec.Node("c").WakeOnLAN = "02:00:00:00:00:03"
		}, goes},
		"a node of shed":               {func(*leader) {}, goes},
		"its BMC fails":                {func(l *leader) { l.distrusts("c") }, ""},
		"another BMC fails":            {func(l *leader) { l.distrusts("a") }, goes},
		"before shed_after":            {func(l *leader) { l.supply(plan.Battery, time.Minute-1, "c") }, ""},
		"it has mains power":           {func(l *leader) { l.getsMains(100) }, ""},
		"it has been woken before":     {func(l *leader) { l.row.Awake = []core.NodeName{"c"} }, ""},
		"it runs a service":            {func(l *leader) { l.Grant("c", core.PhaseRunning) }, ""},
		"it is suspect":                {func(l *leader) { l.SetState("c", core.NodeSuspect) }, ""},
		"a roll is at that node":       {func(l *leader) { l.rolls("c") }, ""},
		"a roll is at another node":    {func(l *leader) { l.rolls("a") }, goes},
		"maintenance mode is on":       {func(l *leader) { l.maintain("root", time.Hour) }, ""},
		"another node is lost":         {func(l *leader) { l.lose("a", time.Minute) }, ""},
		"Ceph needs it":                {func(l *leader) { l.CephCost = func([]string) string { return "too few copies" } }, ""},
		"its OSDs are not known":       {func(l *leader) { l.Fails["health"] = true }, ""},
		"only it could take over":      {func(l *leader) { l.onlyCanHold("c") }, goes},
		"only it could start one":      {func(l *leader) { l.onlyCanHold("c"); l.Grant("", "") }, ""},
		"another node could start one": {func(l *leader) { l.Grant("", "") }, goes},
		"one is stopped":               {func(l *leader) { l.onlyCanHold("c"); l.StopFrontEnd() }, goes},
		"one has never run": {func(l *leader) {
			l.onlyCanHold("c")
			l.ChangeFrontEnd(func(s *core.Service) { *s = core.Service{} })
		}, goes},
		"a second one would cost the quorum": {func(l *leader) {
			l.Has.Spec.Power.Shed = []core.NodeName{"c", "a"}
			l.sleeps(plan.StepAsleep)
		}, "c asleep"},
		"a holder whose battery is low": {func(l *leader) { l.supply(plan.Low, time.Second, "b") }, "b noout"},
	} {
		t.Run(name, func(t *testing.T) {
			l := onBattery(t)
			c.prepare(l)
			l.round()
			l.want("the sleepers", l.sleepers(), c.want)
		})
	}
}

func TestWhenOneLowBatteryStopsTheCluster(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(*leader)
		stops   bool
	}{
		"its node can sleep":        {func(*leader) {}, false},
		"maintenance mode is on":    {func(l *leader) { l.maintain("root", time.Hour) }, true},
		"it leaves already":         {func(l *leader) { l.sleeps(plan.StepMoveVMs); l.maintain("root", time.Hour) }, false},
		"its step has lasted":       {func(l *leader) { l.sleeps(plan.StepMoveVMs); l.Pass(lowBatteryLeaveTimeout) }, false},
		"its step lasts too long":   {func(l *leader) { l.sleeps(plan.StepMoveVMs); l.Pass(lowBatteryLeaveTimeout + 1) }, true},
		"it has given up its sleep": {func(l *leader) { l.sleeps(plan.StepWake); l.returns() }, true},
		"another node sleeps": {func(l *leader) {
			l.row.Asleep = []plan.Evacuation{{Node: "a", Step: plan.StepMoveVMs, Since: l.At}}
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := onBattery(t)
			l.supply(plan.Low, time.Second, "c")
			c.prepare(l)
			l.round()
			if stops := l.row.Order != nil; stops != c.stops {
				t.Errorf("the cluster stops: %t", stops)
			}
		})
	}
}

func TestStepsOfASleep(t *testing.T) {
	nothing := func(*leader) {}
	stillOn := func(l *leader) {
		delete(l.lost, "c")
		l.SetState("c", core.NodeOnline)
	}
	starts := func(l *leader) { l.row.Order = &plan.Shutdown{Step: plan.StepStartVMs, Since: l.At} }
	upgrades := func(l *leader) {
		l.Has.Operations = []core.Operation{{Kind: core.OperationUpgrade, Service: "one", Node: "c", Token: "token", By: "ann", BootID: "c1", Renewed: l.At}}
	}
	for name, c := range map[string]struct {
		step      plan.Step
		prepare   func(*leader)
		want, log string
	}{
		"noout":                {plan.StepFlag, nothing, "c guests", "noout c"},
		"a VM is slow":         {plan.StepMoveVMs, func(l *leader) { l.VMs = []*plantest.VM{{Node: "c", Slow: true}} }, "c guests: 1 is left, vm0", ""},
		"the VMs have left":    {plan.StepMoveVMs, func(l *leader) { l.CephCost = func([]string) string { return "too few copies" } }, "c drain", ""},
		"drain":                {plan.StepDrain, nothing, "c off", "drain c"},
		"Ceph needs it now":    {plan.StepDrain, func(l *leader) { l.CephCost = func([]string) string { return "too few copies" } }, "c drain: too few copies", "drain c"},
		"it runs an upgrade":   {plan.StepDrain, upgrades, "c drain: one is being upgraded, requested by ann", "drain c"},
		"the mains return":     {plan.StepDrain, func(l *leader) { l.getsMains(10) }, "c wake", ""},
		"a step times out":     {plan.StepDrain, func(l *leader) { l.Pass(sleepStepTimeout + 1) }, "c wake", ""},
		"another node is lost": {plan.StepDrain, func(l *leader) { l.lose("a", time.Minute) }, "c wake", ""},
		"the cluster starts":   {plan.StepDrain, starts, "c wake", ""},

		"it is still on":     {plan.StepOff, stillOn, "c off", ""},
		"it has gone off":    {plan.StepOff, nothing, "c asleep", ""},
		"it has rebooted":    {plan.StepOff, (*leader).returns, "c asleep", ""},
		"it does not go off": {plan.StepOff, func(l *leader) { stillOn(l); l.Pass(sleepStepTimeout + 1) }, "c asleep", ""},

		"it sleeps":                      {plan.StepAsleep, nothing, "c asleep", ""},
		"an operator switches it on":     {plan.StepAsleep, (*leader).returns, "c wake", ""},
		"an operator removes it":         {plan.StepAsleep, func(l *leader) { delete(l.Has.Nodes, "c") }, "c wake", ""},
		"its battery charges":            {plan.StepAsleep, func(l *leader) { l.getsMains(49) }, "c asleep: c@nut has 49%…", ""},
		"its battery is charged":         {plan.StepAsleep, func(l *leader) { l.getsMains(50) }, "c wake", ""},
		"a start has waited for that":    {plan.StepAsleep, func(l *leader) { l.getsMains(49); starts(l) }, "c wake", ""},
		"a fenced node needs a standby":  {plan.StepAsleep, func(l *leader) { l.SetState("a", core.NodeFenced) }, "c wake", ""},
		"but not one with a low battery": {plan.StepAsleep, func(l *leader) { l.lose("a", time.Minute); l.supply(plan.Low, 0, "c") }, "c asleep", ""},

		"it is switched on":                {plan.StepWake, nothing, "c wake: it is booting", "cycle c"},
		"it was lost before its shutdown":  {plan.StepWake, func(l *leader) { l.row.Asleep[0].Boot = "" }, "c wake: it is booting", "on c"},
		"its BMC fails":                    {plan.StepWake, func(l *leader) { l.row.Asleep[0].Boot = ""; l.Fails["on"] = true }, "c wake: its BMC does not respond", "on c"},
		"its OSD is down":                  {plan.StepWake, func(l *leader) { l.returns(); l.Health.OSDsDown = []string{"c"} }, "c wake: its OSDs are starting", ""},
		"Ceph does not say so":             {plan.StepWake, func(l *leader) { l.returns(); l.Fails["health"] = true }, "", "undrain c, unset c"},
		"its undrain fails":                {plan.StepWake, func(l *leader) { l.returns(); l.Fails["undrain"] = true }, "c wake: undrain fails", ""},
		"OpenNebula does not use it again": {plan.StepWake, func(l *leader) { l.returns(); l.Fails[opennebula.MethodReturnHost] = true }, "c wake: opennebula-return-host fails", "undrain c, unset c"},

		"a step of a later version": {"firmware", nothing, "c firmware: this leader runs an older version…", ""},
	} {
		t.Run(name, func(t *testing.T) {
			l := onBattery(t)
			l.sleeps(c.step)
			c.prepare(l)
			l.round()
			l.want("the sleepers", l.sleepers(), c.want)
			l.want("the requests", l.Logged(), c.log)
		})
	}
}

// A node switches itself off only in the boot that the step off names.
func TestSleepNamesTheBootOnlyAfterTheDrain(t *testing.T) {
	l := onBattery(t)
	l.sleeps(plan.StepFlag)
	for _, want := range []string{"", "", "c1"} {
		l.round()
		l.want("the boot at "+l.sleepers(), string(l.row.Asleep[0].Boot), want)
	}
}

func TestEndOfASleep(t *testing.T) {
	for want, prepare := range map[string]func(*leader){
		"c is in use again": (*leader).returns,
		"c" + core.IsDownAfterSleep: func(l *leader) {
			l.Health.OSDsDown = []string{"c"}
			l.Fails[opennebula.MethodReturnHost] = true
			l.Pass(sleepStepTimeout + 1)
		},
	} {
		l := onBattery(t)
		l.sleeps(plan.StepWake)
		prepare(l)
		l.round()
		l.want("the event", l.event.Reason, want)
		l.want("the requests", l.Logged(), "undrain c, unset c")
	}
}

// The start may need the node for Ceph or for the front-end.
func TestSleeperIsWokenOnlyAfterTheWaitForTheBatteries(t *testing.T) {
	for name, want := range map[plan.Step]string{plan.StepHold: "c asleep", plan.StepCharge: "c asleep", plan.StepWake: "c wake"} {
		l := atStep(t, name)
		l.sleeps(plan.StepAsleep)
		l.round()
		l.want("at the step "+string(name), l.sleepers(), want)
	}
}

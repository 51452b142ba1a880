package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
	"github.com/keepone-ha/keepone/pkg/power"
	"github.com/keepone-ha/keepone/pkg/roll"
	"github.com/keepone-ha/keepone/pkg/storage"
	realceph "github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// plant has what rolls and orderly stops act on.
type plant struct {
	ups       upsModel
	noOut     map[string]bool // by OSD
	ran       map[string]bool // commands of rolls, by node and name
	chargedBy time.Duration   // shortly after the battery is full again
	planWatch
}

const (
	commandTakes  = 4 * time.Second
	shutdownTakes = 3 * time.Second // after the services have stopped
	rebootTakes   = 10 * time.Second
)

// planCommands need a cluster with `plans`.
var planCommands = []command{
	{name: "ask-roll", begin: operates(plan.MethodRoll, plan.StartRoll{Reboot: true, CommandLimit: time.Minute, WaitLimit: time.Minute})},
	{name: "ask-roll-command", begin: operates(plan.MethodRoll, plan.StartRoll{Command: []string{"update"}, CommandLimit: time.Minute, WaitLimit: time.Minute})},
	{name: "ask-power-off", begin: operates(plan.MethodPowerOff, plan.PowerOff{})},
	{name: "ask-power-drill", begin: operates(plan.MethodPowerOff, plan.PowerOff{Drill: true})},
	{name: "on-battery", begin: withoutMains(nut.Reading{OnBattery: true, Charge: 80})},
	{name: "battery-low", begin: withoutMains(nut.Reading{OnBattery: true, Low: true, Charge: 10})},
	{name: "ups-silent", begin: upsIsSilent},
	{name: "ups-stuck", begin: upsIsStuck},
	{name: "ups-shutdown-flag", begin: upsHasShutdownFlag},
	{name: "ask-roll-resume", begin: operates(plan.MethodResumeRoll, plan.ResumeRoll{})},
	{name: "ask-roll-stop", begin: operates(plan.MethodStopRoll, struct{}{})},
	{name: "ask-power-on", begin: askPowerOn},
}

// beginPlans is how many of planCommands begin a plan.
const beginPlans = 6

func operates(method string, in any) func(*World, *node, Act) func() {
	return func(w *World, _ *node, _ Act) func() { w.use(method, in, nothing); return nil }
}

// askPowerOn also uses a node that has had no leader since its boot.
func askPowerOn(w *World, _ *node, _ Act) func() {
	at := w.answering()
	for _, n := range w.nodes {
		if at == nil && n.answers() && n.daemon != nil {
			at = n
		}
	}
	w.useAt(at, plan.MethodPowerOn, struct{}{}, nothing)
	return nil
}

// drawPlan draws a plan that begins before the other faults, and often a second one in its middle.
func drawPlan(rng *rand.Rand, shape Shape) []Act {
	first := drawAct(rng, shape, planCommands[rng.IntN(beginPlans)])
	first.At, first.For = first.At/10, 4*first.For
	acts := withUnmovableVMs(shape, first)
	if rng.IntN(2) == 0 { // something does not come back
		lasting := drawAct(rng, shape, commandOf([]string{"ups-silent", "ups-stuck", "ups-shutdown-flag", "bmc-dead", "pause"}[rng.IntN(5)]))
		lasting.At, lasting.For = 4*lasting.At, 0
		acts = append(acts, lasting)
	}
	for range rng.IntN(3) {
		a := drawAct(rng, shape, planCommands[rng.IntN(len(planCommands))])
		if rng.IntN(2) == 0 {
			a = drawAct(rng, shape, drawn[rng.IntN(len(drawn))])
		}
		a.At *= 4
		acts = append(acts, a)
	}
	return acts
}

// powerSpec lets every node but the first one sleep. In a script a low battery counts at once, so that the script can aim
// at one step of the shutdown.
func powerSpec(nodes []core.NodeSpec, shape Shape) *core.PowerSpec {
	p := &core.PowerSpec{UPSes: []core.UPSSpec{{Name: "ups", Address: "nut", User: "keepone"}}, ShedAfter: 20 * time.Second, LowBelow: 25, StartAbove: 50, GuestsLimit: time.Minute}
	if shape.Seed == 0 {
		p.LowDelay = time.Nanosecond
	}
	p.ShedGuestsBelow = new(0)
	for _, n := range slices.Backward(nodes[1:]) {
		p.Shed = append(p.Shed, n.Name)
	}
	return p
}

// startPlans runs the real loops of rolls and orderly stops.
func (d *daemon) startPlans() {
	n := d.n
	shared := &step.Daemon{
		Server: d.requests, Boot: n.life, Leads: func() bool { return d.leads && d.barrier }, AskCeph: d.askCeph,
		View: func(s core.State) core.View { return d.observer.View(s, n.read(), n.w.raft.voterNames()) },
	}
	rolls := roll.NewController(shared, machine{n})
	outages := power.NewController(shared, power.Parts{
		Machine: machine{n}, UPSes: machine{n}, Hypervisor: n.hypervisor,
		PowerOn: d.devices.power.On, PowerOnAfterShutdown: d.devices.power.OnAfterShutdown,
		IsRejectedBy: func(context.Context, core.NodeName) bool { return false },
		Pacemaker:    func() plugin.ManagerReading { return d.monitor },
		RunsCommand:  func() bool { return false },
	})
	rolls.Handle()
	outages.Handle()
	n.spawn(d, func(p *process) { outages.Wake(p.ctx(p.within(0))) })
	for _, loop := range slices.Concat(rolls.Loops(), outages.Loops()) {
		n.spawn(d, func(p *process) {
			p.await(forever, func() bool { return d.ready })
			loop(p.ctx(p.within(0)))
		})
	}
}

// askCeph responds to the steps of a plan. If Ceph runs on the nodes, each one has an OSD with its number.
func (d *daemon) askCeph(ctx context.Context, r helper.Request) (helper.Response, error) {
	w := d.n.w
	if err := w.ceph.askMonitors(processOf(ctx), spanOf(ctx), r.NoOut != nil); err != nil {
		return helper.Response{}, err
	}
	if !w.net.reachesCeph(d.n) {
		return helper.Response{}, broken(fault.CodeCephAway, "Ceph does not answer")
	}
	answer, staying := helper.Response{Health: &realceph.Health{}, Cost: &storage.Cost{}}, 0
	for i, n := range w.nodes {
		switch id := strconv.Itoa(i); {
		case !w.shape.Converged:
			return answer, nil
		case r.NoOut != nil && slices.Contains(r.NoOut.OSDs, id):
			w.plant.noOut[id] = r.NoOut.Set
		case r.Costs != nil && n.alive() && i < w.ceph.monitors() && !slices.Contains(r.Costs.Names, string(n.name)):
			staying++
		case r.Health != nil:
			if !n.alive() {
				answer.Health.OSDsDown = append(answer.Health.OSDsDown, id)
			}
			if !w.plant.noOut[id] && slices.ContainsFunc(r.Health.Nodes, func(of core.NodeSpec) bool { return of.Name == n.name }) {
				answer.Health.Unflagged = append(answer.Health.Unflagged, id)
			}
		}
	}
	if staying <= w.ceph.monitors()/2 {
		answer.Cost.Reason = "Ceph's monitors would have no quorum"
	}
	return answer, nil
}

// machine implements daemon.Machine and daemon.UPSes.
type machine struct{ n *node }

func (m machine) Keep(text []byte) error {
	if m.n.wrong.diskFull {
		return errors.New("no space left on device")
	}
	m.n.disk.dark = text
	return nil
}

func (m machine) Kept() []byte { return m.n.disk.dark }

func (m machine) Run(_ context.Context, name string, _ []string, _ time.Duration) *plan.Result {
	n, w := m.n, m.n.w
	result, begun := n.commands[name]
	if begun {
		return result
	}
	key := string(n.name) + " " + name
	if w.plant.ran[key] && !w.raft.forgot {
		w.checks.breaks("a roll runs its command on %s again, and no operator has asked for that", n.name)
	}
	w.note(eventCommand, "%s", n.name)
	w.plant.ran[key], n.commands[name] = true, nil
	w.on(n, commandTakes, func() {
		n.commands[name] = &plan.Result{RebootRequired: w.chance(0.3)}
		if w.chance(0.05) {
			n.commands[name].Failure = "the command has ended with 1"
		}
	})
	return nil
}

// ShutDown stops the services as keepone-shutdown.service does.
func (m machine) ShutDown(_ context.Context, reboot bool) error {
	n, w := m.n, m.n.w
	if n.leaving {
		return nil
	}
	if w.note(eventShutdown, "%s reboot=%t", n.name, reboot); w.shape.Converged && !w.plant.noOut[strconv.Itoa(n.id)] && w.shape.Seed == 0 {
		w.checks.breaks("%s shuts down, and its OSD has no flag noout", n.name)
	}
	w.checkShutdown(n)
	n.leaving, n.willReboot = true, reboot
	witnesses, began := w.memberBoots(), w.now
	n.shells.run(func(p *process) {
		n.stopServices(p)
		w.on(n, shutdownTakes, func() {
			n.cut()
			n.shutDown, n.shutDownAt = !reboot, w.now
			n.shutdownTook = w.now - began
			n.witnesses = witnesses
			if reboot {
				w.at(rebootTakes, n.boot)
			}
		})
	})
	return nil
}

// stopServices is the stop of the services during a shutdown.
func (n *node) stopServices(p *process) {
	n.stopPacemaker(p)
	for _, h := range n.here {
		if h.hasRecord {
			h.stop(p, h.record, stopOptions{reason: "this node shuts down", graceful: stopLimit})
		}
	}
}

// plan returns what a roll or an orderly stop still has to do; empty: nothing.
func (w *World) plan() string {
	s := w.raft.newest()
	switch r, p := plan.CurrentRoll(s), plan.CurrentPower(s); {
	case r.Active():
		return "a roll is at " + r.Progress()
	case p.Order != nil:
		return "an orderly stop has not ended: " + p.Order.Doing()
	case len(p.Asleep) > 0:
		return p.Asleep[0].Doing()
	case len(p.UPSes) > 0:
		return fmt.Sprint(slices.Collect(maps.Keys(p.UPSes)), " is on battery")
	case slices.ContainsFunc(w.nodes, func(n *node) bool { return n.leaving }):
		return "a node shuts down"
	}
	return ""
}

// maxResumes is how often in an episode an operator resumes a roll. The cause of a halt may last, as a VM's lock does.
const maxResumes = 2

// tendRoll is an operator who resumes or stops a roll that has halted.
func (w *World) tendRoll() {
	if plan.CurrentRoll(w.raft.newest()).Halted == "" || !w.isAdvised("keepone roll resume") {
		return
	}
	if w.plant.resumes < maxResumes && w.chance(0.5) {
		w.plant.resumes++
		w.use(plan.MethodResumeRoll, plan.ResumeRoll{}, nothing)
		return
	}
	w.use(plan.MethodStopRoll, struct{}{}, nothing)
}

package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// keepone has to switch on what it has switched off. The operator boots such a node only if no node has power and
// none would boot, if its devices were failing when keepone tried, if its shutdown has hung, and after `keepone recover`.

const (
	// darkBound is how long the front-end may stay down when the mains are back and the battery is charged. It races the
	// rest of the stop, two boots, and the wait for Ceph.
	darkBound = 4 * time.Minute
	// wakeStepTime is how long a start waits for a node that hangs in its shutdown.
	wakeStepTime = 70 * time.Second
	// silentUPSWait is how much longer a start waits for a UPS that does not respond.
	silentUPSWait = 5 * time.Minute
	// stuckUPSWait is that for a UPS whose reading does not change, and stayedOnWait for either if no node has booted.
	stuckUPSWait = 20 * time.Minute
	stayedOnWait = 30 * time.Minute
)

// planWatch is what the checks remember about rolls and orderly stops.
type planWatch struct {
	darkSince    time.Duration // since then the front-end could run on mains; 0: it runs, or it can't
	upsWait      time.Duration // the longest wait that the UPS has justified since darkSince
	shedSince    time.Duration // since then only a faulty UPS holds back the VMs that were shed; 0: it does not
	ledAt        time.Duration // when the cluster last had a leader
	poweredOn    bool          // an operator has run `keepone power on` after the repair
	bootedByHand bool          // an operator has booted the first node after a shutdown
	resumes      int           // of a halted roll
}

// order returns the orderly stop that is in progress, or nil.
func (w *World) order() *plan.Shutdown { return plan.CurrentPower(w.raft.newest()).Order }

// anyShutDown reports whether keepone has shut down a node for which is returns true.
func (w *World) anyShutDown(is func(*node) bool) bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool { return n.shutDown && is(n) })
}

// awaitsMains reports whether an episode has to go on, until the mains are back and the battery is charged.
func (w *World) awaitsMains() bool {
	return w.plant.chargedBy > w.now
}

// checkDarkness checks that a cluster which keepone has stopped comes back with the mains (I9).
func (w *World) checkDarkness() {
	if w.hasLeader() {
		w.plant.ledAt = w.now
	}
	if w.plant.darkSince == 0 {
		w.plant.upsWait = 0
	}
	w.plant.upsWait = max(w.plant.upsWait, w.upsWait())
	bound := darkBound + w.plant.upsWait
	if !w.hasLasted(&w.plant.darkSince, w.isDarkOnMains(), bound) {
		return
	}
	w.plant.darkSince = 0
	w.checks.stalls("the mains have been back for %s, and the front-end is down: %s", bound, w.unsettled())
}

// upsWait returns how long pkg/power/doc.go lets a start wait for the UPS as it is now.
func (w *World) upsWait() time.Duration {
	u, order := w.plant.ups, w.order()
	hasBooted := order != nil && slices.ContainsFunc(w.nodes, func(n *node) bool {
		return n.alive() && order.Off[n.name] != "" && order.Off[n.name] != n.life
	})
	switch {
	case !u.silent && u.stuckAt == nil:
		return 0
	case !hasBooted:
		return stayedOnWait
	case u.stuckAt != nil:
		return stuckUPSWait
	}
	return silentUPSWait
}

// shedVMsMayWait reports whether pkg/power/doc.go lets the VMs that were shed on battery wait for the UPS as it is now.
func (w *World) shedVMsMayWait() bool {
	u := w.plant.ups
	wait := silentUPSWait
	if u.stuckAt != nil {
		wait = stuckUPSWait
	}
	isWaiting := (u.silent || u.stuckAt != nil) && w.plan() == ""
	isOverdue := w.hasLasted(&w.plant.shedSince, isWaiting, wait)
	return isWaiting && !isOverdue
}

// hasUnfenceableHolder reports whether the front-end's holder is lost, and its policy needs a fence device that has failed.
// I9 does not override the policy.
func (w *World) hasUnfenceableHolder() bool {
	state := w.raft.newest()
	grant := state.Services[service(0)].Grant
	if grant == nil {
		return false
	}
	holder, policy := w.names[grant.Node], state.Spec.PolicyOf(service(0))
	needsDevice := policy.Require == core.RequireAll || !policy.Uses(core.ProofStorage)
	return needsDevice && !holder.alive() && !w.devicesWork(holder)
}

// isDarkOnMains reports whether the front-end is down only because keepone has stopped it or has shut nodes down.
func (w *World) isDarkOnMains() bool {
	needsSleepers := !w.hasLeader() && w.anyShutDown(func(*node) bool { return true })
	isDark := (w.order() != nil || needsSleepers) && w.plant.ups.hasCharge() && !w.serves(0)
	why := ""
	if isDark {
		why = w.startExcuse()
	}
	w.excused.during(time.Second, &w.plant, why)
	return isDark && why == ""
}

// startExcuse returns what keeps keepone from starting a cluster that has mains power, if anything.
func (w *World) startExcuse() excuse {
	order, state := w.order(), w.raft.newest()
	// During `keepone recover` an operator keeps keeponed stopped on some nodes, and decides which nodes run.
	isRecovering := (w.raft.recovering || w.raft.forgot) && slices.ContainsFunc(w.nodes, func(n *node) bool { return n.out })
	switch {
	case isRecovering:
		return excuseLostLog
	case w.ceph.images[0].needsOperator():
		return excuseSpoiltUpgrade
	case w.hasUnfenceableHolder():
		return excuseNoProof
	case !w.faults.onlyHarmless():
		return excuseOtherFault
	case !w.quorumOnMains():
		return excuseNoPowerOn
	case order == nil:
		return ""
	case order.Step == plan.StepServices && !state.Maintenance.ManagerSuspended && w.pacemakerExcuse(0) != "":
		return w.pacemakerExcuse(0)
	}
	byOperator := (order.By != "" && !order.Drill) || (state.Maintenance.On && !order.Maintenance)
	stoppedByOperator := state.Services[service(0)].Stopped && !slices.Contains(order.Services, service(0))
	if byOperator || stoppedByOperator {
		return excuseOperator
	}
	return excuseUnless(slices.ContainsFunc(w.nodes, w.couldHoldOnMains), excuseNoCandidate)
}

// couldHoldOnMains reports whether a node could run the front-end without an operator. A node that runs although it was
// proven off has to be rebooted first.
func (w *World) couldHoldOnMains(n *node) bool {
	state := w.raft.newest()
	member := state.Nodes[n.name]
	needsReboot := n.power && member.State == core.NodeFenced
	roll := plan.CurrentRoll(state)
	isAsleep := slices.ContainsFunc(plan.CurrentPower(state).Asleep, func(a plan.Evacuation) bool { return a.Node == n.name })
	isDrainedByOperator := member.Standby && !isAsleep && (!roll.Active() || roll.Node != n.name)
	return state.Spec.MayHold(n.name, service(0)) && !needsReboot && !isDrainedByOperator && w.couldRunOnMains(n)
}

// quorumOnMains reports whether a majority of the nodes runs or can be switched on, and something could begin that.
func (w *World) quorumOnMains() bool {
	usable := 0
	for _, n := range w.raft.voters {
		if w.couldRunOnMains(n) {
			usable++
		}
	}
	if w.shape.Converged {
		monitors := w.nodes[:w.ceph.monitors()]
		if len(slices.DeleteFunc(slices.Clone(monitors), w.couldRunOnMains)) > (len(monitors)-1)/2 {
			return false
		}
	}
	canBegin := func(n *node) bool { return n.alive() && hasMachine(w.raft.newest(), n.name) } // not a node that was removed
	return usable > len(w.raft.voters)/2 && (w.plant.ups.cutsSoon || slices.ContainsFunc(w.nodes, canBegin))
}

func (w *World) couldRunOnMains(n *node) bool {
	if n.shutDown {
		return n.bmc.well() && n.pdu.well() && !w.needsWitness(n)
	}
	return n.alive()
}

// needsWitness reports whether only a cut of its outlets would boot a node, and nobody may order that. A node that has not
// seen it go off can't tell it from a node that runs with a majority behind a failed switch.
func (w *World) needsWitness(n *node) bool {
	if w.shape.Devices != onlyOutlets || w.shape.WakeOnLAN || w.plant.ups.cutsSoon || w.hasLeader() {
		return false
	}
	for witness, boot := range n.witnesses {
		if witness.alive() && witness.life == boot && !w.hasRestartedWithoutLeader(witness) {
			return false
		}
	}
	return true
}

// hasRestartedWithoutLeader reports whether a node's keeponed started too late to catch up with the last leader. It does not
// know for how long it was away, so it is in the same position as after a long pause.
func (w *World) hasRestartedWithoutLeader(n *node) bool {
	const catchUpTime = 4 * time.Second // with a poll
	return n.daemon != nil && n.daemon.startedAt+catchUpTime > w.plant.ledAt
}

// dropWitnessAfterPause is called when a node resumes. After a long pause it can't know whether the nodes that it saw go off
// have been started since.
func (w *World) dropWitnessAfterPause(witness *node) {
	const longPause = 24 * time.Second // with a poll, that is more than a round of a node may take
	if w.now-witness.pausedAt < longPause {
		return
	}
	for _, n := range w.nodes {
		delete(n.witnesses, witness)
	}
}

// memberBoots returns the boots that can see a shutdown which begins now. A node that is still booting does not know of it.
func (w *World) memberBoots() map[*node]core.BootID {
	boots := map[*node]core.BootID{}
	for _, n := range w.nodes {
		if n.alive() && w.raft.newest().Nodes[n.name].BootID == n.life {
			boots[n] = n.life
		}
	}
	return boots
}

// stepOf returns the step of an orderly stop, or "" if there is none.
func stepOf(order *plan.Shutdown) plan.Step {
	if order == nil {
		return ""
	}
	return order.Step
}

// mustSeemOn reports whether a node has power, or has lost it so recently that no other node can know that.
func (w *World) mustSeemOn(n *node) bool {
	return n.power || w.now-n.cutAt < 2*w.raft.newest().Spec.Timing.Heartbeat
}

// checkShutdown checks a node that keepone is about to shut down or reboot.
func (w *World) checkShutdown(n *node) {
	order := w.order()
	remains := func(m *node) bool { return m != n && (!m.leaving || m.willReboot) && w.mustSeemOn(m) }
	isLast := !slices.ContainsFunc(w.nodes, remains)
	if order != nil && order.By == "" && isLast && !w.plant.ups.cutsSoon && w.faults.onlyHarmless() {
		w.checks.breaks("keepone shuts the last node %s down, and the UPS will not make a node boot", n.name)
	}
	if order == nil && !w.keepsQuorumWithout(n) {
		w.checks.breaks("keepone shuts %s down, and the nodes that it leaves on are no quorum", n.name)
	}
	if order == nil && w.runsUpgrade(n) {
		w.checks.breaks("keepone shuts %s down, and so interrupts an upgrade without its rollback", n.name)
	}
	if w.cloud == nil {
		return
	}
	if order != nil {
		w.cloud.checkVMsWereAsked(n)
		return
	}
	for _, g := range w.cloud.vms {
		if g.runsOn(n) {
			w.checks.breaks("keepone shuts %s down, and %s", n.name, w.cloud.standing(g))
			return
		}
	}
}

// keepsQuorumWithout counts only nodes that keepone has shut down itself: it may not have noticed other losses yet.
func (w *World) keepsQuorumWithout(n *node) bool {
	staying := 0
	for _, m := range w.raft.voters {
		if m != n && !m.leaving && !m.shutDown {
			staying++
		}
	}
	return staying > len(w.raft.voters)/2
}

// bootByHand is an operator who switches on a node that is off, unless that is keepone's task.
func (w *World) bootByHand(n *node) {
	if w.raft.forgot {
		n.boot()
		return
	}
	if !n.shutDown {
		w.bootUnlessFenced(n)
		return
	}
	order := w.order()
	hasMissedStart := n.deviceRepairedAt > n.shutDownAt || n.shutdownTook >= wakeStepTime
	if w.plan() == "" && hasMissedStart { // the report of the start names this node
		w.excused.use(excuseNoPowerOn)
		n.boot()
		return
	}
	if order == nil || order.Off[n.name] == "" || w.plant.ups.cutsSoon {
		return
	}
	// After `keepone power off` that is the operator's task. In an outage the last node has failed before it could tell the
	// UPS, which checkShutdown allows only after a harmful fault, or the node whose firmware boots was removed.
	isFirst := !slices.ContainsFunc(w.nodes, func(m *node) bool {
		hasBooted := order.Off[m.name] != "" && order.Off[m.name] != m.life
		return m.power && hasMachine(w.raft.newest(), m.name) && (order.By == "" || hasBooted)
	})
	switch {
	case isFirst:
		w.excused.use(excuseNoPowerOn)
		w.plant.bootedByHand = true
		n.boot()
	case w.needsWitness(n) && !w.quorumOnMains() && w.plant.ups.hasCharge():
		w.excused.use(excuseNoPowerOn)
		w.cycleByHand(n)
	}
}

// cycleByHand is an operator who starts a node that has only outlets, as pkg/power/doc.go describes: by `keepone power on`, or
// by its power button if each node that runs has missed the shutdown.
func (w *World) cycleByHand(off *node) {
	for _, n := range w.nodes {
		if !n.power || !hasMachine(w.raft.newest(), n.name) || !n.hasRecordedShutdownOf(off) {
			continue
		}
		if n.answers() && n.daemon != nil {
			w.useAt(n, plan.MethodPowerOn, struct{}{}, nothing)
		}
		return
	}
	off.boot()
}

// hasRecordedShutdownOf reports whether the node's boot record lists another node as shut down.
func (n *node) hasRecordedShutdownOf(other *node) bool {
	var record struct {
		Shutdown struct{ Off map[core.NodeName]core.BootID }
	}
	return json.Unmarshal(n.disk.dark, &record) == nil && record.Shutdown.Off[other.name] != ""
}

// powerOnByHand is an operator who follows the advice of the status after `keepone power off`: a node that has booted does
// not switch outlets off and on unasked. In an outage that is only needed if a fault has kept the UPS from cutting them.
func (w *World) powerOnByHand() {
	order := w.order()
	needsOutlets := w.shape.Devices != onlyBMC && !w.hasLeader() && order != nil
	if !needsOutlets || w.plant.poweredOn || (order.By == "" && !w.plant.bootedByHand) {
		return
	}
	for _, n := range w.nodes {
		hasBooted := order.Off[n.name] != "" && order.Off[n.name] != n.life
		if hasBooted && n.answers() && n.daemon != nil {
			w.plant.poweredOn = true
			w.useAt(n, plan.MethodPowerOn, struct{}{}, nothing)
			return
		}
	}
}

// planStep returns a text that changes whenever a roll, a sleep or an orderly stop has made progress, or
// has got the help of an operator.
func (w *World) planStep() string {
	if !w.shape.Plans {
		return ""
	}
	roll, power := plan.CurrentRoll(w.raft.newest()), plan.CurrentPower(w.raft.newest())
	step := fmt.Sprint(roll.Node, roll.Step)
	for _, a := range power.Asleep {
		step += string(a.Node) + string(a.Step)
	}
	if power.Order != nil {
		step += string(power.Order.Step)
	}
	return step
}

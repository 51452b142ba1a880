package sim

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Outcome is the result of a run.
type Outcome struct {
	Plan        Plan
	Broken      []string // guarantees that were broken
	Stalled     string   // what did not happen within its time limit; empty: everything did
	Failovers   int
	Predictions Predictions
	Excused     Excused
	Time        time.Duration // of the cluster
	Calm        time.Duration // of that: skipped, because nothing happened
	Kinds       map[string]bool
	Trace       uint64 // checksum: equal runs have equal ones
	Lines       []string
	Events      []Event // of the script
	Log         string  // the same as text, with the State at its end
}

// Bad reports whether a guarantee or a bound was broken.
func (o Outcome) Bad() bool { return len(o.Broken) > 0 || o.Stalled != "" }

const (
	settleBound  = 4 * time.Minute  // after everything is repaired
	managedBound = 12 * time.Minute // the same under Pacemaker
	// allStepsBound ends a plan whose steps go round in a circle. A roll of 15 nodes needs half of it.
	allStepsBound = 40 * time.Minute
	lookSettled   = 500 * time.Millisecond
	mixTime       = 20 * time.Second // how long faults last at most if nothing settles
)

// Play runs a plan.
func Play(p Plan, verbose bool) Outcome { return New(p.Shape, verbose).play(p) }

// FirstLook is when Watch looks first: the cluster is formed then.
const FirstLook = 5 * time.Second

// Watch runs a plan. From FirstLook on, each second of its script, it calls look with what the
// leader knows, if there is a leader.
func Watch(p Plan, look func(core.State, core.View, core.Time)) Outcome {
	w := New(p.Shape, false)
	w.watched = true
	var each func()
	each = func() {
		if w.journal.closed {
			return
		}
		if l := w.raft.leader; l != nil && l.daemon != nil && l.daemon.barrier {
			state := *l.daemon.state()
			look(state, l.daemon.observer.View(state, l.read(), w.raft.voterNames()), l.daemon.clusterNow())
		}
		w.at(time.Second, each)
	}
	w.at(FirstLook, each)
	return w.play(p)
}

func (w *World) play(p Plan) Outcome {
	o := Outcome{Plan: p, Kinds: w.faults.seen}
	for i, e := range p.Episodes {
		if i == 0 && e.Calm > 0 && !w.settle(w.bound()) {
			w.checks.stalls("the cluster never came up: %s", w.unsettled())
		}
		if w.checks.failed() {
			break
		}
		if e.Calm > 0 {
			w.rest(e.Calm)
		}
		if why := w.episode(e); why != "" {
			w.checks.stalls("episode %d: %s", i, why)
		}
	}
	o.Broken, o.Stalled, o.Failovers, o.Time = w.checks.broken, w.checks.stalled, w.checks.failovers, w.now
	o.Calm = w.calm
	o.Predictions, o.Excused = w.predictions, w.excused
	o.Trace, o.Lines = w.trace.sum, w.trace.lines
	o.Events, o.Log = w.journal.events, w.journal.text
	w.end()
	return o
}

// end ends all processes.
func (w *World) end() {
	for _, n := range w.nodes {
		n.endDaemon()
		n.endGuard()
		n.endPacemaker()
		n.agents.end()
		n.shells.end()
	}
}

// episode carries out the commands of an episode and repairs everything. It returns what did not
// settle.
func (w *World) episode(e Episode) string {
	began, last := w.now, time.Duration(0)
	w.checks.picture.calls = callWatch{}
	for _, a := range e.Acts {
		w.at(a.At, func() { w.strike(a) })
		last = a.At
	}
	if e.Run > 0 {
		w.Run(began + e.Run)
		w.closeLog()
		return w.repaired()
	}
	if w.unsettled() == "" { // otherwise a fault of the last episode has shown only after its end
		w.checks.lone = lone(e)
	}
	w.Run(began + last + time.Millisecond)
	for w.shape.NoFailure && !w.calmed() && !w.checks.failed() { // a disturbance must last long enough to tempt keepone
		w.Run(w.now + lookSettled)
	}
	for until := w.now + mixTime; (w.now < until || w.underWay() || w.awaitsMains()) && !w.checks.failed(); {
		w.Run(w.now + lookSettled)
		if w.calmed() && w.allServed() && w.busy == 0 && w.raft.newest().Idle() && !w.underWay() && !w.cloud.anyDown() {
			break
		}
	}
	w.checks.lone = 0
	return w.repaired()
}

// repaired repairs everything, and returns what did not settle then.
func (w *World) repaired() string {
	w.repairAll()
	if !w.settle(w.bound()) && !w.checks.failed() {
		w.traceStatus()
		return "everything is repaired, but " + w.unsettled()
	}
	w.plant.planWatch = planWatch{}
	for _, n := range w.machines() {
		n.hasMisled = false
	}
	w.cloud.endEpisode()
	return ""
}

// underWay reports whether some service is down that could run. checks.progress limits how long
// that may take, and so do the checks of VMs and of plans.
func (w *World) underWay() bool {
	hasVMs := w.cloud.isRestarting() || w.hasVMsOnBrokenMachine() || w.cloud.hasHarmfulVM()
	return slices.Max(w.checks.down) > 0 || hasVMs || w.plant.darkSince > 0 || w.openPredictions > 0
}

// calmed reports whether the time of every fault is over. Nodes without power stay off.
func (w *World) calmed() bool {
	return !slices.ContainsFunc(w.faults.repairs, func(once *func()) bool { return *once != nil }) &&
		!slices.ContainsFunc(w.nodes, func(n *node) bool { return n.paused })
}

// lone returns how long a service may be down if the episode has only one fault.
func lone(e Episode) time.Duration {
	if len(e.Acts) != 1 {
		return 0
	}
	return commandOf(e.Acts[0].Command).bound
}

// settle waits until nothing is left to do. The bound counts anew from each step of a roll or an orderly stop.
func (w *World) settle(bound time.Duration) bool {
	tidied, step := time.Duration(0), w.planStep()
	last := w.now + allStepsBound
	for until := w.now + bound; w.now < until+w.cloud.watchTime() && !w.checks.failed(); {
		w.Run(w.now + lookSettled)
		if w.unsettled() == "" {
			return true
		}
		if now := w.planStep(); now != step {
			step, until = now, min(w.now+bound, last)
		}
		if w.now-tidied > 10*time.Second {
			tidied = w.now
			w.undoRequests()
		}
	}
	return false
}

// listed reports whether the cluster document has the service.
func (w *World) listed(i int) bool { return w.raft.newest().Spec.Service(service(i)) != nil }

// allServed reports whether every service really runs and answers.
func (w *World) allServed() bool {
	for i := range w.ceph.images {
		if w.listed(i) && !w.raft.newest().Services[service(i)].Stopped && !w.serves(i) {
			return false
		}
	}
	return true
}

// serves reports whether the service runs by the State and in truth, can write, and can be reached.
func (w *World) serves(i int) bool {
	g := w.raft.newest().Services[service(i)].Grant
	if g == nil || g.Phase != core.PhaseRunning {
		return false
	}
	n := w.names[g.Node]
	h := n.here[i]
	return n.alive() && n.life == g.BootID && h.executes() && h.record.Epoch == g.Epoch &&
		h.client.alive && !h.client.barred() && w.net.reachesCeph(n)
}

// bound is how long the cluster may take to settle after the repair. An operation that hangs then
// has to reach its timeout first. What has failed too often on each node is tried again after the
// failure-timeout.
func (w *World) bound() time.Duration {
	if w.managed() {
		return managedBound
	}
	return settleBound
}

// pacemakers returns what Pacemaker still has to do; empty: nothing.
func (w *World) pacemakers() string {
	dcs := 0
	for _, n := range w.nodes {
		c := n.pcmk
		switch {
		case c == nil:
			return "Pacemaker does not run on " + string(n.name)
		case len(n.view) != len(w.nodes):
			return string(n.name) + " is not in the membership of all nodes"
		case n.hanging > 0: // the present DC may know nothing of that action
			return "a resource agent hangs on " + string(n.name)
		case !c.leads:
			continue
		}
		dcs++
		if acts := c.schedule(); c.busy > 0 || c.poked || !c.joined || len(acts) > 0 {
			return fmt.Sprintf("Pacemaker is at work: %d under way, %d to do", c.busy, len(acts))
		}
	}
	if dcs != 1 {
		return fmt.Sprintf("%d DCs", dcs)
	}
	return w.attributes()
}

// attributes returns which of Pacemaker's attributes is wrong about where a service may run.
func (w *World) attributes() string {
	for _, n := range w.nodes {
		for name, able := range n.daemon.manager.Eligible() {
			for _, m := range w.nodes {
				if v, err := strconv.Atoi(m.pcmk.attrs[n.name].value(core.ElectionAttribute(name))); able.OK != (err == nil && v >= 1) {
					return fmt.Sprintf("%s may have %s: %t, and Pacemaker on %s knows it as %d", n.name, name, able.OK, m.name, v)
				}
			}
		}
	}
	return ""
}

// hasLeader reports whether a node leads, and has a quorum.
func (w *World) hasLeader() bool {
	l := w.raft.leader
	return l != nil && l.daemon != nil && l.daemon.barrier && w.raft.verified(l)
}

// isMember reports whether the State has the node online in its present boot.
func (w *World) isMember(n *node) bool {
	member := w.raft.newest().Nodes[n.name]
	return member.State == core.NodeOnline && member.BootID == n.life
}

// unsettled returns what still has to happen; empty: the cluster has settled.
func (w *World) unsettled() string {
	s := w.raft.newest()
	switch {
	case !w.hasLeader():
		return "there is no leader"
	case w.plan() != "":
		return w.plan()
	case w.plant.ups.cutsSoon:
		return "the UPS is about to cut its outlets"
	case !w.allServed():
		for i := range w.ceph.images {
			if w.listed(i) && !w.serves(i) {
				return w.standing(i)
			}
		}
	case len(w.ceph.proposals) > 0: // a calm would delay their commit by its whole length
		return "Ceph's monitors have yet to commit a change"
	case w.busy > 0 || !s.Idle():
		return "something is under way"
	case s.Maintenance.On:
		return "maintenance is on"
	case w.documentChanged():
		return "the cluster document is not the original one"
	}
	for _, n := range w.nodes {
		member, ok := s.Nodes[n.name]
		switch {
		case !ok || member.State != core.NodeOnline || member.BootID != n.life || member.Standby:
			return fmt.Sprintf("%s is %s, %s", n.name, member.State, member.Reason)
		case n.daemon == nil || n.guard == nil || n.daemon.applied < w.raft.last():
			return string(n.name) + " is behind"
		}
	}
	for _, n := range w.machines() {
		if w.deviceProblem(n) {
			return "keepone can't use the fence devices of " + string(n.name)
		}
	}
	if w.managed() {
		if why := w.pacemakers(); why != "" {
			return why
		}
	}
	for _, svc := range s.Services {
		if svc.Stopped {
			return string(svc.Name) + " is stopped"
		}
	}
	return w.cloud.unsettled()
}

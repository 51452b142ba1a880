package whatif

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Duration of a fence attempt on healthy hardware, see pkg/cluster/fence.
const (
	cutOffTime  = 150 * time.Millisecond // until clients are cut off and checked
	attemptTime = 4 * time.Second        // until an attempt without a proof gives up
	patientTime = 12 * time.Second       // the same if it waits for Ceph
)

// simulation is a cluster in virtual time that has lost a node.
type simulation struct {
	loss  Loss
	tick  time.Duration
	state core.State
	// what the leader observes; the part about the lost node changes with time
	view        core.View
	started     core.Time
	now         core.Time
	leaderSince core.Time // when the leader was elected
	pastStarts  map[core.ServiceName]startTimes
	bmcProblem  string    // why the lost node's BMC proves nothing; empty if it does
	byOutlets   bool      // only its outlets could prove it off
	provenOff   core.Time // when its BMC has proven it off; 0: not yet
	ceph        cephOutage
}

func newSimulation(s core.State, v core.View, now core.Time, loss Loss) *simulation {
	w := &simulation{
		loss: loss, tick: tick, state: s, view: cloneView(v), started: max(now, s.Now), pastStarts: map[core.ServiceName]startTimes{},
		ceph: cephOutage{waiting: map[core.ServiceName]core.Time{}},
	}
	w.now = w.started
	w.bmcProblem, _ = s.BMCProblem(v, loss.Node)
	switch spec := s.Spec.Machine(loss.Node); {
	case spec == nil || spec.BMC == nil:
		w.bmcProblem = "it has none in the cluster document"
	case loss.BMCDead:
		w.bmcProblem = "it has failed too"
	case loss.Unplugged && !s.HasWorkingOutlets(v, loss.Node):
		w.bmcProblem = "it has no power either"
	}
	w.byOutlets = w.bmcProblem == "" && (loss.Unplugged || s.MayHaveOnlyOutlets(v, loss.Node))
	return w
}

// elect advances the time to the election of the leader.
func (w *simulation) elect(leader core.NodeName, after time.Duration) {
	w.now = w.now.Add(after)
	w.view.Self = leader
	if after > 0 {
		w.leaderSince, w.view.Settled = w.now, false
		w.view.LeaseOver = map[core.ServiceName]core.Epoch{}
	}
}

// run simulates until only external events would change anything, or for maxSimulated plus the time of a start.
func (w *simulation) run() {
	var slowest time.Duration
	for _, p := range w.pastStarts {
		slowest = max(slowest, p.Storage+p.Start+p.Probe)
	}
	for end := w.started.Add(maxSimulated + slowest); w.now < end; w.now = w.now.Add(w.tick) {
		w.updateView()
		w.updateCeph()
		before := w.state.NextID
		for _, c := range core.Decide(w.state, w.view, w.now) {
			w.commit(w.view.Self, c)
		}
		w.runFences()
		w.runStarts()
		if w.state.NextID == before && w.isStable() {
			return
		}
	}
}

// commit applies a command. If State refuses it, the command was too late, which may happen in a
// real cluster too.
func (w *simulation) commit(by core.NodeName, c core.Command) {
	if s, err := core.Apply(w.state, core.Entry{At: w.now, By: by, Command: c}); err == nil {
		w.state = s
	}
}

// updateView updates what the leader observes of the lost node.
func (w *simulation) updateView() {
	t, n := w.state.Spec.Timing, w.view.Nodes[w.loss.Node]
	silent := w.now.Sub(w.started)
	n.Silent, n.BootID = silent, w.state.Nodes[w.loss.Node].BootID
	if silent >= t.Suspect {
		n.Live = core.LiveSuspect
		n.Daemon, n.Maintenance = false, false
		n.Report = nil
	}
	if silent >= t.Down {
		n.Live = core.LiveDown
	}
	// Outlets stay on when a power supply fails, so only a fence gets a proof from them.
	reportsOff := w.bmcProblem == "" && !w.byOutlets
	if reportsOff && silent >= max(w.firstReading(), w.leaderSince.Sub(w.started))+t.OffReadings {
		n.OffProof = w.offProof()
		if n.Live == core.LiveOnline {
			n.Live = core.LiveSuspect
		}
		if w.provenOff == 0 {
			w.provenOff = w.now
		}
	}
	if slices.ContainsFunc(w.state.Fences, w.awaitsPowerOff) { // no VM of a machine without power works
		n.SignsOfLife = core.SignsOfLife{Impact: &core.Impact{}, ImpactAt: w.now}
	}
	w.view.Nodes[w.loss.Node] = n
	if w.leaderSince != 0 && w.now.Sub(w.leaderSince) >= settleTime {
		w.view.Settled = true
	}
	for _, name := range w.state.ServiceNames() {
		g := w.state.Services[name].Grant
		if g == nil || g.Node != w.loss.Node || w.state.LeaseRenewable(name) {
			continue
		}
		if w.now.Sub(max(w.started, w.leaderSince)) > t.Lease+t.LeaseMargin {
			w.view.LeaseOver[name] = g.Epoch
		}
	}
}

// firstReading returns the silence by which the leader has begun to read the lost node's BMC, see
// observe.Late.
func (w *simulation) firstReading() time.Duration {
	if r := w.view.Nodes[w.view.Self].Report; r != nil && r.BMCIdentities[w.loss.Node].Verified {
		return w.state.Spec.Timing.Late()
	}
	return w.state.Spec.Timing.Suspect
}

func (w *simulation) offProof() *core.Proof {
	return &core.Proof{
		Kind: core.ProofBMCOff, BootID: w.state.Nodes[w.loss.Node].BootID, By: string(w.view.Self), Reading: "off, and off again",
	}
}

// runFences simulates the current fence attempts.
func (w *simulation) runFences() {
	for _, f := range w.state.Fences {
		age := w.now.Sub(f.AttemptStarted)
		if f.State != core.FenceRequested || f.Node != w.loss.Node || age < cutOffTime {
			continue
		}
		waitsForBMC := w.byOutlets && age < attemptTime // outlets are used only after the BMC's timeout
		if w.bmcProblem == "" && !waitsForBMC && !w.awaitsPowerOff(f) {
			w.commit(f.Executor, core.AddProof{Fence: f.ID, Proof: *w.offProof()})
			w.provenOff = cmp.Or(w.provenOff, w.now)
		}
		notes := []string{"bmc-off: " + cmp.Or(w.bmcProblem, "off")}
		for _, t := range f.Targets {
			notes = append(notes, fmt.Sprintf("storage: %s: %s", t.Service, w.cutOff(f, t)))
		}
		limit := attemptTime
		if !w.ceph.over {
			limit = patientTime
		}
		if age >= limit {
			w.commit(f.Executor, core.EndAttempt{Fence: f.ID, Attempt: f.Attempt, Note: strings.Join(notes, "; ")})
		}
	}
}

// awaitsPowerOff reports whether a service that writes to more than its volume waits until the gate lets the fence switch
// the outlets of the lost node off.
func (w *simulation) awaitsPowerOff(f core.Fence) bool {
	return (w.loss.Unplugged || w.byOutlets) && f.Open() && !f.MayPowerOff && slices.ContainsFunc(f.Targets, w.state.AwaitsOutsideProof)
}

// cutOff adds a storage proof for the target, or returns why the executor can't get one.
func (w *simulation) cutOff(f core.Fence, t core.Target) string {
	report := w.view.Nodes[f.Executor].Report
	switch {
	case !t.LeaseOver:
		return "its lease may still be valid"
	case w.waitsForCeph(t.Service):
		return "Ceph does not respond yet"
	case report == nil || !report.Ready[t.Service].MayCutOff():
		why := "no client has been cut off with its key yet"
		if report != nil && report.Ready[t.Service].Reason != "" {
			why = report.Ready[t.Service].Reason
		}
		return fmt.Sprintf("%s: %s", f.Executor, why)
	case !proven(f, t):
		w.commit(f.Executor, core.AddProof{Fence: f.ID, Proof: core.Proof{
			Kind: core.ProofStorage, BootID: f.BootID, Service: t.Service, Epoch: t.Epoch, By: string(f.Executor), Reading: "clients cut off",
		}})
	}
	return "cut off"
}

func proven(f core.Fence, t core.Target) bool {
	return slices.ContainsFunc(f.Proofs, func(p core.Proof) bool {
		return p.Kind == core.ProofStorage && p.Service == t.Service && p.Epoch == t.Epoch
	})
}

// runStarts completes the starts of new grants after the time that past starts took.
func (w *simulation) runStarts() {
	for _, name := range w.state.ServiceNames() {
		g := w.state.Services[name].Grant
		if g == nil || g.Phase != core.PhaseStarting || g.Since < w.started {
			continue
		}
		if w.waitsForCeph(name) {
			continue
		}
		p := w.pastStarts[name]
		age, wait := w.now.Sub(g.Since), w.cephWait(name, g.Since)
		if len(g.Clients) == 0 {
			w.commit(g.Node, core.CommitClient{Service: name, Epoch: g.Epoch, BootID: g.BootID, Address: "what-if"})
		}
		if age >= wait+p.Storage+p.Start+p.Probe {
			w.commit(g.Node, core.Started{
				Service: name, Epoch: g.Epoch, BootID: g.BootID, Run: g.Run, Storage: wait + p.Storage, Start: p.Start, Probe: p.Probe,
			})
		}
	}
}

// isStable reports whether waiting longer would change nothing.
func (w *simulation) isStable() bool {
	if silent := w.now.Sub(w.started); silent < w.state.Spec.Timing.Down+settleTime || !w.view.Settled {
		return false
	}
	for _, f := range w.state.Fences {
		if f.Open() && f.Node == w.loss.Node {
			return false
		}
	}
	for _, svc := range w.state.Services {
		if g := svc.Grant; g != nil && g.Phase == core.PhaseStarting && g.Since >= w.started {
			return false
		}
	}
	return true
}

// cephOutage is the time in which Ceph does not respond because it lost monitors or OSDs with the node.
type cephOutage struct {
	over    bool
	overAt  core.Time
	waiting map[core.ServiceName]core.Time // since when a fence or a start has waited for Ceph
}

// updateCeph ends the outage if Ceph has recovered. keepone speeds that up, most of all with a proof that the node is off.
func (w *simulation) updateCeph() {
	c := w.loss.Ceph
	helped := c.Helped > 0 && w.provenOff != 0 && w.now.Sub(w.provenOff) >= c.Helped
	elapsed := w.now.Sub(w.started)
	afterDown := c.Unproven
	if w.state.HoldsOrHasLostImage(w.loss.Node) {
		afterDown = c.Helped
	}
	helpedWithoutProof := c.Unproven > 0 && elapsed >= max(w.state.Spec.Timing.Down+afterDown, c.ReadLease)
	hasRecovered := helped || helpedWithoutProof || elapsed >= c.Alone
	if !w.ceph.over && c.Never == "" && hasRecovered {
		w.ceph.over, w.ceph.overAt = true, w.now
	}
}

// cephOutageTime returns how long after the loss Ceph responds again, or 0 if it never does. The simulation may have ended
// before that, because keepone had nothing left to do.
func (w *simulation) cephOutageTime() time.Duration {
	if w.loss.Ceph.Never != "" || w.loss.Ceph.Alone == 0 {
		return 0
	}
	later := *w
	for later.updateCeph(); !later.ceph.over; later.updateCeph() {
		later.now = later.now.Add(w.tick)
	}
	return later.ceph.overAt.Sub(w.started)
}

// waitsForCeph reports whether a service has to wait for Ceph now.
func (w *simulation) waitsForCeph(name core.ServiceName) bool {
	if _, waits := w.ceph.waiting[name]; !waits && !w.ceph.over {
		w.ceph.waiting[name] = w.now
	}
	return !w.ceph.over
}

// cephWait returns how long a service has waited for Ceph since a time.
func (w *simulation) cephWait(name core.ServiceName, since core.Time) time.Duration {
	begin, waited := w.ceph.waiting[name]
	if !waited || !w.ceph.over {
		return 0
	}
	return max(0, w.ceph.overAt.Sub(max(begin, since)))
}

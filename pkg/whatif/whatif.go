// Package whatif predicts what the cluster would do if a node were lost. It runs core.Decide and core.Apply on
// copies of the State and View, in virtual time. It simulates what they wait for: missed heartbeats, BMC readings,
// the expiry of leases, fence attempts and container starts. It has no effect on the cluster.
package whatif

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Loss describes the node or standalone host that is lost. The machine loses power and stops sending heartbeats.
type Loss struct {
	Node    core.NodeName
	BMCDead bool // its BMC fails with it, and so do its other fence devices
	// Unplugged means that its power supply fails. Its BMC fails with it, and switched outlets still respond.
	Unplugged bool
	Service   core.ServiceName // only this service; empty: all
	// ManagerExcludes lists the nodes on which the cluster manager would start nothing, with the reason. keepone
	// can't know that from its own State.
	ManagerExcludes map[core.NodeName]string
	Manager         *ManagerForecast // nil without Pacemaker
	// Ceph describes how Ceph survives the loss. The zero value means that Ceph is not interrupted, or that this is
	// unknown.
	Ceph ceph.Recovery
}

// Prediction is what the cluster would do.
type Prediction struct {
	BMC       string         // why its BMC could not prove it off; empty if it could
	ByOutlets bool           // only its outlets could prove it off, after a power-off
	Leader    core.NodeName  // the next leader
	Election  time.Duration  // time without a leader; 0: the leader stays
	Halted    string         // why the cluster would do nothing at all; empty if it would act
	NodeState core.NodeState // state of the lost node at the end
	Services  []Outcome
	Steps     []Step
	Simulated time.Duration // virtual time that was simulated
}

// Outcome is the prediction for one service.
type Outcome struct {
	Service core.ServiceName
	Held    bool // the lost node has its grant
	// at the end; empty: none, or one of Candidates that the cluster manager chooses
	Holder  core.NodeName
	Running bool // it responds on Holder
	Proof   core.ProofKind
	Phases  core.Phases // phases of the failover
	// CephWait is the part of the failover in which Ceph does not respond yet. A service that stays waits that long for its disk.
	CephWait   time.Duration
	PastStarts int    // number of past starts in the medians for storage, start and probe
	Missing    string // what it would still wait for; for a service on another node why it would stop there
	Candidates []core.NodeName
	Vetoes     map[core.NodeName]string // nodes that can't run it now, with the reason

	manager *Placement // if that is what Missing describes
}

// Step is one event that would be committed.
type Step struct {
	After time.Duration
	Event core.Event
}

// Errors for a node that can't be lost.
var (
	ErrUnknown  = errors.New("unknown name")
	ErrNodeLost = errors.New("only a node that is online can be lost")
	// ErrLeaderTooNew is returned if the leader does not have a report from every node yet. It would consider the
	// others lost.
	ErrLeaderTooNew = errors.New("the leader has not received heartbeats from every node yet; try again in a few seconds")
)

const (
	tick = 50 * time.Millisecond
	// enough for five attempts of a fence; after that, waiting alone does not help
	maxSimulated = 90 * time.Second
	// settleTime is how long a new leader waits for reports, see pkg/cluster/observe.
	settleTime = 2 * time.Second
)

// Predict returns what the cluster would do after the loss. v is the View of its leader at now.
func Predict(s core.State, v core.View, now core.Time, loss Loss) (Prediction, error) {
	if err := valid(s, v, loss); err != nil {
		return Prediction{}, err
	}
	if s.Spec.Host(loss.Node) != nil {
		return predictForHost(s, v, now, loss), nil
	}
	if err := loss.Manager.Err(); err != nil {
		return Prediction{}, err
	}
	w := newSimulation(s, v, now, loss)
	for _, name := range s.ServiceNames() {
		w.pastStarts[name] = medianStartTimes(s.History, name)
	}
	return w.predict(s, v), nil
}

// predict runs the simulation of a lost node. s and v are from before the loss.
func (w *simulation) predict(s core.State, v core.View) Prediction {
	loss := w.loss
	a := Prediction{BMC: w.bmcProblem, ByOutlets: w.byOutlets, Leader: w.view.Self}
	if w.view.Self == loss.Node || w.view.Self == "" {
		w.view.Self = ""
		a.Leader = w.nextLeader()
		if a.Leader != "" {
			// Raft's election timeout is random, between one and two times RaftElection.
			a.Election = 2 * s.Spec.Timing.RaftElection
		}
	}
	a.Halted = w.haltReason()
	if a.Halted == "" {
		w.elect(a.Leader, a.Election)
		w.run()
	}
	a.NodeState = w.state.Nodes[loss.Node].State
	a.Simulated = w.now.Sub(w.started)
	a.Steps = w.steps(s)
	for _, name := range services(s) {
		if loss.Service == "" || loss.Service == name {
			a.Services = append(a.Services, w.outcome(s, v, name, a))
		}
	}
	return a
}

// predictForHost returns the prediction for a standalone host. It has no vote and holds no service, so all services
// stay as they are, unless Ceph needs it. keepone fences it only if it has a guard.
func predictForHost(s core.State, v core.View, now core.Time, loss Loss) Prediction {
	w := newSimulation(s, v, now, loss)
	a := Prediction{BMC: w.bmcProblem, ByOutlets: w.byOutlets, Leader: v.Self, NodeState: core.NodeDown}
	if a.BMC == "" && s.HasGuard(loss.Node) && !s.Maintenance.On {
		a.NodeState = core.NodeFenced
	}
	for _, name := range services(s) {
		if loss.Service != "" && loss.Service != name {
			continue
		}
		o := Outcome{Service: name}
		if g := s.Services[name].Grant; g != nil {
			o.Holder, o.Running = g.Node, g.Phase == core.PhaseRunning
		}
		o.Candidates, _ = core.Candidates(s, v, w.started, name, o.Holder)
		o.endUnlessEmpty(w.endReason(""))
		if o.Running {
			o.CephWait = loss.Ceph.Alone // keepone tells Ceph only about nodes
		}
		a.Services = append(a.Services, o)
	}
	return a
}

// services returns the services in the cluster document, and removed ones that still have a grant.
func services(s core.State) []core.ServiceName {
	return slices.DeleteFunc(s.ServiceNames(), func(name core.ServiceName) bool {
		return s.Spec.Service(name) == nil && s.Services[name].Grant == nil
	})
}

func valid(s core.State, v core.View, loss Loss) error {
	node, ok := s.Nodes[loss.Node]
	isHost := s.Spec.Host(loss.Node) != nil
	switch {
	case !ok && !isHost:
		return fmt.Errorf("node %q: %w", loss.Node, ErrUnknown)
	case loss.Service != "" && s.Spec.Service(loss.Service) == nil:
		return fmt.Errorf("service %q: %w", loss.Service, ErrUnknown)
	case !v.Settled:
		return ErrLeaderTooNew
	case isHost:
	case v.Nodes[loss.Node].Live != core.LiveOnline || node.State != core.NodeOnline:
		return fmt.Errorf("%s is %s: %w", loss.Node, cmp.Or(string(node.State), "unknown"), ErrNodeLost)
	}
	return nil
}

// outcome returns the prediction for one service. was is the State before the loss.
func (w *simulation) outcome(was core.State, v core.View, name core.ServiceName, a Prediction) Outcome {
	o := Outcome{Service: name, PastStarts: w.pastStarts[name].count, CephWait: w.cephWait(name, 0)}
	if g := was.Services[name].Grant; g != nil {
		o.Held = g.Node == w.loss.Node
	}
	// Pacemaker starts the service itself once keepone has a proof
	managed := was.Spec.Manager == core.ManagerPacemaker
	_, o.Vetoes = core.Candidates(was, v, w.started, name, w.loss.Node)
	svc := w.state.Services[name]
	if g := svc.Grant; g != nil && g.Node != w.loss.Node {
		o.Holder, o.Running = g.Node, g.Phase == core.PhaseRunning
	}
	for _, step := range a.Steps {
		e := step.Event
		isGrant := e.Service == name && e.Kind == core.EventGrant
		provesLoss := e.Node == w.loss.Node && e.Proof != "" && (o.Proof == "" || e.Proof.Scope() == core.ScopeNode)
		waitsForPacemaker := managed && o.Held // Pacemaker requests the grant, so the simulation ends with the proof
		if e.Service == name && e.Kind == core.EventFailover && e.Phases != nil {
			o.Proof, o.Phases = e.Proof, *e.Phases
		} else if isGrant || (waitsForPacemaker && provesLoss) {
			o.Proof = e.Proof
		}
	}
	if a.Halted == "" {
		o.Candidates, _ = core.Candidates(w.state, w.view, w.now, name, o.Holder)
	}
	for node, why := range w.loss.ManagerExcludes {
		if was.Spec.MayHold(node, name) && o.Vetoes[node] == "" && node != w.loss.Node {
			o.Vetoes[node] = why
		}
		o.Candidates = slices.DeleteFunc(o.Candidates, func(next core.NodeName) bool { return next == node })
	}
	if o.Held && !o.Running {
		o.Missing = w.waitsFor(svc, a.Halted, o)
	}
	o.endUnlessEmpty(w.endReason(a.Halted))
	w.applyManager(&o)
	if why := v.UnreachableAfterMove(name, w.loss.Node, o.destination()); o.Held && o.Missing == "" && why != "" {
		o.Missing = fmt.Sprintf("it would start on %s as a last resort, but %s", o.destination(), why)
		o.Holder, o.Running = "", false
	}
	if !o.Held && o.Running {
		o.CephWait = w.cephOutageTime()
	}
	return o
}

// destination returns the node that would run the service after the loss, or "". Under Pacemaker the simulation ends
// before the start.
func (o *Outcome) destination() core.NodeName {
	if o.Holder == "" && len(o.Candidates) > 0 {
		return o.Candidates[0]
	}
	return o.Holder
}

// endUnlessEmpty records why a service that runs on another machine than the lost one would go down.
func (o *Outcome) endUnlessEmpty(reason string) {
	if !o.Held && o.Running && reason != "" {
		o.Holder, o.Running = "", false
		o.Missing = reason
	}
}

// endReason returns why a service on a node other than the lost one would go down, or "".
func (w *simulation) endReason(halted string) string {
	switch {
	case halted != "" && !w.state.Maintenance.On: // in maintenance mode holders continue without leases
		return halted
	case w.loss.Ceph.Never != "":
		return w.noCeph()
	}
	return ""
}

func (w *simulation) noCeph() string {
	return fmt.Sprintf("Ceph, which accepts no writes without %s: %s", w.loss.Node, w.loss.Ceph.Never)
}

// waitsFor returns what a service of the lost node would still wait for.
func (w *simulation) waitsFor(svc core.Service, halted string, o Outcome) string {
	switch {
	case halted != "":
		return halted
	case w.state.Maintenance.On:
		return "maintenance mode: nothing is started, moved or fenced while it is on"
	case svc.Stopped:
		return "`keepone service start`, because an operator stopped it"
	case svc.Blocked != "":
		return svc.Blocked
	case w.loss.Ceph.Never != "":
		return w.noCeph()
	case svc.Grant == nil && w.state.Spec.Manager == core.ManagerPacemaker: // the simulation has ended with the proof, perhaps before Ceph recovers
		return w.managerWaitsFor(o)
	case !w.ceph.over:
		return fmt.Sprintf("Ceph, which accepts no writes for about %s after the loss of %s", w.loss.Ceph.Alone, w.loss.Node)
	case svc.Grant == nil:
		return "no known reason"
	case svc.Grant.Node != w.loss.Node:
		return fmt.Sprintf("its start on %s", svc.Grant.Node)
	}
	for _, f := range w.state.Fences {
		if f.Open() && f.BootID == svc.Grant.BootID {
			return fmt.Sprintf("proof that %s can't write; %d attempts failed: %s", w.loss.Node, f.Attempt, f.Note)
		}
	}
	return fmt.Sprintf("the release of the service on %s", w.loss.Node)
}

// managerWaitsFor returns what the cluster manager would still wait for. It returns "" if the
// manager would start the service on one of o.Candidates.
func (w *simulation) managerWaitsFor(o Outcome) string {
	switch {
	case len(o.Candidates) == 0:
		return "a node on which the cluster manager may start it"
	case o.Proof.Scope() == core.ScopeClient && !w.state.Spec.ClientScope:
		return fmt.Sprintf("a proof that all of %s is off, which Pacemaker needs: make sure that it is, then run `keepone fence confirm %s`", w.loss.Node, w.loss.Node)
	}
	return ""
}

// steps returns the new events.
func (w *simulation) steps(was core.State) []Step {
	var steps []Step
	for _, e := range w.state.History {
		if e.ID > was.NextID {
			steps = append(steps, Step{After: e.At.Sub(w.started), Event: e})
		}
	}
	return steps
}

// haltReason returns why the cluster would do nothing, or "".
func (w *simulation) haltReason() string {
	const effect = "services are interrupted when their leases expire"
	switch left := w.votersLeft(); {
	case len(left) <= len(w.view.Voters)/2:
		return fmt.Sprintf("no quorum: only %d of %d voters would be left; %s", len(left), len(w.view.Voters), effect)
	case w.isSplit():
		return "no quorum: the other voters do not receive each other's heartbeats; " + effect
	}
	return ""
}

func (w *simulation) votersLeft() []core.NodeName {
	return slices.DeleteFunc(slices.Clone(w.view.Voters), func(name core.NodeName) bool { return name == w.loss.Node || !w.canVote(name) })
}

// isSplit reports whether enough voters would be left, but none of them would reach a majority.
func (w *simulation) isSplit() bool {
	left, half := w.votersLeft(), len(w.view.Voters)/2
	return len(left) > half && w.view.LargestGroup(left) <= half
}

func (w *simulation) canVote(name core.NodeName) bool {
	n := w.view.Nodes[name]
	isFenced := w.state.Nodes[name].State == core.NodeFenced // a BMC can prove that before the missing heartbeats show it
	isReporting := n.Live == core.LiveOnline && n.Daemon && n.Report != nil
	return isReporting && !isFenced
}

// nextLeader returns the voter that would probably be elected. Raft may elect any voter. This is
// the one that core would prefer as leader.
func (w *simulation) nextLeader() core.NodeName {
	var holder core.NodeName
	for _, name := range w.view.Voters {
		if name == w.loss.Node || !w.canVote(name) {
			continue
		}
		if !holds(w.state, name) {
			return name
		}
		holder = cmp.Or(holder, name)
	}
	return holder
}

func holds(s core.State, node core.NodeName) bool {
	for _, svc := range s.Services {
		if svc.Grant != nil && svc.Grant.Node == node {
			return true
		}
	}
	return false
}

// cloneView returns a View with its own maps.
func cloneView(v core.View) core.View {
	v.Nodes, v.LeaseOver = maps.Clone(v.Nodes), maps.Clone(v.LeaseOver)
	if v.LeaseOver == nil {
		v.LeaseOver = map[core.ServiceName]core.Epoch{}
	}
	return v
}

// startTimes are the median times that past starts of a service took.
type startTimes struct {
	Storage, Start, Probe time.Duration
	count                 int // number of starts
}

// medianStartTimes returns the medians of the service's starts in the history. A restart in place
// does not count, because it mounts nothing.
func medianStartTimes(history []core.Event, name core.ServiceName) startTimes {
	var storage, start, probe []time.Duration
	for _, e := range history {
		hasPhases := e.Phases != nil && e.Phases.Storage != 0
		repeatsStart := e.Kind == core.EventOutage || e.Kind == core.EventVMs // that start has an event of its own
		if e.Service != name || !hasPhases || repeatsStart {
			continue
		}
		storage = append(storage, e.Phases.Storage)
		start = append(start, e.Phases.Start)
		probe = append(probe, e.Phases.Probe)
	}
	return startTimes{Storage: median(storage), Start: median(start), Probe: median(probe), count: len(storage)}
}

// median returns the median, or 0 if there are no values.
func median(all []time.Duration) time.Duration {
	if len(all) == 0 {
		return 0
	}
	slices.Sort(all)
	return (all[(len(all)-1)/2] + all[len(all)/2]) / 2
}

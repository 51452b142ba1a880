package core

import (
	"strings"
	"testing"
	"time"
)

// situation is what the leader a knows. It begins as hostState, with every node online.
type situation struct {
	t *testing.T
	s State
	v View
}

// step changes a situation.
type step func(*situation)

// variant is a situation and the result that it must have.
type variant[T any] struct {
	want  T
	steps []step
}

// variants are the cases of a table, by name.
type variants[T any] map[string]variant[T]

func expect[T any](want T, steps ...step) variant[T] { return variant[T]{want, steps} }

func newSituation(t *testing.T, steps ...step) *situation {
	t.Helper()
	s := hostState(t)
	x := &situation{t: t, s: s, v: online(s, "a")}
	together(steps...)(x)
	return x
}

// checkValues compares the result of each variant, whose steps follow the common ones.
func checkValues[T comparable](t *testing.T, result func(*situation) T, cases variants[T], common ...step) {
	t.Helper()
	for name, c := range cases {
		if got := result(newSituation(t, together(common...), together(c.steps...))); got != c.want {
			t.Errorf("%s: got %#v, want %#v", name, got, c.want)
		}
	}
}

// checkTexts is checkValues for messages. A result must contain the wanted text, or be empty if that is.
func checkTexts(t *testing.T, result func(*situation) string, cases variants[string], common ...step) {
	t.Helper()
	for name, c := range cases {
		got := result(newSituation(t, together(common...), together(c.steps...)))
		if !strings.Contains(got, c.want) || (c.want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func (x *situation) decider() *decider { return &decider{s: x.s, v: x.v, now: x.s.Now} }
func (x *situation) one() Service      { return x.s.Services["one"] }
func (x *situation) fence() Fence      { return x.s.Fences[len(x.s.Fences)-1] }

// proposed returns the kinds of the commands that a rule proposes.
func (x *situation) proposed(rule func(*decider)) string {
	d := x.decider()
	rule(d)
	var kinds []string
	for _, c := range d.commands {
		kinds = append(kinds, c.Kind())
	}
	return strings.Join(kinds, " ")
}

// after returns the situation after the commands of a rule.
func (x *situation) after(rule func(*decider)) *situation {
	d := x.decider()
	rule(d)
	return &situation{t: x.t, s: d.s, v: x.v}
}

// refusal returns why Apply refuses the command, or "".
func (x *situation) refusal(c Command) string {
	_, err := Apply(x.s, Entry{At: x.s.Now, Command: c})
	return errorText(err)
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func together(steps ...step) step {
	return func(x *situation) {
		for _, change := range steps {
			change(x)
		}
	}
}

// commit applies commands, one per second.
func commit(commands ...Command) step {
	return func(x *situation) { x.s = apply(x.t, x.s, commands...) }
}

func elapse(d time.Duration) step { return func(x *situation) { x.s.Now = x.s.Now.Add(d) } }
func atLevel(level int) step      { return func(x *situation) { x.s.Level = level } }
func ledBy(name NodeName) step    { return func(x *situation) { x.v.Self = name } }

func editSpec(change func(*Spec)) step { return func(x *situation) { change(&x.s.Spec) } }
func editOne(change func(*Service)) step {
	return func(x *situation) { x.s = withService(x.s, change) }
}

func editGrant(change func(*Grant)) step { return editOne(func(svc *Service) { change(svc.Grant) }) }
func inPhase(phase Phase) step           { return editGrant(func(g *Grant) { g.Phase = phase }) }
func withPolicy(name string) step        { return editSpec(func(s *Spec) { s.Fencing = policies[name] }) }

func lacksBMC(name NodeName) step { return editSpec(func(s *Spec) { s.Node(name).BMC = nil }) }

func editFence(change func(*Fence)) step {
	return func(x *situation) { change(&x.s.Fences[len(x.s.Fences)-1]) }
}
func fenceIs(state FenceState) step { return editFence(func(f *Fence) { f.State = state }) }
func inAttempt(attempt int) step    { return editFence(func(f *Fence) { f.Attempt = attempt }) }

func seenAs(name NodeName, l Liveness) step { return func(x *situation) { setLiveness(x.v, name, l) } }

func editNode(name NodeName, change func(*Node)) step {
	return func(x *situation) {
		node := x.s.Nodes[name]
		change(&node)
		x.s.Nodes[name] = node
	}
}

func nodeIs(name NodeName, state NodeState) step {
	return editNode(name, func(n *Node) { n.State = state })
}

func editView(name NodeName, change func(*NodeView)) step {
	return func(x *situation) {
		node := x.v.Nodes[name]
		change(&node)
		x.v.Nodes[name] = node
	}
}

func editReport(name NodeName, change func(*Report)) step {
	return func(x *situation) { change(x.v.Nodes[name].Report) }
}

func noReport(name NodeName) step { return editView(name, func(v *NodeView) { v.Report = nil }) }

func sickDaemon(name NodeName) step { return editView(name, func(v *NodeView) { v.Daemon = false }) }

// beatsAs gives the node's heartbeats another boot. Its last report and State keep theirs.
func beatsAs(name NodeName, boot BootID) step {
	return editView(name, func(v *NodeView) { v.BootID = boot })
}

// reportsAs gives the node's report another boot.
func reportsAs(name NodeName, boot BootID) step {
	return editReport(name, func(r *Report) { r.BootID = boot })
}

// rebooted makes the node come back with a committed boot, and with nothing left of its services.
func rebooted(name NodeName, boot BootID) step {
	return together(commit(Boot{Node: name, BootID: boot}), beatsAs(name, boot), reportsAs(name, boot))
}

// lost makes the node silent for longer than Timing.Down.
func lost(name NodeName) step {
	return editView(name, func(v *NodeView) { *v = NodeView{Live: LiveDown, BootID: v.BootID, Silent: time.Minute} })
}

// slowToBoot makes a lost node one that was never heard, while all others have just booted.
func slowToBoot(name NodeName) step {
	return func(x *situation) {
		editView(name, func(v *NodeView) { v.NeverHeard = true })(x)
		justBooted(x)
	}
}

func justBooted(x *situation) {
	for _, v := range x.v.Nodes {
		if v.Report != nil {
			v.Report.Uptime = time.Second
		}
	}
}

func newLeader(x *situation)      { x.v.Settled = false }
func underPacemaker(x *situation) { x.s.Spec.Manager = ManagerPacemaker }
func inMaintenance(x *situation)  { x.s.Maintenance.On = true }
func leaseExpired(x *situation)   { x.v.LeaseOver["one"] = 1 }

// oneRemoved takes service one out of the cluster document.
func oneRemoved(x *situation) { x.s.Spec.Services = x.s.Spec.Services[1:] }

// onlyBMayHold leaves service one without a candidate.
func onlyBMayHold(x *situation) { x.s.Spec.Service("one").Nodes = []NodeName{"b"} }

// leaseless makes b a holder that accepted maintenance mode, and does not know of its end.
func leaseless(x *situation) {
	x.s.Maintenance = Maintenance{Accepted: map[NodeName]BootID{"b": "b1"}, LeaselessUntil: x.s.Now.Add(time.Hour)}
}

// powerOffLimitReached records as many recent power-offs of nodes as the limit allows.
func powerOffLimitReached(x *situation) {
	x.s.Spec.PowerOffsPerHour = 1
	x.s.PowerOffs = append(x.s.PowerOffs, PowerOff{Node: "w", BootID: "w0", At: x.s.Now})
}

// powerOffBegun records that the newest fence has just ordered its power-off.
func powerOffBegun(x *situation) {
	f := x.fence()
	x.s.PowerOffs = append(x.s.PowerOffs, PowerOff{Node: f.Node, BootID: f.BootID, Fence: f.ID, Attempt: f.Attempt, At: x.s.Now})
}

// storageCutOff gives the newest fence a storage proof for the first grant of service one.
func storageCutOff(x *situation) { commit(storageProof(x.fence().ID, "b1", "one", 1))(x) }

// leaderDecides commits what Decide returns.
func leaderDecides(x *situation) { x.s = decideAndApply(x.t, x.s, x.v) }

var (
	failoverOne    = AddRequest{RequestKind: RequestFailover, Service: "one", By: "op"}
	pacemakerWants = AddRequest{RequestKind: RequestFence, Node: "b", By: FenceAgent}
	twoOnB         = GrantService{Service: "two", Node: "b", BootID: "b1"}
	runFails       = RunFailed{Service: "one", Epoch: 1, BootID: "b1", Run: 1, Reason: "oned exited"}
	wholeB         = OrderFence{Node: "b", BootID: "b1", Targets: fenceB.Targets, Executor: "a", WholeNode: true}
	targetOne      = Target{Service: "one", Epoch: 1}

	oneStopped   = editOne(func(svc *Service) { svc.Stopped = true })
	oneBlocked   = editOne(func(svc *Service) { svc.Blocked = "no room" })
	mayPowerOff  = editFence(func(f *Fence) { f.MayPowerOff = true })
	forWholeNode = editFence(func(f *Fence) { f.WholeNode = true })
	// The guard of b reports that nothing of service one runs, and the daemon has long been dead.
	guardAlone = editView("b", func(v *NodeView) { v.DaemonSilent, v.Contained = time.Minute, []ServiceName{"one"} })
)

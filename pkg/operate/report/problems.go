package report

import (
	"fmt"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

// startUnits starts keepone on a node.
const startUnits = "`systemctl enable --now keepone-guard keeponed keepone-shutdown`"

// problems returns everything that is wrong, the worst first.
func (b builder) problems(s Status) []Problem {
	var list Problems
	if !s.Quorum {
		list.Add(RankNoQuorum, b.quorumProblem(s))
	}
	if off := b.state.RecentlyPoweredOff(b.facts.Now); len(off) >= b.state.Spec.PowerOffLimit() {
		at := RankAtRisk
		if slices.ContainsFunc(s.Services, Service.isDown) {
			at = RankServiceDown
		}
		list.Add(at, NewProblem(
			kindPowerOffs, "cluster", fmt.Sprintf("power-off limit reached (%s in the last hour): automatic power-off is suspended", strings.Join(off, ", ")),
			"find out what these nodes have in common: network, storage or power. `keepone fence NODE` still works"))
	}
	if len(b.state.Spec.Nodes) == 2 {
		list.Add(RankAtRisk, NewProblem(
			"two-nodes", "cluster", "a cluster of two nodes can't lose one safely: the other one can't know whether the node or the cable has failed",
			"add a third node, which may be small: `keepone node add`"))
	}
	for _, svc := range s.Services {
		at := RankAtRisk
		if svc.isDown() || svc.State == StateStarting || b.sharedStorageReason(svc.Name) != "" {
			at = RankServiceDown
		}
		list.Add(at, b.serviceProblems(svc)...)
		list.Add(RankMinor, svc.cacheProblems()...)
		b.probeProblems(svc, &list)
		b.networkProblems(svc, s.Nodes, &list)
	}
	for _, f := range b.state.Fences {
		if f.Open() {
			list.Add(b.fenceRank(f, s), b.fenceProblem(f))
		}
	}
	for _, f := range s.features {
		if f.Problems != nil {
			f.Problems(op.Snapshot{State: b.state, Facts: b.facts}, s, &list)
		}
	}
	for _, node := range s.Nodes {
		b.nodeProblems(node, s, &list)
	}
	for _, host := range s.Hosts {
		list.Add(RankAtRisk, host.problems()...)
		list.Add(RankMinor, b.deviceProblems("host", core.NodeName(host.Name))...)
	}
	list.Add(RankMinor, b.caProblems()...)
	if core.FinalizeDue(b.state, b.facts.View) {
		list.Add(RankNotice, NewProblem(
			"upgrade", "cluster", "every node runs the new version, but its new features are not enabled yet",
			"if no node has to go back to the older version: `keepone upgrade finalize`"))
	}
	return slices.Concat(list[:]...)
}

func (b builder) quorumProblem(s Status) Problem {
	var silent, noDaemon, next []string
	for _, node := range s.Nodes {
		switch {
		case node.Name == s.Seen.By:
		case !node.Heard:
			silent = append(silent, node.Name)
		case !node.Daemon:
			noDaemon = append(noDaemon, node.Name)
		}
	}
	if len(noDaemon) > 0 {
		next = append(next, "Start keeponed on "+strings.Join(noDaemon, ", ")+": `systemctl start keeponed`")
	}
	if len(silent) > 0 {
		next = append(next, "No heartbeat comes from "+strings.Join(silent, ", ")+". Power on enough of them, or repair their links. "+
			"Only if a majority of the nodes is destroyed for good: `keepone recover`")
	}
	if len(next) == 0 {
		next = append(next, "wait a few seconds for an election, then run `keepone status` again")
	}
	return NewProblem(
		KindQuorum, "cluster", "no quorum. No leader reaches a majority of the nodes. Nothing can be started or moved, and running services stop when their leases end",
		sentences(next...))
}

func (b builder) serviceProblems(svc Service) []Problem {
	about := "service " + svc.Name
	if b.state.Maintenance.On && svc.isDown() {
		text := "it is down, and does not start during maintenance mode"
		if svc.Reason != "" {
			text += ". Reason: " + svc.Reason
		}
		return []Problem{NewProblem(kindDown, about, text, "when your work allows it: `keepone maintenance off`. The service then starts")}
	}
	var list []Problem
	add := func(text, next string) { list = append(list, NewProblem(kindDown, about, text, next)) }
	switch svc.State {
	case StateBlocked:
		add("it can't be started: "+svc.Reason, afterBlocked(svc))
	case StateFailed, StateWaiting, StateStarting:
		if svc.Reason == stoppedWithoutLeader {
			add("it "+stoppedWithoutLeader, "run `keepone status` on another node. If that has a quorum, the service starts there. "+
				"Otherwise it starts as soon as there is a quorum")
		} else if svc.Reason != "" {
			add("it is not running: it "+svc.Reason, "wait: keepone tries again. `keepone history` shows every attempt")
		}
	case StatePromoted:
		if svc.Reason != containerNotRunning {
			add("its volume is mapped on "+svc.Holder+", but its container "+svc.Reason,
				"fix the cause. `crm_mon -1` shows whether Pacemaker tries again. `pcs resource cleanup` makes it try at once")
		}
	case StateFencing, StateLost:
		// The reason why the fence has not begun.
		if why := b.state.Services[core.ServiceName(svc.Name)].Blocked; why != "" {
			add("it is down: node "+svc.Holder+" ran it, is lost, and can't be fenced yet: "+why, "wait, or fix the cause. "+confirmAdvice(svc.Holder))
			break
		}
		if b.facts.View.Nodes[core.NodeName(svc.Holder)].Live != core.LiveOnline { // otherwise the node's problem has everything
			add("it is down: node "+svc.Holder+" ran it, is lost, and is not fenced yet", b.afterFence(svc))
		}
	case StateContained:
		add("it was stopped on "+svc.Holder+", but its volume was not released", "wait: keepone cuts off the storage client, then starts the service")
	}
	switch shared := b.sharedStorageReason(svc.Name); {
	case svc.State != StateRunning || len(svc.Next) > 0 || b.facts.FromFollower: // only the leader knows the candidates
	case shared != "":
		list = append(list, NewProblem(
			KindStorage, about, "no node can use its storage: "+shared, "fix the cause. Until then "+svc.Name+" may hang, and can't start again on any node"))
	default:
		list = append(list, b.noCandidateProblem(svc))
	}
	return list
}

// sharedStorageReason returns why the nodes can't use the storage of a service, if all of them
// report the same reason, such as a full pool. Otherwise it returns "".
func (b builder) sharedStorageReason(service string) string {
	shared, nodes := "", 0
	for _, name := range b.state.NodeNames() {
		report := b.facts.View.Nodes[name].Report
		if report == nil || !b.eligible(name, core.ServiceName(service)) {
			continue
		}
		ready := report.Ready[core.ServiceName(service)]
		if ready.OK || ready.Reason == "" || nodes > 0 && ready.Reason != shared {
			return ""
		}
		shared, nodes = ready.Reason, nodes+1
	}
	if nodes < 2 {
		return ""
	}
	return shared
}

// confirmAdvice is for a lost node whose fence can't be proven.
func confirmAdvice(node string) string {
	return fmt.Sprintf("If that is not possible, go to %s and pull its power cord. Only then: `keepone fence confirm %[1]s`", node)
}

// afterFence says what happens once the service's holder is fenced.
func (b builder) afterFence(svc Service) string {
	switch {
	case b.facts.FromFollower:
		return "wait for the fence"
	case len(svc.Next) == 0:
		return "no other node can take it now. Fix the problems of the other nodes"
	}
	return "wait for the fence. The service then starts on " + svc.Next[0]
}

// cacheProblems reports a volume that is used without its cache.
func (s Service) cacheProblems() []Problem {
	if s.Cache == nil || s.Cache.State != CacheDegraded {
		return nil
	}
	return []Problem{NewProblem(
		"cache", "service "+s.Name, "its volume is used without its cache: "+s.Cache.Reason+". Reads are slower",
		"replace the cache's disk in "+s.Holder+". To use the new one: `keepone switchover "+s.Name+"`",
	)}
}

// noCandidateProblem says why no other node could take a running service.
func (b builder) noCandidateProblem(svc Service) Problem {
	var drained []string
	others := 0
	for _, node := range b.state.Spec.Nodes {
		switch {
		case string(node.Name) == svc.Holder || !b.eligible(node.Name, core.ServiceName(svc.Name)):
		case b.state.Nodes[node.Name].Standby:
			drained = append(drained, string(node.Name))
		default:
			others++
		}
	}
	text, next := "no other node can take it now", "fix the problems of the other nodes"
	switch {
	case len(drained) > 0:
		text += ": " + strings.Join(drained, ", ") + " is drained"
		if next = "`keepone undrain " + drained[0] + "`"; others > 0 {
			next += ". Or fix the problems of the other nodes"
		}
	case others == 0:
		text += ": the cluster has no other node for it"
		next = "add a node"
	}
	return NewProblem(kindCandidates, "service "+svc.Name, text+". If "+svc.Holder+" fails, "+svc.Name+" stays down", next)
}

// sentences joins the parts that are not empty.
func sentences(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ". ")
}

// noImage is in the reason that nodes report for a service whose RBD image does not exist.
const noImage = "has no image"

// afterBlocked returns what to do about a service that no node can start.
func afterBlocked(svc Service) string {
	if strings.Contains(svc.Reason, noImage) {
		return fmt.Sprintf("create the front-end with `keepone volume create %[1]s --size 40G`, or move a running one into the cluster with `keepone adopt`. "+
			"If %[1]s has run here before, do neither: look for its image with `rbd trash ls`", svc.Name)
	}
	return "fix the cause. The service then starts without a command"
}

// probeProblems adds the failing probes of a running service, also those that only warn.
func (b builder) probeProblems(svc Service, list *Problems) {
	if svc.State != StateRunning {
		return
	}
	for _, p := range b.facts.Failing[core.NodeName(svc.Holder)][core.ServiceName(svc.Name)] {
		at, text := RankServiceDown, fmt.Sprintf("its probe %s has failed for %s: %s", p.Probe, terminal.Duration(p.For.Seconds()), p.Reason)
		if p.Cause == core.ProbeLogin {
			text = fmt.Sprintf("its probe %s can't log in: %s", p.Probe, p.Reason)
		}
		if p.WarnOnly || p.Cause == core.ProbeLogin {
			at = RankMinor
		}
		list.Add(at, NewProblem("probe", "service "+svc.Name, text, b.probeAdvice(svc, p)))
	}
}

// probeAdvice says what follows from a failing probe, and what to do.
func (b builder) probeAdvice(svc Service, p core.FailedProbe) string {
	switch {
	case p.Cause == core.ProbeLogin:
		return fmt.Sprintf("set the right password: `keepone secret set --service %s`. The service is not restarted for this", svc.Name)
	case p.WarnOnly:
		return "repair it in the container. The service is not restarted for this probe"
	case b.state.Maintenance.On:
		return "repair it in the container. In maintenance mode keepone restarts nothing. To end that: `keepone maintenance off`"
	case p.WaitsForUnit != "":
		return fmt.Sprintf("wait: the container is stopping or starting %s", p.WaitsForUnit)
	case b.state.Spec.Manager == core.ManagerPacemaker:
		return "wait: if it lasts, Pacemaker's monitor restarts the service"
	}
	return "wait: if it lasts, keepone restarts the service"
}

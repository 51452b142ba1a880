package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// StartUnits is the command that starts keepone on a node.
const StartUnits = "`systemctl enable --now keepone-guard keeponed keepone-shutdown`"

// problems returns everything that is wrong.
func (b builder) problems(s Status) *Problems {
	var list Problems
	b.clusterProblems(s, &list)
	for _, svc := range s.Services {
		at := RankAtRisk
		if svc.isDown() || svc.State == StateStarting || b.sharedStorageReason(svc.Name) != "" {
			at = RankServiceDown
		}
		findings := b.serviceProblems(svc)
		if f, isHeldDown := b.heldDownByManager(svc, findings); isHeldDown {
			at, findings = RankServiceDown, []Finding{f}
		}
		list.AddAs(at, findings...)
		list.Add(svc.cacheProblems()...)
		list.Add(b.snapshotProblems(core.ServiceName(svc.Name))...)
		b.probeProblems(svc, &list)
		b.networkProblems(svc, s.Nodes, &list)
	}
	for _, f := range b.state.Fences {
		if f.Open() {
			list.AddAs(b.fenceRank(f, s), b.fenceProblem(f))
		}
	}
	for _, f := range s.Features {
		if f.Problems != nil {
			f.Problems(b.snapshot(), s, &list)
		}
	}
	for _, node := range s.Nodes {
		b.nodeProblems(node, s, &list)
	}
	for _, host := range s.Hosts {
		list.AddAs(RankAtRisk, host.problems()...)
		list.Add(b.deviceProblems(AboutHost(host.Name))...)
	}
	list.Add(b.caProblems()...)
	if b.state.IsTooOld() && b.facts.Quorum {
		list.AddAs(RankAtRisk, Finding{
			Kind: KindUpgrade, Subject: AboutCluster(),
			Title: Fact("this version does nothing in this cluster, because the cluster was not finalized with version %s", core.OldestVersion),
			Steps: []string{
				"install this version on every node in maintenance mode, then run `keepone upgrade finalize`",
				"or install " + core.OldestVersion + " node by node, and finalize that upgrade first",
			},
		})
	} else if core.FinalizeDue(b.state, b.facts.View) {
		list.Add(Finding{
			Kind: KindUpgrade, Subject: AboutCluster(),
			Title: Fact("every node runs the new version, but its new features are not enabled yet"),
			Steps: []string{"if no node has to go back to the older version: `keepone upgrade finalize`"},
		})
	}
	list.addUnexplainedGaps(s)
	return &list
}

// clusterProblems adds the problems that limit the failover of all services.
func (b builder) clusterProblems(s Status, list *Problems) {
	if !s.Quorum {
		list.Add(b.quorumProblem(s))
	}
	if off := b.state.RecentlyPoweredOff(b.facts.Now); len(off) >= b.state.Spec.PowerOffLimit() {
		at := RankAtRisk
		if slices.ContainsFunc(s.Services, Service.isDown) {
			at = RankServiceDown
		}
		list.AddAs(at, Finding{
			Kind: kindPowerOffs, Subject: AboutCluster(),
			Title: Fact("power-off limit reached (%s in the last hour)", strings.Join(off, ", ")),
			Cause: "automatic power-off is suspended",
			Steps: []string{"find out what these nodes have in common: network, storage or power. `keepone fence NODE` still works"},
		})
	}
	list.Add(b.unjoinedProblems(s)...)
	if len(b.state.Spec.Nodes) == 2 {
		list.Add(Finding{
			Kind: kindTwoNodes, Subject: AboutCluster(),
			Title: Fact("a cluster of two nodes can't lose one safely"),
			Cause: "the other one can't know whether the node or the cable has failed",
			Steps: []string{"add a third node, which may be small: `keepone node add`"},
		})
	}
}

func (b builder) quorumProblem(s Status) Finding {
	var silent, noDaemon []string
	for _, node := range s.Nodes {
		switch {
		case node.Name == s.Seen.By:
		case !node.Heard:
			silent = append(silent, node.Name)
		case !node.Daemon:
			noDaemon = append(noDaemon, node.Name)
		}
	}
	f := Finding{
		Kind: KindQuorum, Subject: AboutCluster(),
		Title: Fact("no quorum"),
		Effect: "No leader reaches a majority of the nodes. Nothing can be started or moved, and " +
			"running services are paused unless their node reaches keepone-guard on every node",
	}
	if len(noDaemon) > 0 {
		f.Steps = append(f.Steps, "Start keeponed on "+strings.Join(noDaemon, ", ")+": `systemctl start keeponed`")
	}
	if len(silent) > 0 {
		f.Steps = append(f.Steps,
			"No heartbeat comes from "+strings.Join(silent, ", ")+". Power on enough of them, or repair their links",
			"Only if a majority of the nodes is permanently lost: `keepone recover`")
	}
	if len(f.Steps) == 0 {
		f.Wait = true
		f.Steps = []string{"wait a few seconds for an election, then run `keepone status` again"}
	}
	return f
}

// serviceProblems returns why a service is down, or why it would stay down after the loss of its holder.
func (b builder) serviceProblems(svc Service) []Finding {
	if svc.State != StateRunning {
		f, isProblem := b.downProblem(svc)
		if !isProblem {
			return nil
		}
		f.Kind, f.Subject = kindDown, AboutService(svc.Name)
		return []Finding{f}
	}
	if len(svc.Next) > 0 || b.facts.FromFollower { // only the leader knows the candidates
		return nil
	}
	if shared := b.sharedStorageReason(svc.Name); shared != "" {
		return []Finding{{
			Kind: KindStorage, Subject: AboutService(svc.Name),
			Title:   Fact("no node can use its storage"),
			Cause:   shared,
			MayPass: b.isStorageAway(core.ServiceName(svc.Name)) && !b.hasOldStorageProblem(core.ServiceName(svc.Name)),
			Steps:   []string{"fix the cause. Until then " + svc.Name + " may hang, and can't start again on any node"},
		}}
	}
	return []Finding{b.noCandidateProblem(svc)}
}

// downProblem returns why a service does not run. It returns false if that is normal, or if another problem explains it.
func (b builder) downProblem(svc Service) (Finding, bool) {
	if b.state.Maintenance.On && svc.isDown() {
		f := Finding{
			Title: It("is down, and does not start during maintenance mode"),
			Steps: []string{"when your work allows it: `keepone maintenance off`. The service then starts"},
		}
		if svc.Reason != "" {
			f.Effect = "Reason: " + svc.Reason
		}
		return f, true
	}
	switch svc.State {
	case StateBlocked:
		// A machine that keeps flapping is always a recent disturbance, so only two in a row are waited for.
		mayPass := svc.downFor < 2*patience && b.isDisturbed(core.ServiceName(svc.Name))
		return Finding{Title: It("can't be started"), Cause: svc.Reason, Steps: b.afterBlocked(svc), MayPass: mayPass}, true
	case StateFailed, StateWaiting, StateStarting:
		if svc.detail == detailPaused {
			return pausedProblem(svc), true
		}
		if svc.detail == detailLeaseExpired {
			return Finding{
				Title: It(stoppedWithoutLeader),
				Steps: []string{"run `keepone status` on another node. If that has a quorum, the service starts there. " +
					"Otherwise it starts as soon as there is a quorum"},
			}, true
		}
		if b.state.Services[core.ServiceName(svc.Name)].Grant.AwaitsRepair() {
			return b.repairWaitProblem(svc), true
		}
		return Finding{
			Title: It("is not running"),
			Cause: "it " + svc.Reason,
			Wait:  true,
			Steps: []string{"wait: keepone tries again. `keepone history` shows every attempt"},
		}, svc.Reason != ""
	case StatePromoted:
		return Finding{
			Title: Its("volume is mapped on %s, but its container does not run", svc.Holder),
			Cause: "it " + svc.Reason,
			Steps: []string{"fix the cause. `crm_mon -1` shows whether Pacemaker tries again. `pcs resource cleanup` makes it try immediately"},
		}, svc.detail == detailContainerFailed
	case StateFencing, StateLost:
		return b.lostHolderProblem(svc)
	case StateContained:
		return Finding{
			Title: It("was stopped on %s, but its volume was not released", svc.Holder),
			Wait:  true,
			Steps: []string{"wait: keepone cuts off the storage client, then starts the service"},
		}, true
	}
	return Finding{}, false
}

// lostHolderProblem returns the finding for a service that waits for the fence of its holder. It returns false if
// the holder is online, because the fence's own problem then explains everything.
func (b builder) lostHolderProblem(svc Service) (Finding, bool) {
	f := Finding{Title: It("is down")}
	if obstacle := b.state.Services[core.ServiceName(svc.Name)].Blocked; obstacle != "" {
		f.Cause = "node " + svc.Holder + " ran it, is lost, and can't be fenced yet: " + obstacle
		f.Steps = append([]string{"wait, or fix the cause"}, confirmAdvice(svc.Holder)...)
		return f, true
	}
	f.Cause = "node " + svc.Holder + " ran it, is lost, and is not fenced yet"
	switch {
	case b.facts.FromFollower:
		f.Wait, f.Steps = true, []string{"wait for the fence"}
	case len(svc.Next) == 0:
		f.Steps = []string{"no other node can run it now. Fix the problems of the other nodes"}
	default:
		f.Wait, f.Steps = true, []string{"wait for the fence. The service then starts on " + svc.Next[0]}
	}
	return f, b.facts.View.Nodes[core.NodeName(svc.Holder)].Live != core.LiveOnline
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
		differs := nodes > 0 && ready.Reason != shared
		if ready.OK || ready.Reason == "" || differs {
			return ""
		}
		shared = ready.Reason
		nodes++
	}
	if nodes < 2 {
		return ""
	}
	return shared
}

// isDisturbed reports whether a node or the storage of a service has been away for less time than a switch needs to reboot, or a
// node has just returned, and has not repeated its checks yet.
func (b builder) isDisturbed(service core.ServiceName) bool {
	for name, node := range b.facts.View.Nodes {
		isSilent := node.Live != core.LiveOnline && b.state.Nodes[name].State != core.NodeFenced
		if isSilent && node.Silent < patience {
			return true
		}
	}
	hasJustEnded := func(gap core.Gap) bool { return gap.EndedAgo < stuckAfter }
	return slices.ContainsFunc(b.facts.View.Gaps, hasJustEnded) || (b.isStorageAway(service) && !b.hasOldStorageProblem(service))
}

// isStorageAway reports whether no node that is online gets a response from the storage of a service.
func (b builder) isStorageAway(service core.ServiceName) bool {
	for _, node := range b.facts.View.Nodes {
		if node.Live == core.LiveOnline && node.Report != nil && node.Report.Ready[service].MayCutOff() {
			return false
		}
	}
	return true
}

// hasOldStorageProblem reports whether the storage of a service has failed on all nodes for longer than a disturbance lasts.
func (b builder) hasOldStorageProblem(service core.ServiceName) bool {
	for _, e := range slices.Backward(b.state.History) {
		isAboutAllNodes := e.Service == service && e.Node == ""
		if isAboutAllNodes && (e.Kind == core.EventProblem || e.Kind == core.EventResolved) {
			return e.Kind == core.EventProblem && b.facts.Now.Sub(e.At) >= patience
		}
	}
	return false
}

// confirmAdvice returns the steps for a lost node whose fence can't be proven.
func confirmAdvice(node string) []string {
	return []string{"If that is not possible, go to " + node + " and pull its power cord", "Only then: " + confirmCommand(node)}
}

// cacheProblems returns a finding if the volume is used without its cache.
func (s Service) cacheProblems() []Finding {
	if s.Cache == nil || s.Cache.State != CacheDegraded {
		return nil
	}
	return []Finding{{
		Kind: kindCache, Subject: AboutService(s.Name),
		Title:  Its("volume is used without its cache"),
		Cause:  s.Cache.Reason,
		Effect: "Reads are slower",
		Steps:  []string{"replace the cache's disk in " + s.Holder, "To use the new one: `keepone switchover " + s.Name + "`"},
	}}
}

// snapshotProblems warns before the service's image has so many snapshots that no node can map it.
func (b builder) snapshotProblems(service core.ServiceName) []Finding {
	most := 0 // nodes report the number only if it is high
	for _, node := range b.facts.View.Nodes {
		if node.Report != nil {
			most = max(most, node.Report.Ready[service].Snapshots)
		}
	}
	spec := b.state.Spec.Service(service)
	if most == 0 || spec == nil {
		return nil
	}
	return []Finding{{
		Kind: KindSnapshots, Subject: AboutService(service),
		Title: Its("volume has too many snapshots"),
		Cause: ceph.SnapshotWarning(spec.Volume.Name(), most),
		Steps: []string{fmt.Sprintf("remove those that you don't need: `rbd snap ls %s` lists all", spec.Volume.Name())},
	}}
}

// NoCandidate returns why no other node could take over a service that has a holder.
func NoCandidate(snapshot api.Snapshot, svc Service) Finding {
	return builder{state: snapshot.State, facts: snapshot.Facts}.noCandidateProblem(svc)
}

// noCandidateProblem returns why no other node could take over a running service.
func (b builder) noCandidateProblem(svc Service) Finding {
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
	f := Finding{
		Kind: kindCandidates, Subject: AboutService(svc.Name),
		Title:  Fact("no other node can run it now"),
		Effect: "If " + svc.Holder + " fails, " + svc.Name + " stays down",
		Steps:  []string{"fix the problems of the other nodes"},
	}
	placement, _ := b.facts.Forecast.After(core.NodeName(svc.Holder), core.ServiceName(svc.Name))
	switch {
	case len(drained) > 0:
		f.Cause = terminal.Names(drained, "and") + phrase.Plural(len(drained), " is drained", " are drained")
		f.Steps[0] = "`keepone undrain " + drained[0] + "`"
		if others > 0 {
			f.Steps[0] += ". Or fix the problems of the other nodes"
		}
	case others == 0:
		f.Cause = "the cluster has no other node for it"
		f.Steps[0] = "add a node"
	case placement.Remedy != "":
		f.Cause, f.Steps[0] = placement.Cause, placement.Remedy
	}
	return f
}

// afterBlocked returns what to do about a service that no node can start.
func (b builder) afterBlocked(svc Service) []string {
	missesImage := func(own api.Own) bool { return slices.Contains(own.MissingImages, core.ServiceName(svc.Name)) }
	if b.anyNodeReports(missesImage) {
		return []string{
			"create the front-end with `keepone volume create " + svc.Name + " --size 40G`, or move a running one into the cluster with `keepone adopt`",
			"If " + svc.Name + " has run here before, do neither: look for its image with `rbd trash ls`",
		}
	}
	return []string{"fix the cause. The service then starts automatically"}
}

// anyNodeReports reports whether any node's report about itself matches.
func (b builder) anyNodeReports(matches func(api.Own) bool) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(b.facts.Own)), matches)
}

// probeProblems adds the failing probes of a running service, including those that only warn.
func (b builder) probeProblems(svc Service, list *Problems) {
	if svc.State != StateRunning {
		return
	}
	for _, p := range b.facts.Failing[core.NodeName(svc.Holder)][core.ServiceName(svc.Name)] {
		f := Finding{Kind: kindProbe, Subject: AboutService(svc.Name), Cause: p.Reason}
		f.Title = Its("probe %s has failed", p.Probe).For(p.For.Seconds())
		if p.Cause == core.ProbeLogin {
			f.Title = Its("probe %s can't log in", p.Probe)
		}
		f.Steps, f.Wait = b.probeAdvice(svc, p)
		at := RankServiceDown
		if !isDecisive(p) {
			at = RankMinor
		}
		list.AddAs(at, f)
	}
}

// probeAdvice returns the steps for a failing probe, and whether the operator should just wait.
func (b builder) probeAdvice(svc Service, p core.FailedProbe) (steps []string, wait bool) {
	switch {
	case p.Cause == core.ProbeLogin:
		return []string{"correct the login in the container: `keepone service shell " + svc.Name + "`. The service is not restarted for this"}, false
	case p.WarnOnly:
		return []string{"repair it in the container. The service is not restarted for this probe"}, false
	case b.state.Maintenance.On:
		return []string{"repair it in the container. In maintenance mode keepone restarts nothing", "To turn it off: `keepone maintenance off`"}, false
	case p.WaitsForStorage:
		return []string{"check the storage, because its volume does not respond. The service is not restarted, and continues when the storage does"}, false
	case p.WaitsForWork != core.Work{}:
		return workAdvice(p.WaitsForWork), false
	case p.WaitsForUnit != "":
		return []string{"wait: the container is stopping or starting " + p.WaitsForUnit}, true
	case b.state.Spec.Manager == core.ManagerPacemaker:
		return []string{"wait: if this persists, Pacemaker's monitor restarts the service"}, true
	}
	return []string{"wait: if this persists, keepone restarts the service"}, true
}

package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
	"github.com/keepone-ha/keepone/pkg/status/report"
	"github.com/keepone-ha/keepone/pkg/storage/dmcache"
)

// examination collects the checks of one `keepone doctor`.
type examination struct {
	state   core.State
	facts   api.Facts
	found   map[core.NodeName]Findings
	self    core.NodeName                      // the node that runs doctor
	offsets map[core.NodeName]core.ClockOffset // clocks of the others; without an entry: not measured
	status  status.Status                      // from the results of this examination
	checks  []api.Check
}

// line is a check whose failures are declared problems.
type line struct {
	node  core.NodeName // empty: the whole cluster
	what  string
	fine  string // the text without a problem. If it is empty too, doctor prints nothing
	needs api.Prerequisite
}

// report records a failed check for each finding, or one check that has passed.
func (e *examination) report(l line, findings ...status.Finding) {
	for _, f := range findings {
		check := f.Check(l.what)
		check.Node = l.node
		check.Needs = l.needs
		e.checks = append(e.checks, check)
	}
	if len(findings) == 0 && l.fine != "" {
		e.addNeeding(l.needs, l.node, l.what, "", l.fine)
	}
}

// findings returns the problems of the status that have a kind, and a subject with this name. The cluster has no name.
func findings[Name ~string](s status.Status, kind *status.Kind, name Name) []status.Finding {
	var list []status.Finding
	for _, p := range s.Problems {
		if p.Kind == kind && p.Subject.Name == string(name) {
			list = append(list, p.Finding)
		}
	}
	return list
}

// add records a check for something that the status does not observe. Its text is problem, or fine if problem is empty.
// An empty node means the whole cluster.
func (e *examination) add(node core.NodeName, what, problem, fine string) {
	e.addNeeding("", node, what, problem, fine)
}

// addNeeding is like add, for a check that can't pass without a prerequisite.
func (e *examination) addNeeding(needs api.Prerequisite, node core.NodeName, what, problem, fine string) {
	check := api.Check{Node: node, What: what, OK: problem == "", Text: fine, Needs: needs}
	if problem != "" {
		check.Text = problem
	}
	e.checks = append(e.checks, check)
}

// Doctor checks everything that a failover needs. Every member runs its checks now, because its last report may be
// outdated.
func (c *Checker) Doctor(ctx context.Context) api.Doctor {
	e := examination{state: c.State()}
	var layout api.Ceph
	var survey sync.WaitGroup
	survey.Go(func() {
		layout = c.Ceph(ctx)
		ended(ctx, "Ceph", layout.Problem)
	})
	survey.Go(func() { e.self, e.offsets = c.Self, c.clockOffsets(ctx, e.state.NodeNames()) })
	var ofFeatures []api.Check
	survey.Go(func() { ofFeatures = c.checkFeatures(ctx) })
	e.facts, e.found, _ = c.askMembers(ctx, e.state)
	survey.Wait()
	for _, refresh := range c.Refresh {
		refresh(ctx, &e.facts)
	}
	e.takeStatus(c.Features, layout)
	e.quorum()
	e.members()
	e.checks = append(e.checks, report.ToleranceChecks(e.status.Tolerance)...)
	for _, name := range e.state.NodeNames() {
		e.links(name)
		e.bmc(name)
		e.devices(status.AboutNode(name))
		e.hears(name)
		e.fencing(name)
		e.daemon(name)
		e.clock(name)
		e.networks(name)
	}
	for _, host := range e.state.Spec.Hosts {
		e.devices(status.AboutHost(host.Name))
	}
	e.addresses()
	e.certificates()
	e.ntp()
	e.versions()
	e.nextHolders()
	e.snapshots()
	e.drill()
	e.hostNames()
	if e.state.Spec.UsesCeph() {
		e.mappers()
		e.monitors()
		e.layout(c.Self, layout)
	}
	c.checkSelf(ctx, &e)
	e.reboots()
	e.checks = append(e.checks, ofFeatures...)
	e.otherProblems()
	return api.Doctor{Checks: e.checks}
}

// checkFeatures returns the lines of the features.
func (c *Checker) checkFeatures(ctx context.Context) []api.Check {
	var all []api.Check
	for _, check := range c.More {
		all = append(all, check(ctx)...)
	}
	return all
}

// checkSelf adds the checks that only the node that runs doctor can make.
func (c *Checker) checkSelf(ctx context.Context, e *examination) {
	e.guard(c.Self, boottime.Now().Sub(c.Heard(c.Self)))
	if c.Watchdog != "" {
		e.watchdog(c.Self, c.Watchdog)
	}
	e.caches(ctx, c.Self, func(ctx context.Context, group string) error { return dmcache.HasGroup(ctx, nil, group) })
}

// guard checks the time since the last heartbeat of this node's guard. A cluster with slow timing can have more than
// a second between two heartbeats.
func (e *examination) guard(self core.NodeName, silent time.Duration) {
	problem := ""
	if silent > max(time.Second, e.state.Spec.Timing.Suspect) {
		problem = "no heartbeats arrive from it, and without them this node counts as lost: see systemctl status keepone-guard"
	}
	e.add(self, "guard", problem, "its heartbeats arrive")
}

func (e *examination) quorum() {
	e.report(line{what: "quorum", fine: fmt.Sprintf("%s leads", e.facts.Leader)}, findings(e.status, status.KindQuorum, "")...)
}

// members checks that each node of the cluster document has joined.
func (e *examination) members() {
	for _, p := range e.status.Problems {
		if p.Kind == status.KindUnjoined {
			text := p.Subject.Name + ": " + p.Advice()
			e.checks = append(e.checks, api.Check{What: "members", Text: text, Problem: p.CardID(), Needs: api.NeedsOtherNode})
		}
	}
}

// certificates checks the certificates of the cluster's CA and of each node that reports.
func (e *examination) certificates() {
	e.report(line{what: "certificates"}, findings(e.status, status.KindCertificate, "")...)
	for _, name := range e.state.NodeNames() {
		if !e.facts.Own[name].Certificate.Node.IsZero() {
			l := line{node: name, what: "certificates", fine: "none expires soon"}
			e.report(l, findings(e.status, status.KindCertificate, name)...)
		}
	}
}

// otherProblems adds a note for each problem of the status that no check has reported, so that doctor hides none.
func (e *examination) otherProblems() {
	reported := map[string]bool{}
	for _, check := range e.checks {
		reported[check.Problem] = true
	}
	for _, p := range e.status.Problems {
		if !reported[p.CardID()] && !p.Muted && !p.IsExplained() {
			e.checks = append(e.checks, p.Note(p.CardID()))
		}
	}
}

// takeStatus computes the status from the results of this examination.
func (e *examination) takeStatus(features []status.Feature, layout api.Ceph) {
	if layout.Problem == "" && e.facts.Own != nil { // otherwise the holder's outlook counts
		own := e.facts.Own[e.self]
		own.Ceph = NewCephOutlook(e.state.Spec, layout, e.facts.Now)
		e.facts.Own[e.self] = own
	}
	e.status = status.NewStatus(api.Snapshot{State: e.state, Facts: e.facts}, features)
}

// links checks whether a node's heartbeats arrive, and on which links.
func (e *examination) links(name core.NodeName) {
	heartbeats := line{node: name, what: "heartbeats", fine: "received"}
	if view := e.facts.View.Nodes[name]; view.Live != core.LiveOnline {
		e.report(heartbeats, status.NoHeartbeat(name, view))
		return
	}
	e.report(heartbeats)
	spec := e.state.Spec.Node(name)
	if spec == nil {
		return
	}
	for i, address := range spec.Links {
		l := line{node: name, what: fmt.Sprintf("link %d", i+1), fine: "heartbeats received"}
		silent, wasHeard := e.facts.Links[name][i]
		if silent > e.state.Spec.Timing.Suspect {
			e.report(l, status.SilentLink(name, address.String(), status.Seconds(silent)))
		} else if wasHeard {
			e.report(l)
		}
	}
}

// devices reports fence devices of a node or host that respond, and may fail in a fence.
func (e *examination) devices(machine status.Subject) {
	found := status.DeviceFindings(api.Snapshot{State: e.state, Facts: e.facts}, machine)
	e.report(line{node: core.NodeName(machine.Name), what: "fence devices"}, found...)
}

// bmc checks that a node has a BMC, and that another node can use it.
func (e *examination) bmc(name core.NodeName) {
	l := line{node: name, what: "BMC", needs: api.NeedsOtherNode}
	spec := e.state.Spec.Node(name)
	writer := e.state.ServiceWritingOutside(name)
	switch {
	case spec == nil:
	case spec.BMC != nil && e.facts.BMC[name] == "":
		e.addNeeding(l.needs, name, l.what, "", "can be used to fence the node")
	case spec.BMC != nil:
		e.report(l, status.UnusableBMC(api.Snapshot{State: e.state, Facts: e.facts}, name))
	case e.state.NeedsHuman(name) != "":
		e.report(l, status.NoBMC(&e.state, name))
	case writer != "":
		const problem = "none in the cluster document, and cutting off the storage does not keep %s from writing to %s: add a BMC or a fence device"
		e.addNeeding(l.needs, name, l.what, fmt.Sprintf(problem, writer, e.state.OutsideWrites(writer)), "")
	case !spec.Witness:
		const problem = "none in the cluster document: after a loss of this node, a failover needs the storage or `keepone fence confirm`"
		e.addNeeding(l.needs, name, l.what, problem, "")
	}
}

// hears checks whether a node receives the heartbeats of all nodes that the leader sees, because it may become the
// next leader.
func (e *examination) hears(name core.NodeName) {
	report := e.facts.View.Nodes[name].Report
	if report == nil || len(report.HeartbeatsFrom) == 0 {
		return // another check reports it
	}
	var missing []string
	for _, other := range e.state.NodeNames() {
		if e.facts.View.Nodes[other].Live == core.LiveOnline && !slices.Contains(report.HeartbeatsFrom, other) {
			missing = append(missing, string(other))
		}
	}
	problem := ""
	if len(missing) > 0 {
		problem = fmt.Sprintf("it receives no heartbeats from %s, which would count as lost if it became the leader. For each of them, %s",
			strings.Join(missing, ", "), status.OpenHeartbeatPort)
	}
	e.add(name, "receives heartbeats from the others", problem, phrase.List(report.HeartbeatsFrom))
}

// fencing checks whether the other nodes could fence a node for each service that it may hold.
func (e *examination) fencing(name core.NodeName) {
	for _, svc := range e.state.Spec.Services {
		if !e.state.Spec.MayHold(name, svc.Name) {
			continue
		}
		l := line{node: name, what: "fence for " + string(svc.Name), fine: "its policy can be met", needs: api.NeedsOtherNode}
		if writes := e.state.OutsideWrites(svc.Name); writes.Any() {
			l.fine += fmt.Sprintf(", but not by storage alone, because it also writes to %s", writes)
		}
		if forecast := core.Fenceable(e.state, e.facts.View, name, svc.Name); forecast.OK {
			e.report(l)
		} else {
			e.report(l, status.CannotFence(&e.state, name, svc.Name, forecast.Problem))
		}
	}
}

// daemon checks what a node's daemon reports: its cluster document, and its access to storage.
func (e *examination) daemon(name core.NodeName) {
	view := e.facts.View.Nodes[name]
	if view.Report == nil {
		e.missingReport(name, view)
		return
	}
	document := line{node: name, what: "cluster document", fine: fmt.Sprintf("uses version %d", e.state.Document.Version)}
	if e.state.UsesDocument(view.Report, e.facts.Now) {
		e.report(document)
	} else {
		e.report(document, status.OtherDocument(name))
	}
	if spec := e.state.Spec.Node(name); spec != nil && spec.Witness {
		return
	}
	for _, svc := range e.state.Spec.Services {
		e.storage(name, svc, view.Report.Ready[svc.Name])
	}
}

// missingReport reports a node whose daemon has not run its checks.
func (e *examination) missingReport(name core.NodeName, view core.NodeView) {
	l := line{node: name, what: "daemon"}
	switch {
	case view.Live != core.LiveOnline:
		e.add(name, l.what, "does not respond, so nothing was checked on this node", "")
	case view.Daemon:
		e.report(l, status.NoReport(name))
	default:
		e.report(l, status.DaemonDown(name))
	}
}

// storage checks that a node could use the storage of a service.
func (e *examination) storage(name core.NodeName, svc core.ServiceSpec, ready core.Ready) {
	l := line{node: name, what: "storage of " + string(svc.Name)}
	if slices.Contains(e.found[name].MissingImages, svc.Name) {
		l.needs = api.NeedsImage
	}
	switch {
	case ready.Reason != "":
		e.report(l, status.CannotStart(&e.state, name, svc.Name, ready.Reason))
	case ready.OK:
		e.addNeeding(l.needs, name, l.what, "", storageOf(svc.Volume).describe(ready))
	default:
		e.addNeeding(l.needs, name, l.what, "not checked yet: repeat this in a few seconds", "")
	}
}

// nextHolders checks that each service that is held could fail over now.
func (e *examination) nextHolders() {
	if e.state.Maintenance.On {
		e.add("", "maintenance", "it is on, so nothing is started, moved or fenced: `keepone maintenance off`", "")
	}
	if e.facts.FromFollower { // only the leader knows the candidates
		return
	}
	for _, svc := range e.status.Services {
		if svc.Holder == "" {
			continue
		}
		l := line{what: "next holder of " + svc.Name, fine: phrase.List(svc.Next) + " could run it"}
		if len(svc.Next) > 0 {
			e.report(l)
			continue
		}
		f := status.NoCandidate(api.Snapshot{State: e.state, Facts: e.facts}, svc)
		_, vetoes := core.Candidates(e.state, e.facts.View, e.facts.Now, core.ServiceName(svc.Name), core.NodeName(svc.Holder))
		var reasons []string
		for _, node := range slices.Sorted(maps.Keys(vetoes)) {
			reasons = append(reasons, string(node)+": "+vetoes[node])
		}
		f.Evidence = strings.Join(reasons, "; ")
		e.report(l, f)
	}
}

// drill shows the last drill. An old one is no problem.
func (e *examination) drill() {
	text := "none in the history: rehearse a failover with `keepone drill`"
	if last, ok := e.state.LastDrill(); ok {
		kind, by, _ := history.Requested(last)
		text = fmt.Sprintf("%.0f days ago: %s requested by %s", e.facts.Now.Sub(last.At).Hours()/24, kind, by)
	}
	e.add("", "last drill", "", text)
}

// versions checks that all nodes run the same build. Different builds are acceptable only during an upgrade.
func (e *examination) versions() {
	nodes := map[string][]string{}
	for _, name := range e.state.NodeNames() {
		report := e.facts.View.Nodes[name].Report
		if report == nil {
			continue
		}
		nodes[report.Version] = append(nodes[report.Version], string(name))
		if report.GuardVersion != "" && report.GuardVersion != report.Version {
			nodes[report.GuardVersion] = append(nodes[report.GuardVersion], "the guard of "+string(name))
		}
	}
	var list []string
	for version, names := range nodes {
		list = append(list, version+" on "+strings.Join(names, ", "))
	}
	slices.Sort(list)
	switch {
	case len(list) == 0:
	case len(list) > 1 && !e.state.IsTooOld():
		e.add("", "versions", strings.Join(list, "; ")+": finish the upgrade", "")
	default:
		e.report(line{what: "versions", fine: strings.Join(list, "; ")}, findings(e.status, status.KindUpgrade, "")...)
	}
}

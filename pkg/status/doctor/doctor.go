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

// add records one check. Its text is problem, or fine if problem is empty. An empty node means the whole cluster.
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
	survey.Go(func() { ofFeatures = c.checkCluster(ctx) })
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
		e.devices("node", name)
		e.hears(name)
		e.fencing(name)
		e.daemon(name)
		e.clock(name)
		e.networks(name)
	}
	for _, host := range e.state.Spec.Hosts {
		e.devices("host", host.Name)
	}
	e.addresses()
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
	e.otherProblems()
	return api.Doctor{Checks: append(e.checks, ofFeatures...)}
}

// checkCluster returns the lines that features have about the whole cluster.
func (c *Checker) checkCluster(ctx context.Context) []api.Check {
	var all []api.Check
	for _, check := range c.More {
		if check.OfCluster != nil {
			all = append(all, check.OfCluster(ctx)...)
		}
	}
	return all
}

// checkSelf adds the checks that only the node that runs doctor can make.
func (c *Checker) checkSelf(ctx context.Context, e *examination) {
	e.guard(c.Self, boottime.Now().Sub(c.Heard(c.Self)))
	e.add(c.Self, "certificates", c.Certificate(), "none expires soon")
	if c.Watchdog != "" {
		e.watchdog(c.Self, c.Watchdog)
	}
	for _, check := range c.More {
		if check.OfCluster == nil {
			e.add(c.Self, check.What, check.Problem(), check.Good)
		}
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
	if e.facts.Quorum {
		e.add("", "quorum", "", fmt.Sprintf("%s leads", e.facts.Leader))
		return
	}
	e.addProblems("quorum", status.KindQuorum)
}

// members checks that each node of the cluster document has joined.
func (e *examination) members() {
	for _, p := range e.status.Problems {
		if p.Kind == status.KindUnjoined {
			e.addNeeding(api.NeedsOtherNode, "", "members", p.Subject.Name+": "+p.Advice(), "")
		}
	}
}

// addProblems adds a failed check for each problem of a kind.
func (e *examination) addProblems(what string, kind *status.Kind) {
	for _, p := range e.status.Problems {
		if p.Kind == kind {
			e.checks = append(e.checks, p.Check(what))
		}
	}
}

// otherProblems adds a note for each problem of the status that no check covers. The checks are about what a failover needs.
func (e *examination) otherProblems() {
	for _, p := range e.status.Problems {
		if !p.Kind.HasCheck && !p.Muted && !p.IsExplained() {
			note := p.Check(p.CardID())
			note.OK, note.Note = true, true
			e.checks = append(e.checks, note)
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

// openPort is what to do if only heartbeats are lost.
const openPort = "let heartbeats through (UDP port 7481 by default), and see systemctl status keepone-guard there"

// links checks whether a node's heartbeats arrive, and on which links.
func (e *examination) links(name core.NodeName) {
	view, problem := e.facts.View.Nodes[name], ""
	if view.Live != core.LiveOnline {
		problem = fmt.Sprintf("none for %s on any link: ", view.Silent.Round(time.Second))
		if view.OnlyReports {
			problem += "its daemon's reports arrive nevertheless; " + openPort
		} else {
			problem += "check its power, links and keepone-guard"
		}
	}
	e.add(name, "heartbeats", problem, "received")
	for _, link := range slices.Sorted(maps.Keys(e.facts.Links[name])) {
		problem, silent := "", e.facts.Links[name][link]
		if silent > e.state.Spec.Timing.Suspect {
			problem = fmt.Sprintf("no heartbeat for %s: check cable, switch and address", silent.Round(time.Second))
		}
		e.add(name, fmt.Sprintf("link %d", link+1), problem, "heartbeats received")
	}
}

// devices reports fence devices of a node or host that respond, and may fail in a fence.
func (e *examination) devices(table string, name core.NodeName) {
	for _, problem := range status.DeviceFindings(&e.state, e.facts.View, table, name) {
		e.add(name, "fence devices", problem.Advice(), "")
	}
}

func (e *examination) bmc(name core.NodeName) {
	spec := e.state.Spec.Node(name)
	if spec != nil && spec.BMC != nil {
		e.addNeeding(api.NeedsOtherNode, name, "BMC", e.facts.BMC[name], "can be used to fence the node")
	} else if problem := e.state.NeedsHuman(name); problem != "" {
		e.addNeeding(api.NeedsOtherNode, name, "BMC", problem, "")
	} else if service := e.state.ServiceWritingOutside(name); service != "" {
		const problem = "none in the cluster document, and cutting off the storage does not keep %s from writing to %s: add a BMC or a fence device"
		e.addNeeding(api.NeedsOtherNode, name, "BMC", fmt.Sprintf(problem, service, e.state.OutsideWrites(service)), "")
	} else if spec != nil && !spec.Witness {
		e.addNeeding(api.NeedsOtherNode, name, "BMC", "none in the cluster document: after a loss of this node, a failover needs the storage or `keepone fence confirm`", "")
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
		problem = fmt.Sprintf("it receives no heartbeats from %s, which would count as lost if it became the leader: %s", strings.Join(missing, ", "), openPort)
	}
	e.add(name, "receives heartbeats from the others", problem, phrase.List(report.HeartbeatsFrom))
}

// fencing checks whether the other nodes could fence a node for each service that it may hold.
func (e *examination) fencing(name core.NodeName) {
	for _, svc := range e.state.Spec.Services {
		if !e.state.Spec.MayHold(name, svc.Name) {
			continue
		}
		problem := ""
		if forecast := core.Fenceable(e.state, e.facts.View, name, svc.Name); !forecast.OK {
			problem = forecast.Problem
		}
		fine := "its policy can be met"
		if writes := e.state.OutsideWrites(svc.Name); writes.Any() {
			fine += fmt.Sprintf(", but not by storage alone, because it also writes to %s", writes)
		}
		e.addNeeding(api.NeedsOtherNode, name, "fence for "+string(svc.Name), problem, fine)
	}
}

// daemon checks what a node's daemon reports: its cluster document, and its access to storage.
func (e *examination) daemon(name core.NodeName) {
	report := e.facts.View.Nodes[name].Report
	if report == nil {
		e.add(name, "daemon", "sends no report, so the node is not a candidate: see journalctl -u keeponed there", "")
		return
	}
	digest := ""
	if !e.state.UsesDocument(report, e.facts.Now) {
		digest = "it uses another version, so it is not a candidate: if this persists, run systemctl restart keeponed there"
	}
	e.add(name, "cluster document", digest, fmt.Sprintf("uses version %d", e.state.Document.Version))
	if spec := e.state.Spec.Node(name); spec != nil && spec.Witness {
		return
	}
	for _, svc := range e.state.Spec.Services {
		ready := report.Ready[svc.Name]
		problem := ready.Reason
		if !ready.OK && problem == "" {
			problem = "not checked yet: repeat this in a few seconds"
		}
		var needs api.Prerequisite
		if slices.Contains(e.found[name].MissingImages, svc.Name) {
			needs = api.NeedsImage
		}
		e.addNeeding(needs, name, "storage of "+string(svc.Name), problem, storageOf(svc.Volume).describe(ready))
	}
}

// nextHolders checks that each service that is held could fail over now.
func (e *examination) nextHolders() {
	if e.state.Maintenance.On {
		e.add("", "maintenance", "it is on, so nothing is started, moved or fenced: `keepone maintenance off`", "")
	}
	for _, name := range e.state.ServiceNames() {
		grant := e.state.Services[name].Grant
		if grant == nil || e.facts.FromFollower {
			continue
		}
		candidates, vetoes := core.Candidates(e.state, e.facts.View, e.facts.Now, name, grant.Node)
		problem := ""
		if len(candidates) == 0 {
			list := []string{"no other node could run it now"}
			for _, node := range slices.Sorted(maps.Keys(vetoes)) {
				list = append(list, string(node)+": "+vetoes[node])
			}
			problem = strings.Join(list, "; ")
		}
		e.add("", "next holder of "+string(name), problem, phrase.List(candidates)+" could run it")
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
	case e.state.IsTooOld():
		e.addProblems("versions", status.KindUpgrade)
	case len(list) > 1:
		e.add("", "versions", strings.Join(list, "; ")+": finish the upgrade", "")
	case core.FinalizeDue(e.state, e.facts.View):
		e.add("", "versions", list[0]+": run `keepone upgrade finalize` to use its new features; no node can return to an older version after that", "")
	default:
		e.add("", "versions", "", list[0])
	}
}

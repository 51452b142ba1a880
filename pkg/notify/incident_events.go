package notify

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file assigns the events that are reported by themselves to incidents. Routine events, such as snapshots and changes of
// the cluster document, belong to none.

// openProblem is a problem whose end has not been found yet.
type openProblem struct {
	*incident
	first history.Record
	isOwn bool // otherwise the problem is a side effect of its incident
}

// lostVMs describes the VMs of a lost host while some of them are down.
type lostVMs struct {
	*incident
	down    Downtime
	running int          // number of VMs that have a Downtime already
	ids     map[int]bool // of the VMs that the events have named
}

func (g *grouping) addSingle(r history.Record) {
	w := g.write
	if alert, isAlert := r.Alert(); isAlert {
		g.addAlert(r, alert)
		return
	}
	switch r.Kind {
	case core.EventRequest:
		g.addRequest(r)
	case core.EventVMs:
		g.addVMs(r)
	case core.EventCrash:
		crash := g.begin(IncidentWarning, r.Summary, r)
		crash.addLine(r, w.sentence(r))
		crash.addAffectedVMs(r, Downtime{})
	case core.EventMaintenance:
		g.addMaintenance(r)
	case core.EventProblem:
		g.addProblem(r)
	case core.EventResolved:
		g.resolve(keyOfProblem(r), r)
	case core.EventVolume:
		if r.What == history.RestoreDrillFailed {
			g.begin(IncidentWarning, "Restore drill failed", r).addLine(r, w.sentence(r))
		} else if r.What == history.RestoreDrillPassed {
			g.begin(IncidentPlanned, "Restore drill passed", r).addLine(r, w.sentence(r))
		}
	}
}

func (g *grouping) addAlert(r history.Record, alert history.Alert) {
	if alert.IsOver {
		g.resolve(keyOfAlert(r, alert), r)
		return
	}
	g.beginProblem(keyOfAlert(r, alert), r, g.write.alert(r, alert))
}

// addRequest adds both events of a request to the incident that it belongs to. An operator's drain is an incident of its own.
func (g *grouping) addRequest(r history.Record) {
	if r.What == history.RequestMade {
		g.requests[r.Request] = r
		return
	}
	made := g.requests[r.Request]
	i := g.ofPlan[g.outages.PlanAt(made.Plan, r.ID)]
	isDrain := r.RequestKind == core.RequestDrain || r.RequestKind == core.RequestUndrain
	isFence := r.RequestKind == core.RequestFence || r.RequestKind == core.RequestFenceConfirm
	n := g.write.requestAnswered(r, made.By)
	switch {
	case i != nil:
		i.addEvent(r)
	case isDrain && r.RequestState == core.RequestDone:
		i = g.begin(IncidentPlanned, fmt.Sprintf("%s was %sed by %s", r.Node, r.RequestKind, cmp.Or(history.Person(made.By), "an operator")), r)
	case isFence && made.ByPerson:
		i = g.ofLostNode(r.Node, r.Wall, r.Wall)
		if i != nil {
			i.addLine(r, n.what)
		}
	}
	if i != nil {
		i.addEvent(made)
	}
}

func (g *grouping) addMaintenance(r history.Record) {
	key := problemKey{kind: r.Kind}
	if p := g.outages.ShutdownAt(r.ID); p != nil && g.unresolved[key] == nil {
		g.ofPlan[p].addEvent(r)
		return
	}
	period := g.unresolved[key]
	switch {
	case r.What == history.MaintenanceOn && period == nil:
		period = &openProblem{incident: g.begin(IncidentPlanned, "Maintenance mode", r), first: r, isOwn: true}
		g.unresolved[key] = period
	case period == nil:
		return
	case r.What == history.MaintenanceOff:
		delete(g.unresolved, key)
	}
	period.addLine(r, g.write.plain(r).what)
}

// addProblem adds a problem with a BMC or the storage. One that follows from the absence of its node belongs to
// that incident.
func (g *grouping) addProblem(r history.Record) {
	key := keyOfProblem(r)
	plan, _ := g.outages.Expecting(r.Node, r.ID)
	i := cmp.Or(g.ofPlan[plan], g.ofLostNode(r.Node, r.Wall, r.Wall))
	switch {
	case r.IsAboutNetwork(): // it is an outage
	case i != nil:
		i.addEvent(r)
		g.unresolved[key] = &openProblem{incident: i, first: r}
	case isSideEffectOfShutdown(&g.write.State, g.outages, r):
	default:
		g.addOwnProblem(key, r)
	}
}

// series is an incident of equal problems on several machines.
type series struct {
	*incident
	title    string // of the first problem
	machines []core.NodeName
	newest   time.Time
}

// addOwnProblem adds a problem that no other incident explains. Equal problems that begin on several machines at about the same
// time probably have one cause, such as the network of the BMCs, and share an incident.
func (g *grouping) addOwnProblem(key problemKey, r history.Record) {
	const sameTime = 2 * time.Minute
	n := g.write.problem(r, false)
	s := g.series[r.What]
	if s == nil || r.Wall.Sub(s.newest) > sameTime || slices.Contains(s.machines, r.Node) {
		g.beginProblem(key, r, n)
		g.series[r.What] = &series{incident: g.unresolved[key].incident, title: n.title, machines: []core.NodeName{r.Node}, newest: r.Wall}
		return
	}
	s.machines, s.newest = append(s.machines, r.Node), r.Wall
	s.Title = fmt.Sprintf("%s. The same for %d more", s.title, len(s.machines)-1)
	s.addLine(r, terminal.WithFullStop(n.title))
	g.unresolved[key] = &openProblem{incident: s.incident, first: r, isOwn: true}
}

func (g *grouping) beginProblem(key problemKey, r history.Record, n note) {
	p := g.unresolved[key]
	if p == nil || !p.isOwn {
		p = &openProblem{incident: g.begin(IncidentWarning, n.title, r), first: r, isOwn: true}
		p.isProblem = r.Kind == core.EventProblem
		g.unresolved[key] = p
	}
	if r.Kind == core.EventProblem { // the rest of its note is about the present
		n.what = terminal.Sentence("cause: " + n.detail)
	}
	p.addLine(r, n.what)
}

func (g *grouping) resolve(key problemKey, r history.Record) {
	p := g.unresolved[key]
	if p == nil {
		return
	}
	delete(g.unresolved, key)
	if !p.isOwn {
		p.addEvent(r)
		return
	}
	resolved := "Resolved"
	if r.Kind == core.EventResolved && r.Node != "" {
		resolved += " for " + string(r.Node)
	}
	p.addLine(r, fmt.Sprintf("%s after %s.", resolved, phrase.Spelled.Format(r.Wall.Sub(p.first.Wall))))
}

// addVMs adds news about the VMs of a lost host.
func (g *grouping) addVMs(r history.Record) {
	key := problemKey{service: r.Service, node: r.Node, kind: r.Kind}
	lost := g.lostVMs[key]
	leaderless := leaderlessBeforeVMs(g.outages, r)
	wasStillDown := lost != nil
	if !wasStillDown {
		lost = g.beginVMs(r, leaderless)
	}
	delete(g.lostVMs, key)
	lost.addLine(r, g.write.vmsText(r, leaderless))
	if r.What == history.VMsUntouched {
		lost.forgetDownVMs(r.Service)
		return
	}
	lost.addAffectedVMs(r, lost.down)
	if r.Facts != nil {
		for _, vm := range r.Facts.Affected {
			lost.ids[vm.ID] = true
		}
	}
	lost.raise(IncidentOutage)
	down := lost.down
	switch restarted := r.VMs - lost.running; {
	case r.Phases != nil && restarted > 0 && !wasStillDown:
		down.What, down.Event = lost.next(restarted, r.Node), r.ID
		lost.addDowntime(down, down.Since.Add(vmsDownFor(r, leaderless)))
		lost.running = r.VMs
	case r.Phases != nil && restarted > 0: // its phases may count from a later boot of the host
		down.What = lost.next(restarted, r.Node)
		lost.addDowntime(down, r.Wall)
		lost.running = r.VMs
	case wasStillDown && r.What == history.VMsRunAgain:
		down.What = lost.restOf(r.Node)
		lost.addDowntime(down, r.Wall)
	}
	if r.What == history.VMsStillDown {
		g.lostVMs[key] = lost
	}
}

func (g *grouping) beginVMs(r history.Record, leaderless *outage.Outage) *lostVMs {
	down := Downtime{IsOfVMs: true, Since: r.Wall.Add(-vmsDownFor(r, leaderless)), AtMost: leaderless != nil && leaderless.Kind == outage.Blackout}
	if r.Facts != nil && len(r.Facts.Affected) > 0 { // the event may come long after its phases have ended
		down.Since = earlierOf(down.Since, r, r.Facts.Affected[0])
	}
	i := cmp.Or(g.ofLeaderless[leaderless], g.ofLostNode(r.Node, down.Since, r.Wall))
	if i == nil { // a standalone host
		i = g.begin(IncidentWarning, history.Loss{Node: r.Node, Proof: r.Proof}.String(), r)
	}
	if r.Phases == nil && leaderless == nil && i.Began.Before(down.Since) { // no VM runs again, so the event does not say when the host was lost
		down.Since = i.Began
	}
	if g.write.Spec.Host(r.Node) != nil && r.What != history.VMsUntouched { // the history has no event about its return
		i.Machines = append(i.Machines, Downtime{What: string(r.Node), Since: down.Since, AtLeast: true}.endAt(r.Wall))
	}
	return &lostVMs{incident: i, down: down, ids: map[int]bool{}}
}

// markUnresolved marks the incidents whose problems or VMs have no end in the history.
func (g *grouping) markUnresolved() {
	for _, p := range g.unresolved {
		isGone := (p.first.Node != "" && g.write.Spec.Machine(p.first.Node) == nil) || (p.first.Service != "" && g.write.Spec.Service(p.first.Service) == nil)
		if p.isOwn && !isGone {
			p.markPending("Not over yet")
		}
	}
	for _, r := range g.records { // in a fixed order
		key := problemKey{service: r.Service, node: r.Node, kind: r.Kind}
		lost := g.lostVMs[key]
		if lost == nil {
			continue
		}
		delete(g.lostVMs, key)
		if _, hasCard := g.write.status().Card(status.CardID(status.KindVMs, r.Node)); !hasCard {
			continue
		}
		for vm := range lost.downVMs(r.Service) {
			vm.Open, vm.AtLeast = true, false
			vm.Downtime = vm.endAt(g.now)
		}
		lost.down.What, lost.down.Open = lost.restOf(r.Node), true
		lost.addDowntime(lost.down, g.now)
	}
}

// restOf names the VMs of a host that have no Downtime yet.
func (l *lostVMs) restOf(host core.NodeName) string {
	if l.running > 0 {
		return fmt.Sprintf("Other VMs of %s", host)
	}
	return fmt.Sprintf("VMs of %s", host)
}

// next names some VMs of a host that get a Downtime now.
func (l *lostVMs) next(count int, host core.NodeName) string {
	vms := "VMs"
	if count == 1 {
		vms = "VM"
	}
	if l.running > 0 {
		vms = "more " + vms
	}
	return fmt.Sprintf("%d %s of %s", count, vms, host)
}

// leaderlessBeforeVMs returns the time without a leader in which the host of some VMs was lost, or nil.
func leaderlessBeforeVMs(h outage.History, r history.Record) *outage.Outage {
	return h.Leaderless(r.Wall.Add(-vmsDownFor(r, nil)), r.Wall)
}

// vmsDownFor returns how long users waited for the VMs that an event reports as running. leaderless may be nil.
func vmsDownFor(r history.Record, leaderless *outage.Outage) time.Duration {
	var took time.Duration
	if r.Phases != nil {
		took = r.Phases.Total()
	}
	if leaderless != nil {
		took = max(took, r.Wall.Sub(leaderless.Began()))
	}
	return took
}

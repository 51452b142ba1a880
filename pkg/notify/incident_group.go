package notify

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file assigns planned work, absences of nodes and outages of services to incidents. The widest cause comes first and
// gives the title. incident_events.go adds the VMs and the single events.

// grouping is the state of groupIncidents.
type grouping struct {
	write   *writer
	records []history.Record
	outages outage.History
	now     time.Time

	all          []*incident
	ofPlan       map[*outage.Plan]*incident
	ofLeaderless map[*outage.Outage]*incident
	ofAbsence    map[*outage.Absence]*incident
	ofNetwork    map[uint64]*incident // by the event with which the network was lost
	unresolved   map[problemKey]*openProblem
	lostVMs      map[problemKey]*lostVMs
	requests     map[uint64]history.Record
	series       map[history.What]*series // the newest one of each kind of problem
}

func groupIncidents(w *writer, records []history.Record, now time.Time) []*incident {
	g := &grouping{
		write: w, records: records, outages: outage.Derive(&w.State, records), now: now,
		ofPlan:       map[*outage.Plan]*incident{},
		ofLeaderless: map[*outage.Outage]*incident{},
		ofAbsence:    map[*outage.Absence]*incident{},
		ofNetwork:    map[uint64]*incident{},
		unresolved:   map[problemKey]*openProblem{},
		lostVMs:      map[problemKey]*lostVMs{},
		requests:     map[uint64]history.Record{},
		series:       map[history.What]*series{},
	}
	for _, p := range g.outages.Plans {
		g.addPlan(p)
	}
	for _, o := range g.outages.Outages {
		if o.Kind == outage.Blackout || o.Kind == outage.NoQuorum {
			g.addLeaderless(o)
		}
	}
	for _, a := range g.outages.Absences {
		g.addAbsence(a)
	}
	for _, o := range g.outages.Outages {
		if o.Kind == outage.NoNetwork {
			g.addNetworkLoss(o)
		}
	}
	for _, o := range g.outages.Outages {
		if o.Kind == outage.Interruption {
			g.addInterruption(o)
		}
	}
	for _, r := range records {
		g.addSingle(r)
	}
	g.markUnresolved()
	return g.all
}

// begin adds an incident.
func (g *grouping) begin(kind IncidentKind, title string, first history.Record) *incident {
	i := &incident{Incident: Incident{Kind: kind, Title: title, Began: first.Wall.Add(-first.Silence())}}
	i.addEvent(first)
	g.all = append(g.all, i)
	return i
}

// addEvents adds the events from first to end that match. The ID of end is 0 if there is no end yet.
func (g *grouping) addEvents(i *incident, first, end history.Record, matches func(history.Record) bool) {
	from, _ := slices.BinarySearchFunc(g.records, first.ID, func(r history.Record, id uint64) int { return cmp.Compare(r.ID, id) })
	for _, r := range g.records[from:] {
		if end.ID != 0 && r.ID > end.ID {
			return
		}
		if matches(r) {
			i.addEvent(r)
		}
	}
}

// endOf returns the time of the event that ends something, or the present time if there is no such event.
func (g *grouping) endOf(end history.Record) time.Time {
	if end.ID == 0 {
		return g.now
	}
	return end.Wall
}

func (g *grouping) addPlan(p *outage.Plan) {
	i := g.begin(IncidentPlanned, planTitle(p), p.First)
	g.ofPlan[p] = i
	_, hasPowerCard := g.write.status().Card(status.KindPower.ID) // a UPS can leave the cluster document without an event
	if p.IsOpen() && (p.Kind == history.PlanRoll || hasPowerCard) {
		i.markPending("Not over yet")
	}
	isUnplanned := false
	for _, r := range p.Records {
		if r.What == history.RollNodeDone || r.What == history.RollStopOrdered {
			i.addEvent(r)
			continue
		}
		n := g.write.rollOrPower(r, false)
		i.addLine(r, n.what)
		if n.severity != core.SeverityInfo {
			i.raise(IncidentWarning)
		}
		isUnplanned = isUnplanned || r.What == history.BatteryLow
	}
	if isUnplanned {
		i.raise(IncidentOutage)
	}
	if p.Shutdown.ID != 0 {
		i.addDowntime(Downtime{What: "The whole cloud", Since: p.Shutdown.Wall, Open: p.IsOpen()}, g.endOf(p.End))
	}
}

func planTitle(p *outage.Plan) string {
	hasLowBattery := slices.ContainsFunc(p.Records, func(r history.Record) bool { return r.What == history.BatteryLow })
	switch {
	case p.Kind == history.PlanRoll && p.End.What == history.RollComplete:
		return "Roll, complete"
	case p.Kind == history.PlanRoll && p.End.What == history.RollStopped:
		return "Roll, stopped"
	case p.Kind == history.PlanRoll && p.Records[len(p.Records)-1].What == history.RollHalted:
		return "Roll, halted"
	case p.Kind == history.PlanRoll:
		return "Roll"
	case hasLowBattery:
		return "Power outage: the battery ran low, and keepone shut the cluster down"
	case p.Shutdown.Drill:
		return "Power drill"
	case p.Shutdown.ID != 0:
		return "Shutdown of the cluster"
	case p.IsOpen():
		return "Power outage: on battery"
	}
	return "Power outage: the battery has bridged it"
}

// addLeaderless adds a blackout, or the outage of one service for lack of a quorum.
func (g *grouping) addLeaderless(o *outage.Outage) {
	if o.End.Phases == nil {
		return
	}
	i := g.ofLeaderless[g.outages.Leaderless(o.End.Wall.Add(-o.End.Phases.Total()), o.End.Wall)] // that of another service
	if p := g.outages.ShutdownAt(o.End.ID); p != nil {
		i = g.ofPlan[p]
	}
	title := "The cluster had no quorum"
	if o.Kind == outage.Blackout {
		title = "Blackout: most nodes were off at the same time"
	}
	if i == nil {
		i = g.begin(IncidentOutage, title, o.End)
		i.Began = o.Began()
	}
	g.ofLeaderless[o] = i
	if o.Kind == outage.Blackout {
		i.addLine(o.End, g.write.blackout(o.End, nil).what)
		return
	}
	i.addLine(o.End, g.write.withoutQuorum(o.End, nil).what)
	i.addDowntime(Downtime{What: g.write.name(o.Service), Since: o.Began(), Event: o.End.ID}, o.End.Wall)
}

func (g *grouping) addAbsence(a *outage.Absence) {
	node := a.Loss.Node
	plan, _ := g.outages.Expecting(node, a.First.ID)
	i := g.ofPlan[plan]
	if i == nil {
		i = g.ofLeaderless[g.outages.Leaderless(a.First.Wall, a.End.Wall)]
	}
	isPartOfMore := i != nil
	if !isPartOfMore && a.First.ID == a.End.ID && g.isFirstBoot(a.End) {
		return
	}
	if !isPartOfMore {
		i = g.beginAbsence(a)
	}
	g.ofAbsence[a] = i
	isOfNode := func(r history.Record) bool {
		isAboutPresence := r.Kind == core.EventNode || r.Kind == core.EventFence || r.Kind == core.EventStorageFence
		return r.Node == node && isAboutPresence
	}
	g.addEvents(i, a.First, a.End, isOfNode)
	_, isMember := g.write.Nodes[node]
	if _, lastHeard := a.LastHeartbeat(); a.First.ID != a.End.ID && (isMember || !a.IsOpen()) {
		i.Machines = append(i.Machines, Downtime{What: string(node), Since: lastHeard, Open: a.IsOpen()}.endAt(g.endOf(a.End)))
	}
	switch {
	case a.IsOpen() && isMember && plan == nil:
		i.markPending(string(node) + " is not back yet")
	case !a.IsOpen() && !isPartOfMore && a.First.ID != a.End.ID:
		i.addLine(a.End, g.write.nodeIsBack(a, false).what)
	}
}

func (g *grouping) beginAbsence(a *outage.Absence) *incident {
	lastHeard, _ := a.LastHeartbeat()
	loss := a.Loss
	loss.ShutDown = status.WasShutDown(&g.write.State, loss.Node, lastHeard)
	isUnexplained := loss.Cause().Kind == history.CauseSilence
	loss.Rebooted = isUnexplained && a.End.What == history.NodeBooted
	kind := IncidentWarning
	if loss.OrderedBy != "" || loss.ShutDown || g.wasDrained(loss.Node, a.First.ID) {
		kind = IncidentPlanned
	}
	return g.begin(kind, loss.String(), a.First)
}

// isFirstBoot reports whether the history has no earlier sign of the event's node since that node joined.
func (g *grouping) isFirstBoot(boot history.Record) bool {
	for _, r := range slices.Backward(g.records) {
		if r.ID >= boot.ID || r.Node != boot.Node {
			continue
		}
		if r.Kind == core.EventNode || r.Kind == core.EventMember {
			return r.Kind == core.EventMember
		}
	}
	return g.records[0].ID == 1 // otherwise older events have left the history
}

// wasDrained reports whether a node was drained at the time of an event.
func (g *grouping) wasDrained(node core.NodeName, id uint64) bool {
	for _, r := range slices.Backward(g.records) {
		isDrainOrUndrain := r.RequestKind == core.RequestDrain || r.RequestKind == core.RequestUndrain
		hasChangedNode := r.Node == node && isDrainOrUndrain && r.RequestState == core.RequestDone
		if r.ID < id && hasChangedNode {
			return r.RequestKind == core.RequestDrain
		}
	}
	return false
}

// sameLoss allows for a boot that the history records a moment before its consequences begin.
const sameLoss = 3 * time.Second

// ofLostNode returns the incident in which a node was absent at some time in a period, or nil.
func (g *grouping) ofLostNode(node core.NodeName, from, to time.Time) *incident {
	for _, a := range slices.Backward(g.outages.Absences) {
		overlaps := !a.First.Wall.After(to) && (a.IsOpen() || a.End.Wall.After(from.Add(-sameLoss)))
		if a.Loss.Node == node && overlaps && g.ofAbsence[a] != nil {
			return g.ofAbsence[a]
		}
	}
	return nil
}

// addNetworkLoss adds a time in which users could not reach a service that was running.
func (g *grouping) addNetworkLoss(o *outage.Outage) {
	n := g.write.problem(o.First, false)
	i := g.begin(IncidentOutage, n.title, o.First)
	g.ofNetwork[o.First.ID] = i
	i.addLine(o.First, n.what+" "+terminal.Sentence("cause: "+n.detail))
	i.addEvent(o.End)
	i.addDowntime(Downtime{What: g.write.name(o.Service), Since: o.First.Wall, Open: o.IsOpen()}, g.endOf(o.End))
}

func (g *grouping) addInterruption(o *outage.Outage) {
	w := g.write
	isAbandoned := o.IsOpen() && (w.Spec.Service(o.Service) == nil || w.Services[o.Service].Epoch == 0)
	if o.IsSuspected() || isAbandoned { // its service was removed, or is still being installed
		return
	}
	isOfService := func(r history.Record) bool { return r.Service == o.Service && classes[r.Kind] == classOutage }
	if p := g.outages.ShutdownAt(o.First.ID); p != nil {
		g.addEvents(g.ofPlan[p], o.First, o.End, isOfService)
		return
	}
	if i := g.ofQuorumLoss(o); i != nil {
		g.addEvents(i, o.First, o.End, isOfService)
		return
	}

	var n note
	down := Downtime{What: w.name(o.Service), Since: o.Began(), Open: o.IsOpen()}
	blackout := blackoutBefore(g.outages, o)
	switch {
	case o.IsOpen():
		n = w.down(o)
		n.what = fmt.Sprintf("%s is down%s.", down.What, w.cause(o).Clause())
	case o.StoppedBy != "":
		n = w.stopped(o)
	case !history.Answers(o.End.Event): // Pacemaker has mapped the volume, and does not want the container yet
		return
	default:
		n = w.runsAgain(o, cmp.Or(o.NetworkLost, o.First), false, blackout)
		down.Event = o.End.ID
	}
	if blackout != nil {
		down.Since, down.AtMost = blackout.Began(), true
	}

	i := cmp.Or(g.ofNetwork[o.NetworkLost.ID], g.ofLeaderless[blackout], g.ofCause(o))
	if i == nil {
		i = g.begin(IncidentPlanned, n.title, o.First)
	}
	g.addEvents(i, o.First, o.End, isOfService)
	i.addLine(cmp.Or(o.End, o.First), n.what)
	isStart := isFirstRun(o) || (o.Started && o.GoesAsOrdered())
	if isStart || (o.StoppedBy != "" && o.GoesAsOrdered()) { // nobody has waited for it
		if o.IsOpen() {
			i.markPending("Not over yet")
		}
		return
	}
	if o.NetworkLost.ID == 0 { // otherwise the incident has a longer one
		i.addDowntime(down, g.endOf(o.End))
	}
	if !o.GoesAsOrdered() && !o.Drill && o.Loss.OrderedBy == "" {
		i.raise(IncidentOutage)
	}
}

// ofQuorumLoss returns the incident of the outage without a quorum that includes an interruption, or nil.
func (g *grouping) ofQuorumLoss(o *outage.Outage) *incident {
	for leaderless, i := range g.ofLeaderless {
		if leaderless.Kind == outage.NoQuorum && !o.IsOpen() && leaderless.Answer == o.End.ID {
			return i
		}
	}
	return nil
}

// ofCause returns the incident of the loss or the roll that has interrupted a service, or nil.
func (g *grouping) ofCause(o *outage.Outage) *incident {
	cause := g.write.cause(o)
	if cause.Kind == history.CauseDrain {
		plan, _ := g.outages.Expecting(cause.Node, o.First.ID)
		return g.ofPlan[plan]
	}
	if cause.Kind == history.CauseShutdown && o.Loss.Node == "" {
		return g.ofShutdown(cause.Node, o.First)
	}
	return g.ofLostNode(o.Loss.Node, o.Began(), g.endOf(o.End))
}

// restOfShutdown is how long a node may still send heartbeats after its shutdown has stopped a service.
const restOfShutdown = 5 * time.Minute

// ofShutdown returns the incident of a node's first absence after its shutdown has stopped a service, or nil.
func (g *grouping) ofShutdown(node core.NodeName, stop history.Record) *incident {
	for _, a := range g.outages.Absences {
		follows := a.First.ID > stop.ID && a.First.At.Sub(stop.At) < restOfShutdown
		if a.Loss.Node == node && follows {
			return g.ofAbsence[a]
		}
	}
	return nil
}

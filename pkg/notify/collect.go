package notify

import (
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
)

// This file, collect_problems.go and collect_plans.go decide which events get a note. The files text_*.go write the notes.

// class says how an event is reported.
type class int

const (
	classOutage class = iota + 1 // as part of the outage of a service, or of the absence of a node
	classOwn                     // by itself
	classSilent                  // not at all
)

// classes lists every kind of event.
var classes = map[core.EventKind]class{
	core.EventGrant:      classOutage,
	core.EventStarted:    classOutage,
	core.EventPromoted:   classOutage,
	core.EventFailed:     classOutage,
	core.EventRestart:    classOutage,
	core.EventRelease:    classOutage,
	core.EventVacated:    classOutage,
	core.EventContained:  classOutage,
	core.EventFailover:   classOutage,
	core.EventSwitchover: classOutage,
	core.EventBlocked:    classOutage,
	core.EventOutage:     classOutage,
	core.EventBlackout:   classOutage,
	core.EventNode:       classOutage,
	core.EventFence:      classOutage,

	core.EventRequest:      classOwn,
	core.EventMaintenance:  classOwn,
	core.EventConfig:       classOwn,
	core.EventMember:       classOwn,
	core.EventProblem:      classOwn,
	core.EventResolved:     classOwn,
	core.EventVolume:       classOwn,
	core.EventUpgrade:      classOwn,
	core.EventBackup:       classOwn,
	core.EventRepair:       classOwn,
	core.EventVMs:          classOwn,
	core.EventCrash:        classOwn,
	core.EventRoll:         classOwn,
	core.EventPower:        classOwn,
	core.EventDriverFailed: classOwn,
	core.EventDriverWorks:  classOwn,
	core.EventUnmonitored:  classOwn,
	core.EventMonitored:    classOwn,
	core.EventUnprotected:  classOwn,
	core.EventAlert:        classOwn,
	core.EventAlertOver:    classOwn,
	core.EventProtected:    classOwn,

	core.EventStorageFence: classSilent, // the message about the host's VMs mentions it
}

// Knows reports whether notifications handle events of this kind. A test calls it for every kind in core.
func Knows(kind core.EventKind) bool { return classes[kind] != 0 }

// collector reads the history, and collects the notes that a target has not received.
type collector struct {
	write   *writer
	outages outage.History
	since   uint64 // the newest event that the target has received

	notes    map[uint64]note // by event. A later event may withdraw a note
	problems map[problemKey]problem
	requests map[uint64]history.Record // the first event of each request
	// maintenanceBy is the plan that has begun the newest period of maintenance mode.
	maintenanceBy history.Plan
	returned      []history.Record // nodes that are back since the last outage of the whole cluster
}

// collect returns the notes about everything after the event since, including what is still going on. It reads the
// whole history, because a note about the end of something refers to its beginning.
func collect(w *writer, records []history.Record, since uint64) []note {
	c := &collector{
		write:    w,
		outages:  outage.Derive(&w.State, records),
		since:    since,
		notes:    map[uint64]note{},
		problems: map[problemKey]problem{},
		requests: map[uint64]history.Record{},
	}
	endedOutages := map[uint64][]*outage.Outage{}
	for _, o := range c.outages.Outages {
		endedOutages[o.End.ID] = append(endedOutages[o.End.ID], o)
	}
	endedAbsences := map[uint64]*outage.Absence{}
	for _, a := range c.outages.Absences {
		endedAbsences[a.End.ID] = a
	}

	for _, r := range records {
		if classes[r.Kind] == classOwn {
			c.addOwn(r)
		}
		for _, o := range endedOutages[r.ID] {
			c.addEndedOutage(o)
		}
		if a := endedAbsences[r.ID]; a != nil {
			c.addReturn(a)
		}
	}

	var notes []note
	for _, id := range slices.Sorted(maps.Keys(c.notes)) {
		notes = append(notes, c.notes[id])
	}
	return append(notes, c.ongoing()...)
}

// hasReceived reports whether the target knows an event already.
func (c *collector) hasReceived(r history.Record) bool { return r.ID <= c.since }

// add adds the note about an event. write is called only if the target has not received the event.
func (c *collector) add(r history.Record, write func() note) {
	if c.hasReceived(r) {
		return
	}
	n := write()
	n.event = r.ID
	n.at = r.At
	n.ready = r.At
	n.clock = c.write.clock(r.Wall)
	c.notes[r.ID] = n
}

// withdraw removes the note about an event, if it has not been sent.
func (c *collector) withdraw(id uint64) { delete(c.notes, id) }

func (c *collector) addEndedOutage(o *outage.Outage) {
	switch {
	case o.Kind == outage.NoQuorum:
		c.withdraw(o.Answer) // this note covers the whole time without the service
		away := c.withdrawReturns(o.End)
		c.add(o.End, func() note { return c.write.withoutQuorum(o.End, away) })
	case o.Kind == outage.Blackout:
		away := c.withdrawReturns(o.End)
		c.add(o.End, func() note { return c.write.blackout(o.End, away) })
	case o.Kind == outage.Interruption && c.isStepOfShutdown(o):
	case o.Kind == outage.Interruption && o.StoppedBy != "":
		c.add(o.End, func() note { return c.write.stopped(o) })
	case o.Kind == outage.Interruption && history.Answers(o.End.Event):
		first := o.First
		if o.NetworkLost.ID != 0 { // the move ends that problem too
			first = o.NetworkLost
			c.withdraw(first.ID)
			delete(c.problems, keyOfProblem(first))
		}
		c.add(o.End, func() note { return c.write.runsAgain(o, first, c.hasReceived(first), blackoutBefore(c.outages, o)) })
	}
}

// blackoutBefore returns the blackout in which a service lost its holder, or nil.
func blackoutBefore(h outage.History, o *outage.Outage) *outage.Outage {
	leaderless := h.Leaderless(o.First.Wall, o.End.Wall)
	if leaderless == nil || leaderless.Kind != outage.Blackout || o.Loss.Node == "" {
		return nil
	}
	return leaderless
}

func (c *collector) addReturn(a *outage.Absence) {
	if c.hasReceived(a.End) || c.hasReturnedAsPlanned(a) {
		return
	}
	c.returned = append(c.returned, a.End)
	wasReported := a.CausedFailover || c.hasReceived(a.First)
	c.add(a.End, func() note { return c.write.nodeIsBack(a, wasReported) })
}

// withdrawReturns withdraws the notes about nodes that came back during a time without a leader, and returns their
// names. No leader saw them leave, so only the event about that time knows how long they were away.
func (c *collector) withdrawReturns(r history.Record) []string {
	var away []string
	for _, back := range c.returned {
		if r.Phases != nil && r.At.Sub(back.At) <= r.Phases.Total() {
			c.withdraw(back.ID)
			away = append(away, string(back.Node))
		}
	}
	c.returned = nil
	slices.Sort(away)
	return slices.Compact(away)
}

// ongoing returns the notes about the services and nodes that are still down.
func (c *collector) ongoing() []note {
	var notes []note
	w := c.write
	reportedWithService := map[core.NodeName]bool{}
	for _, name := range w.ServiceNames() {
		o := c.outages.Interruption(name)
		hasEverRun := w.Services[name].Epoch > 0 // otherwise it is still being installed
		if o == nil || w.Spec.Service(name) == nil || !hasEverRun {
			continue
		}
		reportedWithService[o.Loss.Node] = true
		switch {
		case !c.hasReceived(o.First):
			notes = append(notes, w.down(o))
		case !c.hasReceived(o.Blocked):
			notes = append(notes, w.stillDown(o))
		}
	}
	for _, name := range w.NodeNames() {
		a := c.outages.Absence(name)
		if a == nil || reportedWithService[name] {
			continue
		}
		if !a.CausedFailover && c.isDue(a) && !c.reportsVMsDown(name) {
			notes = append(notes, w.nodeIsDown(a))
		}
		if !c.hasReceived(a.FailedFence) {
			notes = append(notes, w.fenceFails(a.FailedFence))
		}
	}
	return notes
}

// addOwn handles an event that is reported by itself.
func (c *collector) addOwn(r history.Record) {
	if alert, isAlert := r.Alert(); isAlert {
		c.addAlert(r, alert)
		return
	}
	switch r.Kind {
	case core.EventRequest:
		c.addRequest(r)
	case core.EventProblem:
		c.addProblem(r)
	case core.EventResolved:
		c.addResolved(r)
	case core.EventRoll, core.EventPower:
		c.addRollOrPower(r)
	case core.EventMaintenance:
		c.addMaintenance(r)
	case core.EventVMs:
		c.addVMs(r)
	default:
		isDetailOfGrant := r.Kind == core.EventConfig && r.Epoch != 0
		if !isDetailOfGrant {
			c.add(r, func() note { return c.write.plain(r) })
		}
	}
}

// addRequest reports the result of a request about a node. The result of a request about a service shows in its outage.
func (c *collector) addRequest(r history.Record) {
	if r.What == history.RequestMade {
		c.requests[r.Request] = r
		return
	}
	made := c.requests[r.Request]
	if made.Plan != history.NoPlan {
		return
	}
	switch r.RequestKind {
	case core.RequestFence, core.RequestFenceConfirm, core.RequestDrain, core.RequestUndrain:
		c.add(r, func() note { return c.write.requestAnswered(r, made.By) })
	}
}

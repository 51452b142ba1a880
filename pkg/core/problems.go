package core

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// AddEvent adds an event to the history and changes nothing else. The event is a problem that the
// next failover would have, the end of such a problem, or the result of a job on a volume.
type AddEvent struct {
	EventKind EventKind // EventProblem, EventResolved, EventVolume or EventRepair
	Service   ServiceName
	Node      NodeName
	Reason    string
}

// Kind implements Command.
func (AddEvent) Kind() string { return "AddEvent" }

func (c AddEvent) apply(n *nextState) error {
	if !slices.Contains([]EventKind{EventProblem, EventResolved, EventVolume, EventRepair}, c.EventKind) || c.Reason == "" {
		return fmt.Errorf("add event %q: %w", c.EventKind, ErrRefused)
	}
	n.addEvent(Event{Kind: c.EventKind, Service: c.Service, Node: c.Node, Reason: c.Reason})
	return nil
}

const (
	// minEventGap is the minimum time between two events about the same problem. It doubles with
	// each event within eventGapWindow. A problem that comes and goes all the time then adds about
	// fifteen events a day, and failovers remain visible in the history.
	minEventGap    = 10 * time.Second
	eventGapWindow = 24 * time.Hour
)

// problemKey identifies what has a problem: a node's BMC, the storage of a service on one node, or
// its storage on every node that could run it, or the holder's connection to the service's network.
type problemKey struct {
	service ServiceName // empty: the BMC
	node    NodeName    // empty: every node
	network bool        // the connection, not the storage
}

// The reasons of events about a holder's connection to the service's network. State stores them, so
// the texts must not change. The first one is followed by the cause.
const (
	networkLost = "its network is lost there: "
	networkBack = "its network is back there"
)

// problemHistory is what the history has about one problem.
type problemHistory struct {
	open   bool // the newest event is the problem, not its end
	last   Time
	events int // number of events within eventGapWindow
}

// NewProblems returns the events for problems that are new, and for those that are over. It checks
// BMCs and the storage of running services. A problem that no node can judge now keeps its last
// event. Reasons why a service can't run at all are in Service.Blocked.
func NewProblems(s State, v View, now Time) []AddEvent {
	if !v.Settled {
		return nil
	}
	is := findings{problems: map[problemKey]string{}, resolved: map[problemKey]string{}}
	is.bmcs(s, v)
	for _, name := range s.ServiceNames() {
		if g := s.Services[name].Grant; g != nil && (g.Phase == PhaseRunning || g.Phase == PhasePromoted) {
			is.storage(s, v, name, now)
			is.network(s, v, name)
		}
	}
	was := s.problemHistories(now)
	var list []AddEvent
	for at, reason := range is.problems {
		_, everywhere := is.problems[problemKey{service: at.service}]
		covered := at.service != "" && at.node != "" && !at.network && everywhere
		if !was[at].open && !covered && was[at].mayReport(now) {
			list = append(list, AddEvent{EventKind: EventProblem, Service: at.service, Node: at.node, Reason: reason})
		}
	}
	for at, reason := range is.resolved {
		if was[at].open && was[at].mayReport(now) {
			list = append(list, AddEvent{EventKind: EventResolved, Service: at.service, Node: at.node, Reason: reason})
		}
	}
	slices.SortFunc(list, func(a, b AddEvent) int {
		return strings.Compare(string(a.Service)+" "+string(a.Node)+" "+a.Reason, string(b.Service)+" "+string(b.Node)+" "+b.Reason)
	})
	return list
}

// mayReport reports whether the last event about the problem is old enough for another one.
func (t problemHistory) mayReport(now Time) bool {
	if t.events == 0 {
		return true
	}
	const most = 16 // doublings, which is days
	return now.Sub(t.last) >= minEventGap<<min(t.events-1, most)
}

// problemHistories returns what the history has about each problem.
func (s *State) problemHistories(now Time) map[problemKey]problemHistory {
	was := map[problemKey]problemHistory{}
	for _, e := range s.History {
		if e.Kind != EventProblem && e.Kind != EventResolved {
			continue
		}
		at := problemKey{e.Service, e.Node, e.IsNetworkProblem()}
		t := was[at]
		t.open, t.last = e.Kind == EventProblem, e.At
		if now.Sub(e.At) < eventGapWindow {
			t.events++
		}
		was[at] = t
	}
	return was
}

// findings are the current problems and non-problems, as text. What no node can judge now is in
// neither map.
type findings struct{ problems, resolved map[problemKey]string }

func (f findings) bmcs(s State, v View) {
	for _, node := range s.Spec.Machines() {
		if _, member := s.Nodes[node.Name]; !member && s.Spec.Host(node.Name) == nil || node.BMC == nil {
			continue
		}
		at := problemKey{node: node.Name}
		switch problem, tried := s.BMCProblem(v, node.Name); {
		case problem != "" && tried:
			f.problems[at] = "its BMC can't be used to fence it: " + problem
		case tried:
			f.resolved[at] = "its BMC can be used again"
		}
	}
}

// storage checks the service's storage on every node that could run it. If all of them report a
// problem, it adds one problem for all.
func (f findings) storage(s State, v View, service ServiceName, now Time) {
	var reasons []string
	speak := 0
	for _, name := range s.NodeNames() {
		node := v.Nodes[name]
		if !s.Spec.MayHold(name, service) || node.Live != LiveOnline || node.Report == nil {
			continue
		}
		ready, tried := node.Report.Ready[service]
		if !tried || (!ready.OK && s.mayAwaitRelease(name, now)) {
			continue
		}
		speak++
		if at := (problemKey{service: service, node: name}); ready.OK {
			f.resolved[at] = "could take it again"
		} else {
			f.problems[at] = "could not take it now: " + ready.Reason
			reasons = append(reasons, ready.Reason)
		}
	}
	switch all := (problemKey{service: service}); {
	case speak > len(reasons):
		f.resolved[all] = "it could be taken over again"
	case speak > 1:
		slices.Sort(reasons)
		f.problems[all] = "no node could take it now: " + strings.Join(slices.Compact(reasons), "; ")
	}
}

// TableStorageFences has a row for each machine that has had a storage fence, by its name.
const TableStorageFences TableName = "storage-fences"

// releaseTime is more than a node that is back needs to remove its storage fence.
const releaseTime = 30 * time.Second

// mayAwaitRelease reports whether Ceph may refuse a node only because it has just returned from a storage fence.
func (s *State) mayAwaitRelease(name NodeName, now Time) bool {
	_, wasFenced := s.Tables[TableStorageFences][string(name)]
	return wasFenced && now.Sub(s.Nodes[name].Since) < releaseTime
}

// network checks the holder's connection to the service's network. The history has the end of such a
// problem also if the service has moved meanwhile.
func (f findings) network(s State, v View, service ServiceName) {
	for _, name := range s.NodeNames() {
		at := problemKey{service: service, node: name, network: true}
		switch u := v.UplinkOf(name, service); {
		case u.For == 0: // not known
		case u.Problem == "":
			f.resolved[at] = networkBack
		case s.Services[service].Grant.Node == name:
			f.problems[at] = networkLost + u.Problem
		}
	}
}

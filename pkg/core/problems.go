package core

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// AddEvent adds an event to the history and changes nothing else. The event is a problem that the
// next failover would have, the end of such a problem, the result of a job on a volume, or a PowerOnEvent.
type AddEvent struct {
	EventKind EventKind // EventProblem, EventResolved, EventVolume, EventRepair or EventFence
	Service   ServiceName
	Node      NodeName
	Reason    string
	Facts     *EventFacts `json:",omitempty"` // see WithFacts
}

// Kind implements Command.
func (AddEvent) Kind() string { return "AddEvent" }

func (c AddEvent) apply(n *nextState) error {
	isKnown := slices.Contains([]EventKind{EventProblem, EventResolved, EventVolume, EventRepair}, c.EventKind) ||
		(c.isPowerOn() && n.powersOnHosts())
	if !isKnown || c.Reason == "" {
		return fmt.Errorf("add event %q: %w", c.EventKind, ErrRefused)
	}
	n.addProposedEvent(Event{Kind: c.EventKind, Service: c.Service, Node: c.Node, Reason: c.Reason, Facts: c.Facts})
	return nil
}

const (
	// minEventGap is the minimum time between two events about the same problem. It doubles with
	// each event within eventGapWindow. A problem that comes and goes all the time then adds about
	// fifteen events a day, which a full history only counts.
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

func problemKeyOf(e Event) problemKey { return problemKey{e.Service, e.Node, e.IsNetworkProblem()} }

// isStorageOnNode reports whether the key is that of a service's storage on one node.
func (k problemKey) isStorageOnNode() bool { return k.service != "" && k.node != "" && !k.network }

// The reasons of events about a holder's connection to the service's network. State stores them, so
// the texts must not change. The first one is followed by the cause.
const (
	networkLost = "its network is lost there: "
	networkBack = "its network is back there"
)

// problemHistory summarises the events about one problem.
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
	current := findings{problems: map[problemKey]finding{}, resolved: map[problemKey]finding{}}
	current.checkBMCs(s, v)
	for _, name := range s.ServiceNames() {
		if g := s.Services[name].Grant; g != nil && (g.Phase == PhaseRunning || g.Phase == PhasePromoted) {
			current.checkStorage(s, v, name, now)
			current.checkNetwork(s, v, name, now)
		}
	}
	histories := s.problemHistories(now)
	var list []AddEvent
	for key, found := range current.problems {
		// A storage problem on all nodes gets one event, not one for each node.
		_, everywhere := current.problems[problemKey{service: key.service}]
		covered := key.isStorageOnNode() && everywhere
		if !histories[key].open && !covered && histories[key].mayReport(now) {
			list = append(list, found.event(EventProblem, key))
		}
	}
	for key, found := range current.resolved {
		if histories[key].open && histories[key].mayReport(now) {
			list = append(list, found.event(EventResolved, key))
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
	const maxDoublings = 16 // the gap is then several days
	return now.Sub(t.last) >= minEventGap<<min(t.events-1, maxDoublings)
}

// problemHistories returns a summary of the events about each problem.
func (s *State) problemHistories(now Time) map[problemKey]problemHistory {
	histories := map[problemKey]problemHistory{}
	for _, e := range s.History {
		if e.Kind != EventProblem && e.Kind != EventResolved {
			continue
		}
		key := problemKeyOf(e)
		history := histories[key]
		history.open = e.Kind == EventProblem
		history.last = e.At
		if now.Sub(e.At) < eventGapWindow {
			history.events++
		}
		if e.Repeats != nil && now.Sub(e.Repeats.RecentFrom) < eventGapWindow {
			history.events += e.Repeats.Recent
		}
		histories[key] = history
	}
	return histories
}

// findings are the results of the current checks, as events. A check that no node could make is in
// neither map.
type findings struct{ problems, resolved map[problemKey]finding }

// finding is the result of one check. Its reason consists of the text and the detail.
type finding struct {
	what         What
	text, detail string
}

func (f finding) event(kind EventKind, key problemKey) AddEvent {
	return AddEvent{
		EventKind: kind, Service: key.service, Node: key.node, Reason: f.text + f.detail,
		Facts: &EventFacts{What: f.what, Detail: f.detail},
	}
}

// checkBMCs records for each machine with a BMC whether another node can use that BMC.
func (f findings) checkBMCs(s State, v View) {
	for _, node := range s.Spec.Machines() {
		if !s.hasMachine(node.Name) || node.BMC == nil {
			continue
		}
		at := problemKey{node: node.Name}
		switch problem, tried := s.BMCProblem(v, node.Name); {
		case problem != "" && tried:
			f.problems[at] = finding{what: WhatBMCUnusable, text: "its BMC can't be used to fence it: ", detail: problem}
		case tried:
			f.resolved[at] = finding{what: WhatBMCUsable, text: "its BMC can be used again"}
		}
	}
}

// checkStorage records the state of the service's storage on every node that could run it. If all of them report a
// problem, it also records one problem for the whole service.
func (f findings) checkStorage(s State, v View, service ServiceName, now Time) {
	var reasons []string
	reporting := 0
	for _, name := range s.NodeNames() {
		node := v.Nodes[name]
		if !s.Spec.MayHold(name, service) || node.Live != LiveOnline || node.Report == nil {
			continue
		}
		ready, tried := node.Report.Ready[service]
		if !tried || (!ready.OK && s.mayAwaitRelease(name, now)) {
			continue
		}
		reporting++
		if at := (problemKey{service: service, node: name}); ready.OK {
			f.resolved[at] = finding{what: WhatStorageUsable, text: "could take it again"}
		} else {
			f.problems[at] = finding{what: WhatStorageUnusable, text: "could not take it now: ", detail: ready.Reason}
			reasons = append(reasons, ready.Reason)
		}
	}
	switch all := (problemKey{service: service}); {
	case reporting > len(reasons):
		f.resolved[all] = finding{what: WhatStorageUsable, text: "it could be taken over again"}
	case reporting > 1:
		slices.Sort(reasons)
		f.problems[all] = finding{what: WhatStorageUnusable, text: "no node could take it now: ", detail: strings.Join(slices.Compact(reasons), "; ")}
	}
}

// TableStorageFences has a row for each machine that has had a storage fence, by its name.
const TableStorageFences TableName = "storage-fences"

// releaseTime is longer than a node needs to remove its storage fence after it has returned.
const releaseTime = 30 * time.Second

// mayAwaitRelease reports whether Ceph may refuse a node only because it has just returned from a storage fence.
func (s *State) mayAwaitRelease(name NodeName, now Time) bool {
	_, wasFenced := s.Tables[TableStorageFences][string(name)]
	return wasFenced && now.Sub(s.Nodes[name].Since) < releaseTime
}

// checkNetwork records whether the holder is connected to the service's network. It checks the other nodes too, so that
// the end of a problem is recorded even if the service has moved meanwhile.
func (f findings) checkNetwork(s State, v View, service ServiceName, now Time) {
	grant := s.Services[service].Grant
	hasJustStarted := now.Sub(grant.Since) < 2*unreachedAfter
	for _, name := range s.NodeNames() {
		at := problemKey{service: service, node: name, network: true}
		switch u := v.UplinkOf(name, service); {
		case u.For == 0: // not known
		case u.Problem == "" && hasJustStarted && name != grant.Node && !u.Address.Reached: // the nodes can't be compared yet
		case u.Problem == "":
			f.resolved[at] = finding{what: WhatNetworkRestored, text: networkBack}
		case grant.Node == name:
			f.problems[at] = finding{what: WhatNetworkLost, text: networkLost, detail: u.Problem}
		}
	}
}

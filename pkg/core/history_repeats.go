package core

import (
	"cmp"
	"slices"
	"time"
)

// This file counts the disturbances that come and go, so that they can't push a failover out of the history.

const (
	// repeatsWithin is the longest pause within a series. It outlasts the longest gap between two events about one problem.
	repeatsWithin = 2 * eventGapWindow
	// unfoldedEvents is the number of newest events that stay as they are, because decisions and notifications read them.
	unfoldedEvents = 128
)

// The row whose cursor is after the events that the stored incidents cover. Those are counted there.
const (
	TableIncidents     TableName = "incidents"
	KeyIncidentsCursor string    = "cursor"
)

// Repeats counts the earlier disturbances of a series whose events have left the history.
type Repeats struct {
	Count int
	Since time.Time // the wall clock of the first one
	// Recent is the number of their events since RecentFrom, for the back-off of NewProblems.
	Recent     int  `json:",omitempty"`
	RecentFrom Time `json:",omitempty"`
}

// Disturbance contains the indexes of some events in a history: a problem with a BMC or the storage and its end, or a
// silence of a node that has ended without any consequence.
type Disturbance []int

// Series lists disturbances of one thing that follow each other within two days. Only the last one can be a problem that has
// not ended.
type Series []Disturbance

// seriesKey identifies what is disturbed.
type seriesKey struct {
	problemKey
	isSilence bool
}

// SeriesIn returns all series of a history in the order in which they began, also those with a single disturbance.
func SeriesIn(history []Event) []Series {
	var all []Series
	newest := map[seriesKey]int{}
	for _, d := range disturbancesIn(history) {
		first := history[d[0]]
		key := seriesKey{problemKey: problemKeyOf(first), isSilence: first.Kind == EventNode}
		at, continues := newest[key]
		if continues {
			last := all[at][len(all[at])-1]
			continues = first.At.Sub(history[last[len(last)-1]].At) <= repeatsWithin
		}
		if !continues {
			at = len(all)
			all = append(all, nil)
			newest[key] = at
		}
		all[at] = append(all[at], d)
	}
	return all
}

// disturbancesIn returns the disturbances in the order in which they began.
func disturbancesIn(history []Event) []Disturbance {
	var all []Disturbance
	problems := map[problemKey]int{}
	silences := map[NodeName]Disturbance{}
	hadConsequence := map[NodeName]bool{} // the present absence of a node
	for i, e := range history {
		key := problemKeyOf(e)
		switch {
		case e.Facts == nil || key.network:
			delete(silences, e.Node)
		case e.Kind == EventProblem:
			problems[key] = len(all)
			all = append(all, Disturbance{i})
		case e.Kind == EventResolved:
			if at, isOpen := problems[key]; isOpen {
				all[at] = append(all[at], i)
				delete(problems, key)
			}
		case e.Kind == EventNode && e.Facts.State == NodeOnline:
			if began := silences[e.Node]; began != nil && e.Facts.What == WhatNodeHeard && !hadConsequence[e.Node] {
				all = append(all, append(began, i))
			}
			delete(silences, e.Node)
			delete(hadConsequence, e.Node)
		case e.Facts.What == WhatNodeChanged:
			silences[e.Node] = append(silences[e.Node], i)
		default:
			for _, node := range []NodeName{e.Node, e.From, e.To} {
				hadConsequence[node] = silences[node] != nil
			}
		}
	}
	slices.SortFunc(all, func(a, b Disturbance) int { return cmp.Compare(a[0], b[0]) })
	return all
}

// IncidentsCursor returns the newest event that the stored incidents cover, or 0.
func (s *State) IncidentsCursor() uint64 {
	if cursor := s.Tables[TableIncidents][KeyIncidentsCursor].Cursor; cursor != nil {
		return cursor.Event
	}
	return 0
}

// foldRepeats removes the events of each old disturbance that has a successor in its series, and counts it there.
func (n *nextState) foldRepeats() {
	events, isFolded := slices.Clone(n.History), map[int]bool{}
	for _, series := range SeriesIn(events) {
		for i, d := range series[:len(series)-1] {
			end := d[len(d)-1]
			if end >= len(events)-unfoldedEvents || events[end].ID <= n.IncidentsCursor() {
				continue
			}
			next := &events[series[i+1][0]]
			next.Repeats = addRepeats(events[d[0]], len(d), next.At)
			for _, at := range d {
				isFolded[at] = true
			}
		}
	}
	if len(isFolded) > 0 {
		_, n.History = splitEvents(events, isFolded)
	}
}

// addRepeats returns the Repeats of a disturbance that begins at a time. first begins the previous one, which has some events.
func addRepeats(first Event, events int, at Time) *Repeats {
	sum := Repeats{Since: first.Wall}
	if first.Repeats != nil {
		sum = *first.Repeats
	}
	sum.Count++
	if sum.Recent == 0 || at.Sub(sum.RecentFrom) >= eventGapWindow {
		sum.Recent, sum.RecentFrom = 0, first.At
	}
	sum.Recent += events
	return &sum
}

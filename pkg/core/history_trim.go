package core

import (
	"slices"
	"time"
)

// This file keeps the history within its limit. The limits are part of a level: all members must remove the same events.

const (
	// MaxEvents is the length of a history whose readers have passed all events.
	MaxEvents = 512
	// maxUnread replaces MaxEvents while a cursor has not passed the oldest events.
	maxUnread = 1536
	// maxKeptProblems limits the old events that stay because their problem has not ended. It covers the BMCs of 115 machines.
	maxKeptProblems = 192
)

// Trimmed is the time of the newest event that has left the history.
type Trimmed struct {
	At   Time
	Wall time.Time
}

// HistoryStart returns the time up to which events have left the history. It returns false if none has, except for those that
// Repeats counts.
func (s *State) HistoryStart() (Trimmed, bool) {
	switch {
	case s.Trimmed != (Trimmed{}):
		return s.Trimmed, true
	case len(s.History) >= MaxEvents && s.History[0].ID != 1: // an older version has not recorded it
		return Trimmed{At: s.History[0].At, Wall: s.History[0].Wall}, true
	}
	return Trimmed{}, false
}

// trimHistory makes room by counting repeated disturbances, and then by removing the oldest events.
func (n *nextState) trimHistory() {
	if len(n.History) > MaxEvents && n.countsRepeats() {
		n.Trimmed, _ = n.HistoryStart()
		n.foldRepeats()
	}
	if len(n.History) <= MaxEvents {
		return
	}
	removed, kept := splitEvents(n.History, n.oldestEvents())
	if len(removed) == 0 {
		return
	}
	n.moveCursorsPast(removed)
	n.moveDeliveriesPast(removed)
	n.History = kept
	if last := removed[len(removed)-1]; n.countsRepeats() && last.At >= n.Trimmed.At {
		n.Trimmed = Trimmed{At: last.At, Wall: last.Wall}
	}
}

// oldestEvents returns the indexes of the events that have to go. The beginning of a problem goes only with its end, because
// the problem would otherwise be reported again.
func (n *nextState) oldestEvents() map[int]bool {
	read := n.oldestCursor()
	isRemoved, open := map[int]bool{}, map[problemKey]int{}
	for i, e := range n.History {
		left := len(n.History) - len(isRemoved)
		if left <= MaxEvents || (e.ID > read && left <= maxUnread) {
			break
		}
		key := problemKeyOf(e)
		begin, isOpen := open[key]
		isBeginning := e.Kind == EventProblem && !isOpen
		switch {
		case isBeginning && len(open) < maxKeptProblems && n.keepsOpenProblem(key):
			open[key] = i
			continue
		case e.Kind == EventResolved && isOpen:
			isRemoved[begin] = true
			delete(open, key)
		}
		isRemoved[i] = true
	}
	return isRemoved
}

// keepsOpenProblem reports whether a problem can still get the event that ends it.
func (s *State) keepsOpenProblem(key problemKey) bool {
	hasMachine := key.node == "" || s.Spec.Machine(key.node) != nil
	hasService := key.service == "" || s.Spec.Service(key.service) != nil
	hasSubject := hasMachine && hasService
	return s.countsRepeats() && !key.network && hasSubject
}

// oldestCursor returns the newest event that all readers have passed.
func (n *nextState) oldestCursor() uint64 {
	read := n.oldestDelivery()
	for _, rows := range n.Tables {
		for _, row := range rows {
			if row.Cursor != nil {
				read = min(read, row.Cursor.Event)
			}
		}
	}
	return read
}

// splitEvents returns the events at some indexes and the others, each in a new list.
func splitEvents(events []Event, isSelected map[int]bool) (selected, others []Event) {
	if len(isSelected) == 0 {
		return nil, events
	}
	others = make([]Event, 0, len(events)-len(isSelected))
	for i, e := range events {
		if isSelected[i] {
			selected = append(selected, e)
		} else {
			others = append(others, e)
		}
	}
	return selected, slices.Clip(others)
}

// moveCursorsPast counts the removed events in each cursor that has not passed them. Such a row gets
// a new version, so that a SetRow with the old count is refused.
func (n *nextState) moveCursorsPast(removed []Event) {
	version := n.TablesVersion + 1
	for table, rows := range n.Tables {
		for key, row := range rows {
			if row.Cursor == nil {
				continue
			}
			if moved := row.Cursor.past(removed); moved != *row.Cursor {
				row.Cursor, row.Version = &moved, version
				n.putRow(table, key, row)
			}
		}
	}
}

// past returns the cursor moved past the removed events, with each one that it had not reached counted as missed.
func (c Cursor) past(removed []Event) Cursor {
	for _, e := range removed {
		if e.ID > c.Event {
			c = Cursor{Event: e.ID, Missed: c.Missed + 1}
		}
	}
	return c
}

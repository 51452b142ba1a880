package notify

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// This file stores an incident before its events leave the history. A cursor keeps the events until then.

const (
	// KeepIncidents is how long a stored incident stays.
	KeepIncidents = 366 * 24 * time.Hour

	// The limits leave the other tables their room. An incident without details needs about 350 bytes.
	maxStoredIncidents = 1000
	maxStoredBytes     = 256 << 10
	// These limit one incident, such as a blackout with a hundred hosts.
	maxStoredVMs   = 300
	maxStoredLines = 120
	// shortenedLines is what remains of its lists when room is needed.
	shortenedLines = 5

	// batchEvents is the number of events for which room is made at once.
	batchEvents = 64
	// maxWaitingEvents is the length up to which the history grows while its oldest incident is not over.
	maxWaitingEvents = 2 * core.MaxEvents
)

var (
	storedIncidents = table.Table[storedIncident]{Name: core.TableIncidents}
	// storedGaps is the row with the cursor.
	storedGaps = table.Table[incidentGaps]{Name: core.TableIncidents}
)

// storedIncident is a row of the table, by incidentKey.
type storedIncident struct {
	Incident    Incident
	Services    []core.ServiceName `json:",omitempty"`
	Stored      core.Time
	IsShortened bool `json:",omitempty"`
}

// incidentGaps describes the incidents that the table does not have.
type incidentGaps struct {
	Before  time.Time `json:",omitzero"`  // those until then have expired, or had left the history
	Removed int       `json:",omitempty"` // for lack of room
}

func incidentKey(id uint64) string { return fmt.Sprintf("%012d", id) }

// readStored returns the stored incidents, the oldest first.
func readStored(s *core.State) []storedIncident {
	rows := storedIncidents.All(s)
	delete(rows, core.KeyIncidentsCursor)
	var all []storedIncident
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		all = append(all, rows[key].Value)
	}
	return all
}

// gapsOf returns which incidents are neither stored nor in the history.
func gapsOf(s *core.State) incidentGaps {
	if row, has := storedGaps.Get(s, core.KeyIncidentsCursor); has && row.Cursor != nil && row.Cursor.Missed == 0 {
		return row.Value
	}
	start, _ := s.HistoryStart()
	return incidentGaps{Before: start.Wall}
}

// MustStoreIncidents reports whether StoreIncidents may have a command. It is cheap.
func MustStoreIncidents(s *core.State) bool {
	if s.Level < core.LevelSafeDefaults { // an older leader would not move the cursor
		return false
	}
	if _, hasCursor := s.Rows(core.TableIncidents)[core.KeyIncidentsCursor]; !hasCursor {
		return len(s.History) > core.MaxEvents/2
	}
	return excessEvents(s) > 0
}

// excessEvents returns how many events stay in the history only for the cursor.
func excessEvents(s *core.State) int {
	needed := 0
	for _, e := range s.History {
		if e.ID > s.IncidentsCursor() || e.Kind == core.EventProblem { // an open problem stays anyway
			needed++
		}
	}
	return needed - core.MaxEvents
}

// StoreIncidents returns the commands that store the oldest incidents, and then move the cursor past their events. They must be
// committed in order. st is the status of the snapshot.
func StoreIncidents(snapshot api.Snapshot, st status.Status) ([]core.SetRow, error) {
	s := &snapshot.State
	if !MustStoreIncidents(s) {
		return nil, nil
	}
	gaps, cursor := gapsOf(s), s.IncidentsCursor()
	if _, hasCursor := s.Rows(core.TableIncidents)[core.KeyIncidentsCursor]; !hasCursor {
		return putCursor(s, nil, gaps, cursor)
	}
	stored := readStored(s)
	found := findIncidents(snapshot, st, stored)
	through := nextCursor(s, found.single)
	if through <= cursor {
		return nil, nil
	}
	due := slices.DeleteFunc(found.single, func(i *incident) bool { return i.firstEvent() > through || (i.isProblem && i.Pending != "") })
	due = append(due, countRepeats(slices.DeleteFunc(found.repeats, func(r repeated) bool { return !r.isOver() || r.last().ID > through }))...)
	for _, i := range due {
		one := i.forStorage(snapshot.Facts.Now)
		stored = append(slices.DeleteFunc(stored, func(old storedIncident) bool { return old.Incident.ID == one.Incident.ID }), one)
	}
	commands, err := replaceStored(s, withinLimits(stored, &gaps, snapshot.Facts.Now, through))
	if err != nil {
		return nil, err
	}
	return putCursor(s, commands, gaps, through)
}

func putCursor(s *core.State, before []core.SetRow, gaps incidentGaps, through uint64) ([]core.SetRow, error) {
	put, err := storedGaps.Put(s, core.KeyIncidentsCursor, gaps)
	put.Cursor = &core.Cursor{Event: through}
	return append(before, put), err
}

// nextCursor returns the newest event that may leave the history next. It waits for the end of an incident while there is room.
func nextCursor(s *core.State, incidents []*incident) uint64 {
	unread := slices.DeleteFunc(slices.Clone(s.History), func(e core.Event) bool { return e.ID <= s.IncidentsCursor() })
	wait := func(length int) uint64 { // returns the event up to which the history is too long
		excess := excessEvents(s) + core.MaxEvents - length
		if excess <= 0 {
			return 0
		}
		return unread[min(excess+batchEvents, len(unread))-1].ID
	}
	through := wait(core.MaxEvents)
	for _, i := range incidents {
		if i.Pending != "" && !i.isProblem {
			through = min(through, i.firstEvent()-1)
		}
	}
	return max(through, wait(maxWaitingEvents))
}

// forStorage returns the incident within the limits of a row. One that is not over is stored as far as it is known.
func (i *incident) forStorage(now core.Time) storedIncident {
	out := i.finish()
	if out.Pending != "" {
		last := out.Began
		if len(out.Messages) > 0 {
			last = out.Messages[len(out.Messages)-1].At
		}
		out.Messages = append(out.Messages, IncidentLine{At: last, Text: "It lasted for so many events that its end is not recorded here."})
		out.Pending = ""
	}
	for _, list := range [][]Downtime{out.Down, out.Machines} {
		for at := range list {
			list[at].close()
		}
	}
	for at := range out.VMs {
		out.VMs[at].close()
	}
	out.cutLists(maxStoredLines, maxStoredVMs)
	return storedIncident{Incident: out, Services: i.services, Stored: now}
}

func (d *Downtime) close() { d.Open, d.AtLeast = false, d.AtLeast || d.Open }

func (i *Incident) cutLists(lines, vms int) {
	i.Messages = i.Messages[:min(len(i.Messages), lines)]
	i.Machines = i.Machines[:min(len(i.Machines), lines)]
	i.Down = i.Down[:min(len(i.Down), lines)]
	i.MoreVMs += max(0, len(i.VMs)-vms)
	i.VMs = i.VMs[:min(len(i.VMs), vms)]
}

// withinLimits returns the incidents without those that have expired. If room is needed, the oldest ones lose their details, and
// then the most harmless ones go. Events after the cursor stay listed, so that they make no second incident.
func withinLimits(stored []storedIncident, gaps *incidentGaps, now core.Time, cursor uint64) []storedIncident {
	stored = slices.DeleteFunc(stored, func(i storedIncident) bool {
		hasExpired := now.Sub(i.Stored) > KeepIncidents
		if hasExpired && i.Incident.Began.After(gaps.Before) {
			gaps.Before = i.Incident.Began
		}
		return hasExpired
	})
	size := 0
	for _, i := range stored {
		size += i.size()
	}
	for at := 0; at < len(stored) && size > maxStoredBytes; at++ {
		size -= stored[at].size()
		stored[at].shorten(cursor)
		size += stored[at].size()
	}
	slices.SortStableFunc(stored, func(a, b storedIncident) int {
		return cmp.Compare(slices.Index(incidentKinds, a.Incident.Kind), slices.Index(incidentKinds, b.Incident.Kind))
	})
	for size > maxStoredBytes || len(stored) > maxStoredIncidents {
		size -= stored[0].size()
		stored = stored[1:]
		gaps.Removed++
	}
	return stored
}

func (i *storedIncident) shorten(cursor uint64) {
	if i.IsShortened {
		return
	}
	i.IsShortened = true
	i.Incident.cutLists(shortenedLines, shortenedLines)
	i.Incident.Messages = []IncidentLine{}
	i.Incident.Events = slices.DeleteFunc(i.Incident.Events, func(id uint64) bool { return id <= cursor })
}

func (i storedIncident) size() int {
	put, _ := storedIncidents.Put(&core.State{}, incidentKey(i.Incident.ID), i) // replaceStored returns the error
	return len(put.Key) + len(put.Value)
}

// replaceStored returns the commands after which the table has these incidents. Those that free room come first.
func replaceStored(s *core.State, stored []storedIncident) ([]core.SetRow, error) {
	rows := s.Rows(core.TableIncidents)
	var freeing, growing []core.SetRow
	stays := map[string]bool{core.KeyIncidentsCursor: true}
	for _, i := range stored {
		put, err := storedIncidents.Put(s, incidentKey(i.Incident.ID), i)
		stays[put.Key] = true
		switch old := rows[put.Key].Value; {
		case err != nil:
			return nil, err
		case len(put.Value) < len(old):
			freeing = append(freeing, put)
		case put.Value != old:
			growing = append(growing, put)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		if !stays[key] {
			freeing = append(freeing, storedIncidents.Remove(s, key))
		}
	}
	return append(freeing, growing...), nil
}

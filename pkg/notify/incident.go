package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/status"
)

// IncidentList is the output of `keepone history --incidents -o json`.
type IncidentList struct {
	Schema    int        `json:"schema"`
	Incidents []Incident `json:"incidents"` // the oldest first
	// incidents until this time are no longer stored. Missing if the list reaches back to the creation of the cluster
	GoneUntil time.Time `json:"goneUntil,omitzero"`
	// number of later incidents that were removed for lack of room, the most harmless ones first. Missing if there are none
	Removed int `json:"removed,omitempty"`
}

// Gaps returns sentences about the incidents that are no longer stored, or "". Times are in a zone.
func (l IncidentList) Gaps(zone *time.Location) string {
	var sentences []string
	if !l.GoneUntil.IsZero() {
		sentences = append(sentences, "Incidents until "+l.GoneUntil.In(zone).Format("2006-01-02 15:04")+" are no longer stored.")
	}
	if l.Removed > 0 {
		sentences = append(sentences, phrase.CountWith(l.Removed, "incident was", "incidents were")+" removed for lack of room, the most harmless ones first.")
	}
	return strings.Join(sentences, " ")
}

// Incident is one cause with all that followed from it, such as the loss of a node with its failover and its return.
type Incident struct {
	ID uint64 `json:"id"` // of its first event
	// "outage" (users lost a service or VMs unexpectedly), "warning" or "planned"
	Kind  IncidentKind `json:"kind"`
	Title string       `json:"title"`
	Began time.Time    `json:"began"`
	// what has not ended yet, such as "n2 is not back yet". Empty if the incident is over
	Pending  string         `json:"pending"`
	Messages []IncidentLine `json:"messages"`          // what happened, in the words of the notifications. The oldest first
	Down     []Downtime     `json:"down"`              // what users could not reach
	Machines []Downtime     `json:"machines"`          // the nodes and hosts that were absent
	VMs      []VMDowntime   `json:"vms"`               // each VM that was down with a host or after a crash
	MoreVMs  int            `json:"moreVms,omitempty"` // number of further VMs that an old incident has counted. Missing if there are none
	// how often a disturbance was recorded that comes and goes. Missing for other incidents
	Times  int      `json:"times,omitempty"`
	Events []uint64 `json:"events"` // IDs, for "keepone explain" while the history has them
}

// IncidentKind says how bad an incident is.
type IncidentKind string

// The kinds of incident.
const (
	IncidentPlanned IncidentKind = "planned"
	IncidentWarning IncidentKind = "warning"
	IncidentOutage  IncidentKind = "outage"
)

// incidentKinds lists the kinds from the most harmless one.
var incidentKinds = []IncidentKind{IncidentPlanned, IncidentWarning, IncidentOutage}

// IncidentLine is one thing that happened in an incident.
type IncidentLine struct {
	At   time.Time `json:"at"`
	Text string    `json:"text"`
}

// Downtime is a time in which users could not reach something.
type Downtime struct {
	What    string    `json:"what"` // such as "Front-end" or "4 VMs of n2"
	Since   time.Time `json:"since"`
	Seconds float64   `json:"seconds"` // so far, if it is open
	AtMost  bool      `json:"atMost"`  // no node saw it begin, so it may have been shorter
	// its end was not recorded, so it was longer. Missing otherwise
	AtLeast bool `json:"atLeast,omitempty"`
	Open    bool `json:"open"`
	// it sums up several of the incident's "vms". Missing otherwise
	IsOfVMs bool   `json:"ofVms,omitempty"`
	Event   uint64 `json:"event"` // the event with its phases, or 0
}

// Length returns how long it has lasted.
func (d Downtime) Length() time.Duration { return time.Duration(d.Seconds * float64(time.Second)) }

// LengthText returns a phrase such as "up to 4.1 s".
func (d Downtime) LengthText() string {
	took := phrase.Spelled.Format(d.Length())
	switch {
	case d.Open && d.AtMost:
		return "up to " + took + " so far"
	case d.Open:
		return took + " so far"
	case d.AtLeast:
		return "more than " + took
	case d.AtMost:
		return "up to " + took
	}
	return took
}

// Text returns a phrase such as "Front-end: down for 4.1 s".
func (d Downtime) Text() string { return d.What + ": down for " + d.LengthText() }

// endAt sets the length.
func (d Downtime) endAt(until time.Time) Downtime {
	d.Seconds = status.Seconds(max(0, until.Sub(d.Since)))
	return d
}

// VMDowntime is the time in which one VM was down. Its field "what" contains the name of the VM.
type VMDowntime struct {
	Downtime
	Service string `json:"service"` // its front-end
	ID      int    `json:"id"`
	// the host on which keepone has started it again. Empty if it is still down, or has stayed off
	RestartedOn string `json:"restartedOn"`
}

// Text returns a phrase such as "db (7): down for 4.1 s, restarted on n2".
func (d VMDowntime) Text() string {
	text := fmt.Sprintf("%s (%d): down for %s", d.What, d.ID, d.LengthText())
	if d.RestartedOn != "" {
		text += ", restarted on " + d.RestartedOn
	}
	return text
}

// NewIncidentList returns the incidents that are stored, or in the history of a snapshot. status must be that of the snapshot. An
// empty service means all services, and limit 0 all incidents.
func NewIncidentList(snapshot api.Snapshot, st status.Status, service core.ServiceName, limit int) IncidentList {
	gaps := gapsOf(&snapshot.State)
	list := IncidentList{Schema: status.Schema, Incidents: []Incident{}, GoneUntil: gaps.Before, Removed: gaps.Removed}
	add := func(one Incident, services []core.ServiceName) {
		if service == "" || len(services) == 0 || slices.Contains(services, service) {
			list.Incidents = append(list.Incidents, one)
		}
	}
	stored := readStored(&snapshot.State)
	for _, one := range stored {
		add(one.Incident, one.Services)
	}
	found := findIncidents(snapshot, st, stored)
	for _, one := range append(found.single, countRepeats(found.repeats)...) {
		add(one.finish(), one.services)
	}
	slices.SortStableFunc(list.Incidents, func(a, b Incident) int { return cmp.Compare(a.ID, b.ID) })
	if limit > 0 && len(list.Incidents) > limit {
		list.Incidents = list.Incidents[len(list.Incidents)-limit:]
	}
	return list
}

// unstored is what the history has beyond the stored incidents.
type unstored struct {
	single  []*incident
	repeats []repeated
}

func findIncidents(snapshot api.Snapshot, st status.Status, stored []storedIncident) unstored {
	s := &snapshot.State
	view := func() core.View { return snapshot.Facts.View }
	w := &writer{State: *s, view: view, now: snapshot.Facts.Now, cachedStatus: &st}
	isStored := map[uint64]bool{}
	for _, one := range stored {
		isStored[one.Incident.ID] = true
		for _, id := range one.Incident.Events {
			isStored[id] = true
		}
	}
	repeats, others := separateRepeats(s.History)
	return unstored{
		single: slices.DeleteFunc(groupIncidents(w, others, snapshot.Facts.At), func(i *incident) bool {
			wasRemoved := i.Pending == "" && slices.Max(i.Events) <= s.IncidentsCursor()
			return isStored[i.firstEvent()] || wasRemoved
		}),
		repeats: slices.DeleteFunc(repeats, func(r repeated) bool {
			return isStored[r.first().ID] || (r.isOver() && r.last().ID <= s.IncidentsCursor())
		}),
	}
}

// incident is an Incident while its parts are collected.
type incident struct {
	Incident
	services []core.ServiceName
	// isProblem means that it consists of problems with BMCs or the storage, whose events stay in the history until they end.
	isProblem bool
}

func (i *incident) firstEvent() uint64 { return slices.Min(i.Events) }

// stillDown is the Pending of an incident with an open Downtime.
const stillDown = "Still down"

// markPending records what has not ended, unless something worse has not ended either.
func (i *incident) markPending(text string) { i.Pending = cmp.Or(i.Pending, text) }

// raise makes the incident at least as bad as kind.
func (i *incident) raise(kind IncidentKind) {
	if slices.Index(incidentKinds, kind) > slices.Index(incidentKinds, i.Kind) {
		i.Kind = kind
	}
}

func (i *incident) addEvent(r history.Record) {
	if r.ID == 0 {
		return
	}
	i.Events = append(i.Events, r.ID)
	if r.Service != "" && !slices.Contains(i.services, r.Service) {
		i.services = append(i.services, r.Service)
	}
}

// addLine adds an event with the sentences of its notification.
func (i *incident) addLine(r history.Record, text string) {
	i.addEvent(r)
	i.Messages = append(i.Messages, IncidentLine{At: r.Wall, Text: core.HidePasswords(oneLine(text))})
}

func (i *incident) addDowntime(d Downtime, until time.Time) {
	i.Down = append(i.Down, d.endAt(until))
	if d.Open {
		i.Pending = stillDown
	}
	if d.Since.Before(i.Began) {
		i.Began = d.Since
	}
}

// finish returns the incident with its lists in order.
func (i *incident) finish() Incident {
	out := i.Incident
	out.Title = core.HidePasswords(line(out.Title, 2*maxTitle))
	out.Events = slices.Compact(slices.Sorted(slices.Values(out.Events)))
	out.ID = out.Events[0]
	repeatsTitle := func(l IncidentLine) bool { return l.Text == terminal.WithFullStop(out.Title) }
	out.Messages = append([]IncidentLine{}, slices.DeleteFunc(out.Messages, repeatsTitle)...)
	slices.SortStableFunc(out.Messages, func(a, b IncidentLine) int { return a.At.Compare(b.At) })
	out.Down = append([]Downtime{}, out.Down...)
	out.Machines = append([]Downtime{}, out.Machines...)
	out.VMs = append([]VMDowntime{}, out.VMs...)
	return out
}

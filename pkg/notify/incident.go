package notify

import (
	"cmp"
	"slices"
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
	Messages []IncidentLine `json:"messages"` // what happened, in the words of the notifications. The oldest first
	Down     []Downtime     `json:"down"`     // what users could not reach
	Events   []uint64       `json:"events"`   // IDs, for "keepone explain"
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
	Open    bool      `json:"open"`
	Event   uint64    `json:"event"` // the event with its phases, or 0
}

// Text returns a phrase such as "Front-end: down for 4.1 s".
func (d Downtime) Text() string {
	took := phrase.Spelled.Format(time.Duration(d.Seconds * float64(time.Second)))
	if d.AtMost {
		took = "up to " + took
	}
	if d.Open {
		return d.What + ": down for " + took + " so far"
	}
	return d.What + ": down for " + took
}

// NewIncidentList returns the incidents in the history of a snapshot. status must be that of the snapshot. An empty service
// means all services, and limit 0 all incidents.
func NewIncidentList(snapshot api.Snapshot, st status.Status, service core.ServiceName, limit int) IncidentList {
	view := func() core.View { return snapshot.Facts.View }
	w := &writer{State: snapshot.State, view: view, now: snapshot.Facts.Now, cachedStatus: &st}
	list := IncidentList{Schema: status.Schema, Incidents: []Incident{}}
	for _, one := range groupIncidents(w, history.DecodeAll(snapshot.State.History), snapshot.Facts.At) {
		isOfOtherServices := service != "" && len(one.services) > 0 && !slices.Contains(one.services, service)
		if !isOfOtherServices {
			list.Incidents = append(list.Incidents, one.finish())
		}
	}
	slices.SortStableFunc(list.Incidents, func(a, b Incident) int { return cmp.Compare(a.ID, b.ID) })
	if limit > 0 && len(list.Incidents) > limit {
		list.Incidents = list.Incidents[len(list.Incidents)-limit:]
	}
	return list
}

// incident is an Incident while its parts are collected.
type incident struct {
	Incident
	services []core.ServiceName
}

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
	d.Seconds = status.Seconds(max(0, until.Sub(d.Since)))
	i.Down = append(i.Down, d)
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
	return out
}

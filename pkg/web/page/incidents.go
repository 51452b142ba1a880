package page

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/availability"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/notify"
)

const (
	maxIncidents = 12
	// These limit one incident, such as a blackout with a hundred hosts.
	maxDowntimes      = 6
	maxCharts         = 2
	maxMessages       = 10
	maxIncidentEvents = 40
	// recent is how long the statement mentions an outage.
	recent = 24 * time.Hour
)

// timeline is the section about incidents.
type timeline struct {
	Entries []entry // the newest first
	Older   int     // number of incidents that are not shown
	Gaps    string  // sentences about those that are no longer stored
}

// entry is one incident.
type entry struct {
	ID       uint64
	Kind     label
	At       string // for machines
	Time     string
	Title    string
	Summary  string // what was down, and what is not over
	Open     bool   // expanded initially
	Lanes    *lanes // nil if nothing was down
	Messages []timedText
	Charts   []chart
	Events   []dayEvent
	Omitted  int // number of events
}

type timedText struct{ Time, Text string }

// chart shows the phases of one downtime.
type chart struct {
	Title  string
	Phases []bar
}

// bar is a phase as a part of a chart. Start and Length are percentages.
type bar struct {
	history.Phase
	Start  string
	Length string
}

var kindLabels = map[notify.IncidentKind]label{
	notify.IncidentOutage:  {"outage", urgencyNow},
	notify.IncidentWarning: {"warning", urgencySoon},
	notify.IncidentPlanned: {"planned", ""},
}

// Timeline returns the newest incidents. An older one is included if it is not over, or an outage.
func (v View) Timeline() timeline {
	t := timeline{Gaps: v.Incidents.Gaps(v.Now.Location())}
	hasOpenEntry := false
	for _, i := range slices.Backward(v.Incidents.Incidents) {
		isNotable := i.Pending != "" || i.Kind == notify.IncidentOutage
		isShown := len(t.Entries) < maxIncidents || (isNotable && len(t.Entries) < 2*maxIncidents)
		if !isShown {
			t.Older++
			continue
		}
		e := v.entry(i)
		e.Open = !hasOpenEntry && i.Kind == notify.IncidentOutage && v.Now.Sub(i.Began) < recent
		hasOpenEntry = hasOpenEntry || e.Open
		t.Entries = append(t.Entries, e)
	}
	return t
}

func (v View) entry(i notify.Incident) entry {
	e := entry{ID: i.ID, Kind: kindLabels[i.Kind], At: terminal.WallTime(i.Began), Time: v.clock(i.Began), Title: i.Title, Summary: summaryOf(i, maxDowntimes)}
	e.Lanes = v.lanesOf(i)
	for _, m := range i.Messages[:min(len(i.Messages), maxMessages)] {
		e.Messages = append(e.Messages, timedText{v.clock(m.At), m.Text})
	}
	for _, d := range i.Down {
		if phases := v.phasesOf(d); len(phases) > 0 && len(e.Charts) < maxCharts {
			e.Charts = append(e.Charts, chart{d.Text(), bars(phases)})
		}
	}
	for _, id := range i.Events[:min(len(i.Events), maxIncidentEvents)] {
		if found, exists := v.eventWithID(id); exists {
			e.Events = append(e.Events, v.dayEvent(found))
		}
	}
	e.Omitted = len(i.Events) - len(e.Events)
	return e
}

// summaryOf returns sentences about what was down, and about what is not over.
func summaryOf(i notify.Incident, most int) string {
	var sentences []string
	for _, d := range i.Down[:min(len(i.Down), most)] {
		sentences = append(sentences, d.Text()+".")
	}
	if more := len(i.Down) - most; more > 0 {
		sentences = append(sentences, fmt.Sprintf("And %d more.", more))
	}
	if counts := i.CountsText(); counts != "" {
		sentences = append(sentences, counts)
	}
	if i.Pending != "" && !slices.ContainsFunc(i.Down, func(d notify.Downtime) bool { return d.Open }) {
		sentences = append(sentences, i.Pending+".")
	}
	return strings.Join(sentences, " ")
}

// phaseNames contains the names of the phases for people.
var phaseNames = map[string]string{
	"detect": "Detection", "fence": "Fencing", "stop": "Stop", "decide": "Decision", "storage": "Storage", "start": "Start", "probe": "Boot",
}

// phasesOf returns the phases of a downtime. They add up to the time that users waited.
func (v View) phasesOf(d notify.Downtime) []history.Phase {
	const noticeable = 500 * time.Millisecond
	found, exists := v.eventWithID(d.Event)
	if !exists || found.Stored.Phases == nil {
		return nil
	}
	phases := history.Phases(found.Stored)
	for i := range phases {
		if phases[i].Name == "probe" && found.Stored.Kind == core.EventVMs { // the VMs wait for it
			phases[i].Name = "Front-end"
		}
		phases[i].Name = cmp.Or(phaseNames[phases[i].Name], phases[i].Name)
	}
	before := history.Phase{Name: "Before", Took: d.Length() - found.Stored.Phases.Total(), About: "until the last attempt began"}
	if d.AtMost {
		before.Name, before.About = "Blackout", "at most, until the nodes had booted"
	}
	if before.Took >= noticeable {
		phases = slices.Insert(phases, 0, before)
	}
	return phases
}

func bars(phases []history.Phase) []bar {
	const visible = 0.8 // keeps a short phase visible
	var total time.Duration
	for _, phase := range phases {
		total += phase.Took
	}
	var list []bar
	start := 0.0
	for _, phase := range phases {
		length := 100 * phase.Took.Seconds() / total.Seconds()
		list = append(list, bar{phase, fmt.Sprintf("%.1f", min(start, 100-visible)), fmt.Sprintf("%.1f", max(length, visible))})
		start += length
	}
	return list
}

// LastOutage returns a sentence about the newest outage if that was in the last day and is over for users, and otherwise "".
func (v View) LastOutage() string {
	for _, i := range slices.Backward(v.Incidents.Incidents) {
		if i.Kind != notify.IncidentOutage {
			continue
		}
		if v.Now.Sub(i.Began) >= recent || slices.ContainsFunc(i.Down, func(d notify.Downtime) bool { return d.Open }) {
			return ""
		}
		i.Pending = "" // a card says that
		return strings.TrimSpace(fmt.Sprintf("At %s: %s %s", v.clock(i.Began), terminal.WithFullStop(i.Title), summaryOf(i, 2)))
	}
	return ""
}

// uptime is the availability of one service.
type uptime struct {
	Subject string
	Text    string
	Days    []label
}

// Uptimes returns the last 30 days of the least available services.
func (v View) Uptimes() []uptime {
	const most = 3
	var list []uptime
	for _, s := range availability.NewSummary(v.Status, "").Services {
		if s.Availability == nil || len(list) == most {
			continue
		}
		one := uptime{Subject: "Service " + s.Name, Text: s.Availability.Text(v.Now)}
		if len(v.Status.Services) == 1 {
			one.Subject = v.Status.Services[0].Subject
		}
		for _, d := range s.Availability.Days(v.Now) {
			one.Days = append(one.Days, dayLabel(d))
		}
		list = append(list, one)
	}
	return list
}

func dayLabel(d availability.Day) label {
	const long = 5 * time.Minute
	date := d.Date.Format("2 January")
	if !d.IsKnown {
		return label{Text: date + ": no data"}
	}
	day := label{date + ": no outage", urgencyNone}
	if d.Down > 0 {
		day = label{date + ": down for " + terminal.Duration(d.Down.Seconds()), urgencySoon}
	}
	if d.Down >= long {
		day.Urgency = urgencyNow
	}
	if d.Planned > 0 {
		day.Text += ", " + terminal.Duration(d.Planned.Seconds()) + " of planned downtime"
	}
	return day
}

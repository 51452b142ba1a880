package report

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
	"github.com/keepone-ha/keepone/pkg/status"
)

// History is the output of `keepone history -o json`, oldest first.
type History struct {
	Schema int     `json:"schema"`
	Events []Event `json:"events"` // the oldest first
	// events until this time are no longer stored. Missing if all are, or if the list does not reach back that far
	GoneUntil time.Time `json:"goneUntil,omitzero"`
}

// Event is one decision or change.
type Event struct {
	ID uint64 `json:"id"` // increases with each event. For "keepone explain ID"
	At string `json:"at"` // wall clock of the leader
	// "node", "grant", "started", "promoted", "failed", "restart", "release", "vacated",
	// "contained", "fence", "failover", "switchover", "request", "maintenance", "config", "member",
	// "blocked", "problem" (of a BMC, or of a running service's storage or network, for more than 5 s),
	// "mended" (the problem is resolved), "volume", "upgrade" (it was finalized), "backup" (a scheduled backup
	// failed, or backups work again), "repair" (keepone ran an OpenNebula command after a failure),
	// "guests" (what happened to the virtual machines of a lost host), "crash" (a VM has crashed on a healthy host),
	// "storage-fence" (a host was cut off from Ceph, or may use it again),
	// "outage" (a service was stopped because no leader renewed its lease),
	// "blackout" (most nodes were off at the same time, for up to "phases.total"), "roll", "power" (a UPS, a node
	// that is powered off to save the battery, or a cluster shutdown), "driver-failed" (an OpenNebula driver
	// can't start), "driver-works" (it works again), "unmonitored" (OpenNebula does not monitor an enabled host),
	// "monitored" (it does again), "unprotected" (VMs would not restart after the loss of their host),
	// "protected" (they would again), "alert" (another problem in the status has lasted for some time), "alert-over" (it is
	// resolved)
	Kind    string `json:"kind"`
	Service string `json:"service"`
	Node    string `json:"node"`
	From    string `json:"from"`
	To      string `json:"to"`
	Epoch   uint64 `json:"epoch"`
	// "bmc-off", "rebooted", "storage", "watchdog", "human", or empty
	Proof   string `json:"proof"`
	Request uint64 `json:"request"`
	Fence   uint64 `json:"fence"`
	Reason  string `json:"reason"` // text from external programs is truncated to 2 KiB
	// durations of a start, failover, switchover or outage, in seconds. Otherwise null
	Phases *Phases `json:"phases"`
	Drill  bool    `json:"drill"` // it is a drill, or part of one
	// the loss happened while no leader could measure it, so "phases.total" is a lower bound. The event "blackout" contains
	// an upper bound. Missing otherwise
	AtLeast bool `json:"atLeast,omitempty"`
	// number of equal disturbances before this one, whose events have left the history. Missing if there are none
	Repeats int `json:"repeats,omitempty"`

	Stored core.Event `json:"-"` // for package history

	isBeforeFirstRun bool   // its service was still being installed
	blackout         uint64 // the event with the time that its phases lack, or 0
}

// Tone returns whether the event is good or bad news.
func (e Event) Tone() history.Tone {
	if e.isBeforeFirstRun && e.Stored.Kind == core.EventBlocked {
		return history.Neutral
	}
	if e.Stored.Kind == core.EventFailed && history.Decode(e.Stored).What == history.StoppedForShutdown {
		return history.Neutral
	}
	return history.ToneOf(e.Stored.Kind)
}

// Line returns the event as one line of text.
func (e Event) Line() string {
	line := history.Line(e.Stored)
	if e.blackout != 0 {
		line += fmt.Sprintf(". Users waited longer, because the outage began without a leader: see event %d", e.blackout)
	}
	if r := e.Stored.Repeats; r != nil {
		line += fmt.Sprintf(". The same happened %s before, since %s", phrase.Count(r.Count, "time"), r.Since.Local().Format(dateAndTime))
	}
	if e.Drill && e.Phases != nil {
		return "drill: " + line
	}
	return line
}

// Phases contains the duration of each phase in seconds.
type Phases struct {
	Detect  float64 `json:"detect"` // of an outage: the time without a quorum
	Decide  float64 `json:"decide"`
	Fence   float64 `json:"fence"`
	Stop    float64 `json:"stop"`
	Storage float64 `json:"storage"`
	Start   float64 `json:"start"`
	Probe   float64 `json:"probe"`
	Total   float64 `json:"total"` // of an outage: how long users waited
}

// NewHistory returns the newest events. An empty service means all services, limit 0 all events.
func NewHistory(events []core.Event, service core.ServiceName, limit int) History {
	h := History{Schema: status.Schema, Events: []Event{}}
	drills := openDrills{}
	installing := servicesBeingInstalled(events)
	records := history.DecodeAll(events)
	outages := outage.Derive(&core.State{}, records)
	for i, e := range events {
		if history.Answers(e) {
			delete(installing, e.Service)
		}
		r := records[i]
		drill := drills.includes(r)
		if service == "" || e.Service == service {
			out := newEvent(e)
			out.Drill = drill || r.IsRestoreDrillResult()
			out.isBeforeFirstRun = installing[e.Service]
			out.markUnmeasured(outages)
			h.Events = append(h.Events, out)
		}
	}
	if limit > 0 && len(h.Events) > limit {
		h.Events = h.Events[len(h.Events)-limit:]
	}
	return h
}

// markUnmeasured marks the time of a recovery as a lower bound if the loss happened during a blackout.
func (e *Event) markUnmeasured(outages outage.History) {
	isRecovery := e.Stored.Kind == core.EventFailover || e.Stored.Kind == core.EventVMs
	if !isRecovery || e.Phases == nil {
		return
	}
	noticed := e.Stored.Wall.Add(-e.Stored.Phases.Total())
	if o := outages.Leaderless(noticed, e.Stored.Wall); o != nil && o.Kind == outage.Blackout {
		e.AtLeast = true
		e.blackout = o.End.ID
	}
}

// servicesBeingInstalled returns the services that have never run before the first of the events. Such a service is blocked
// until it has a volume.
func servicesBeingInstalled(events []core.Event) map[core.ServiceName]bool {
	installing := map[core.ServiceName]bool{}
	for _, e := range slices.Backward(events) {
		switch {
		case e.Kind == core.EventGrant:
			installing[e.Service] = e.From == ""
		case e.Epoch != 0 && e.Kind != core.EventConfig:
			installing[e.Service] = false
		case e.Kind == core.EventBlocked:
			if _, isKnown := installing[e.Service]; !isKnown {
				installing[e.Service] = len(events) > 0 && events[0].ID == 1 // otherwise its grant may have left the history
			}
		}
	}
	return installing
}

// openDrills contains the drills that are in progress, by request ID.
type openDrills map[uint64]core.Event

// includes reports whether an event belongs to a drill: it has the drill's request, or it is about
// the drill's service during the drill.
func (d openDrills) includes(e history.Record) bool {
	if e.What == history.RequestMade && e.Drill {
		d[e.Request] = e.Event
		return true
	}
	if _, ok := d[e.Request]; ok && e.Request != 0 {
		if e.Kind == core.EventRequest { // the request's result finishes the drill
			delete(d, e.Request)
		}
		return true
	}
	for _, asked := range d {
		isOfService := e.Service != "" && e.Service == asked.Service
		movesFromNode := e.From != "" && e.From == asked.Node
		if isOfService || movesFromNode {
			return true
		}
	}
	return false
}

func newEvent(e core.Event) Event {
	out := Event{
		ID: e.ID, Kind: string(e.Kind), Service: string(e.Service), Node: string(e.Node), From: string(e.From),
		To: string(e.To), Epoch: uint64(e.Epoch), Proof: string(e.Proof), Request: e.Request, Fence: e.Fence,
		Reason: e.Reason, At: e.Wall.UTC().Format("2006-01-02T15:04:05.000Z07:00"), Stored: e,
	}
	if e.Repeats != nil {
		out.Repeats = e.Repeats.Count
	}
	if p := e.Phases; p != nil {
		out.Phases = &Phases{
			Detect: status.Seconds(p.Detect), Decide: status.Seconds(p.Decide), Fence: status.Seconds(p.Fence), Stop: status.Seconds(p.Stop),
			Storage: status.Seconds(p.Storage), Start: status.Seconds(p.Start), Probe: status.Seconds(p.Probe), Total: status.Seconds(p.Total()),
		}
	}
	return out
}

var toneColors = map[history.Tone]terminal.Color{history.Bad: terminal.Red, history.Notable: terminal.Yellow, history.Good: terminal.Green}

// HistoryText writes a History as text.
func HistoryText(w io.Writer, h History, style terminal.Style) error {
	return printNewest(w, h.Events, style, func(p *terminal.Printer, events []Event) {
		isWhole := len(events) == len(h.Events)
		if isWhole && !h.GoneUntil.IsZero() {
			gap := "Events until " + h.GoneUntil.Local().Format(dateAndTime) + " are no longer stored. `keepone history --incidents` reaches further back."
			p.Wrap("", "", terminal.Dim.Paint(gap), 0)
		} else if len(events) == 0 {
			p.Line("No events yet.")
		}
		printEvents(p, events)
	})
}

const dateAndTime = "2006-01-02 15:04"

func printEvents(p *terminal.Printer, events []Event) {
	day := ""
	for _, e := range events {
		local := e.Stored.Wall.Local()
		if d := local.Format("Monday 2006-01-02 (MST)"); d != day {
			day = d
			p.Line("%s", terminal.Dim.Paint(day))
		}
		head := fmt.Sprintf("%s  %4d  %-10s ", local.Format("15:04:05.000"), e.ID, e.Kind)
		p.Wrap(toneColors[e.Tone()].Paint(head), fmt.Sprintf("%31s", ""), e.Line(), 31)
	}
}

// ErrNoEvent is returned if the history contains no event with this ID.
var ErrNoEvent = errors.New("no such event in the history; `keepone history` shows the IDs")

// Explanation is the output of `keepone explain ID -o json`.
type Explanation struct {
	Schema int    `json:"schema"`
	Event  Event  `json:"event"`
	Text   string `json:"text"` // the event as a sentence
	// the events of the same service, node, fence or request around it, the oldest first
	Related []Event `json:"related"`
	// the outage that ended with this start, which contains the total time that users waited. Missing if there is
	// none
	Outage *Event `json:"outage,omitempty"`

	software string // see core.Spec.Software
}

// NewExplanation returns one event of a history, and the events that belong to it.
func NewExplanation(h History, spec core.Spec, id uint64) (Explanation, error) {
	at := slices.IndexFunc(h.Events, func(e Event) bool { return e.ID == id })
	if at < 0 {
		return Explanation{}, fmt.Errorf("explain %d: %w", id, ErrNoEvent)
	}
	e := h.Events[at]
	x := Explanation{Schema: status.Schema, Event: e, Text: e.Line(), Related: []Event{}, Outage: h.outageOf(e), software: spec.Software(core.ServiceName(e.Service))}
	for _, i := range relatedEvents(h.Events, at) {
		x.Related = append(x.Related, h.Events[i])
	}
	return x, nil
}

// ExplanationText writes an Explanation as text. For a failover or switchover it includes the phases.
func ExplanationText(w io.Writer, x Explanation, style terminal.Style) error {
	e, p := x.Event, terminal.Printer{Style: style}
	p.Wrap("", "", terminal.Bold.Paint(fmt.Sprintf("Event %d, %s", e.ID, e.Stored.Wall.Local().Format("Monday 2006-01-02 15:04:05 MST")))+". "+x.Text+".", 0)
	if e.Proof != "" {
		p.Wrap("", "", history.Proof(e.Stored), 0)
	}
	printPhases(&p, e, x.software)
	if x.Outage != nil {
		p.Wrap("", "", fmt.Sprintf("This is only the time of its start. Users waited %.2f s: `keepone explain %d`.", x.Outage.Phases.Total, x.Outage.ID), 0)
	}
	if len(x.Related) > 0 {
		p.Line("\nRelated events:")
	}
	for _, step := range x.Related {
		p.Wrap(fmt.Sprintf("  %+8.2f s  ", step.Stored.At.Sub(e.Stored.At).Seconds()), "              ", step.Line(), 14)
	}
	return p.Print(w)
}

// outageOf returns the event about the outage without a quorum that ended with a start, or nil.
func (h History) outageOf(start Event) *Event {
	records := make([]history.Record, len(h.Events))
	for i, e := range h.Events {
		records[i] = history.Decode(e.Stored)
	}
	for _, o := range outage.Derive(&core.State{}, records).Outages {
		if o.Kind == outage.NoQuorum && o.Answer == start.ID {
			i := slices.IndexFunc(h.Events, func(e Event) bool { return e.ID == o.End.ID })
			return &h.Events[i]
		}
	}
	return nil
}

func printPhases(p *terminal.Printer, e Event, software string) {
	if e.Phases == nil {
		return
	}
	p.Line("\nPhases of the %.2f s:", e.Phases.Total)
	for _, phase := range history.Phases(e.Stored) {
		p.Line("  %-8s %6.2f s  %s", phase.Name, status.Seconds(phase.Took), terminal.Dim.Paint(phase.About))
	}
	if own := e.Phases.Probe; own > 0 && e.Kind != string(core.EventVMs) {
		p.Wrap("", "", fmt.Sprintf("keepone needed %.2f s until the container ran, and %s %.2f s to start in it.", e.Phases.Total-own, software, own), 0)
	}
}

// relatedEvents returns the indexes of the events that belong to the one at i. They have the same service, node,
// fence or request. They occurred during its phases, or within one minute if it has none.
func relatedEvents(events []Event, i int) []int {
	e := events[i].Stored
	first := i
	for first > 0 {
		before := events[first-1].Stored
		if e.At.Sub(before.At) > relatedTime(e) || endsEarlierStart(before, e) {
			break
		}
		first--
	}
	last := i
	if e.Phases == nil {
		for last < len(events)-1 && events[last+1].Stored.At.Sub(e.At) <= time.Minute {
			last++
		}
	}
	var list []int
	for j := first; j <= last; j++ {
		if j != i && belongsTo(events[j], events[i]) {
			list = append(list, j)
		}
	}
	return list
}

// relatedTime returns how long before an event its related events may have occurred.
func relatedTime(e core.Event) time.Duration {
	if e.Phases == nil {
		return time.Minute
	}
	switch e.Kind {
	case core.EventOutage: // it follows the start that ended it
		return e.Phases.Total() + time.Minute
	case core.EventFailover, core.EventSwitchover, core.EventVMs:
		return e.Phases.Total() + 2*time.Second
	}
	return time.Minute
}

// endsEarlierStart reports whether before completes an earlier start or move of the service of e.
func endsEarlierStart(before, e core.Event) bool {
	isSameService := before.Service != "" && before.Service == e.Service
	switch {
	case !isSameService || before.Phases == nil || e.Phases == nil:
		return false
	case e.Kind == core.EventVMs || before.Kind == core.EventVMs: // their phases overlap with the service's
		return false
	case e.Kind == core.EventOutage: // the start that ended the outage belongs to it
		return before.Epoch != e.Epoch
	}
	return true
}

func belongsTo(other, e Event) bool {
	switch {
	case other.Service != "" && other.Service == e.Service,
		other.Request != 0 && other.Request == e.Request,
		other.Fence != 0 && other.Fence == e.Fence:
		return true
	case other.Service != "" && e.Service != "":
		return false
	}
	return other.Node != "" && slices.Contains([]string{e.Node, e.From, e.To}, other.Node)
}

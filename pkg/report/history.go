package report

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// History is the answer of `keepone history -o json`, oldest first.
type History struct {
	Schema int     `json:"schema"`
	Events []Event `json:"events"`
}

// Event is one decision or change.
type Event struct {
	ID      uint64  `json:"id"`
	At      string  `json:"at"` // RFC 3339, by the leader's wall clock
	Kind    string  `json:"kind"`
	Service string  `json:"service"`
	Node    string  `json:"node"`
	From    string  `json:"from"`
	To      string  `json:"to"`
	Epoch   uint64  `json:"epoch"`
	Proof   string  `json:"proof"`
	Request uint64  `json:"request"`
	Fence   uint64  `json:"fence"`
	Reason  string  `json:"reason"`
	Phases  *Phases `json:"phases"` // of a start, failover, switchover or outage
	Drill   bool    `json:"drill"`  // it is a drill, or part of one

	wallTime    time.Time
	clusterTime core.Time
}

// Phases are in seconds.
type Phases struct {
	Detect  float64 `json:"detect"`
	Decide  float64 `json:"decide"`
	Fence   float64 `json:"fence"`
	Stop    float64 `json:"stop"`
	Storage float64 `json:"storage"`
	Start   float64 `json:"start"`
	Probe   float64 `json:"probe"`
	Total   float64 `json:"total"`
}

// NewHistory returns the newest events. An empty service means all services, limit 0 all events.
func NewHistory(events []core.Event, service core.ServiceName, limit int) History {
	h := History{Schema: Schema, Events: []Event{}}
	drills := openDrills{}
	for _, e := range events {
		drill := drills.includes(e)
		if service == "" || e.Service == service {
			out := newEvent(e)
			out.Drill = drill || e.IsRestoreDrill()
			h.Events = append(h.Events, out)
		}
	}
	if limit > 0 && len(h.Events) > limit {
		h.Events = h.Events[len(h.Events)-limit:]
	}
	return h
}

// openDrills are the drills that are in progress, by their requests.
type openDrills map[uint64]core.Event

// includes reports whether an event belongs to a drill: it has the drill's request, or it is about
// the drill's service during the drill.
func (d openDrills) includes(e core.Event) bool {
	if e.IsDrill() {
		d[e.Request] = e
		return true
	}
	if _, ok := d[e.Request]; ok && e.Request != 0 {
		if e.Kind == core.EventRequest { // the answer ends the drill
			delete(d, e.Request)
		}
		return true
	}
	for _, asked := range d {
		if e.Service != "" && e.Service == asked.Service || e.From != "" && e.From == asked.Node {
			return true
		}
	}
	return false
}

func newEvent(e core.Event) Event {
	out := Event{
		ID: e.ID, Kind: string(e.Kind), Service: string(e.Service), Node: string(e.Node), From: string(e.From),
		To: string(e.To), Epoch: uint64(e.Epoch), Proof: string(e.Proof), Request: e.Request, Fence: e.Fence,
		Reason: e.Reason, At: e.Wall.UTC().Format("2006-01-02T15:04:05.000Z07:00"), wallTime: e.Wall, clusterTime: e.At,
	}
	if p := e.Phases; p != nil {
		out.Phases = &Phases{
			Detect: seconds(p.Detect), Decide: seconds(p.Decide), Fence: seconds(p.Fence), Stop: seconds(p.Stop),
			Storage: seconds(p.Storage), Start: seconds(p.Start), Probe: seconds(p.Probe), Total: seconds(p.Total()),
		}
	}
	return out
}

// HistoryText writes a History as text.
func HistoryText(w io.Writer, h History, style Style) error {
	p := printer{style: style}
	if len(h.Events) == 0 {
		p.line("No events yet.")
	}
	day := ""
	for _, e := range h.Events {
		local := e.wallTime.Local()
		if d := local.Format("Monday 2006-01-02 (MST)"); d != day {
			day = d
			p.line("%s", style.paint(dim, day))
		}
		head := fmt.Sprintf("%s  %4d  %-10s ", local.Format("15:04:05.000"), e.ID, e.Kind)
		p.wrap(style.paint(eventColor(e.Kind), head), fmt.Sprintf("%31s", ""), e.sentence(), 31)
	}
	_, err := io.WriteString(w, p.b.String())
	return err
}

func eventColor(kind string) string {
	switch core.EventKind(kind) {
	case core.EventFailover, core.EventFailed, core.EventBlocked, core.EventFence, core.EventProblem, core.EventOutage:
		return red
	case core.EventStarted, core.EventPromoted, core.EventSwitchover, core.EventResolved:
		return green
	case core.EventNode, core.EventContained, core.EventMaintenance:
		return yellow
	}
	return ""
}

// sentence returns the event as one sentence.
func (e Event) sentence() string {
	about := ""
	switch {
	case e.Service != "" && e.From != "" && e.To != "" && e.From != e.To:
		about = fmt.Sprintf("%s %s → %s, epoch %d: ", e.Service, e.From, e.To, e.Epoch)
	case e.Service != "" && e.To != "":
		about = fmt.Sprintf("%s on %s, epoch %d: ", e.Service, e.To, e.Epoch)
	case e.Service != "" && e.Node != "":
		about = fmt.Sprintf("%s on %s: ", e.Service, e.Node)
	case e.Service != "":
		about = e.Service + ": "
	case e.Node != "":
		about = e.Node + ": "
	}
	text := about + e.Reason
	if e.Drill && e.Phases != nil {
		text = "drill: " + text
	}
	if e.Phases != nil && e.Phases.Total > 0 {
		text += fmt.Sprintf(" (%.2f s)", e.Phases.Total)
	}
	return text
}

// ErrNoEvent says that the history has no event with this ID.
var ErrNoEvent = errors.New("no such event in the history; `keepone history` shows the IDs")

// Explain writes one event and the events that belong to it. For a failover or switchover it also
// writes how long each phase took.
func Explain(w io.Writer, h History, spec core.Spec, id uint64, style Style) error {
	at := -1
	for i, e := range h.Events {
		if e.ID == id {
			at = i
		}
	}
	if at < 0 {
		return fmt.Errorf("explain %d: %w", id, ErrNoEvent)
	}
	e := h.Events[at]
	p := printer{style: style}
	p.wrap("", "", style.paint(bold, fmt.Sprintf("Event %d, %s", e.ID, e.wallTime.Local().Format("Monday 2006-01-02 15:04:05 MST")))+". "+e.sentence()+".", 0)
	if e.Proof != "" {
		p.wrap("", "", proofSentence(e), 0)
	}
	p.phases(e, spec.Software(core.ServiceName(e.Service)))
	if whole := h.outageOf(e); whole != nil {
		p.wrap("", "", fmt.Sprintf("This is only the time of its start. Users waited %.2f s: `keepone explain %d`.", whole.Phases.Total, whole.ID), 0)
	}
	p.steps(h.Events, relatedEvents(h.Events, at), e)
	_, err := io.WriteString(w, p.b.String())
	return err
}

func proofSentence(e Event) string {
	why := proofMeaning(core.ProofKind(e.Proof))
	who := e.From
	if who == "" {
		who = e.Node
	}
	return fmt.Sprintf("Proof that %s could do no more harm: %s (%s).", who, e.Proof, why)
}

// outageOf returns the outage that ended with an event, or nil.
func (h History) outageOf(e Event) *Event {
	if e.Phases == nil || e.Service == "" || e.Kind == string(core.EventOutage) {
		return nil
	}
	for i := range h.Events {
		if o := &h.Events[i]; o.Kind == string(core.EventOutage) && o.Service == e.Service && o.Epoch == e.Epoch && o.ID > e.ID {
			return o
		}
	}
	return nil
}

func (p *printer) phases(e Event, software string) {
	if e.Phases == nil {
		return
	}
	p.line("\nPhases of the %.2f s:", e.Phases.Total)
	for _, phase := range e.PhaseList() {
		p.line("  %-8s %6.2f s  %s", phase.Name, phase.Took, p.style.paint(dim, phase.About))
	}
	if own := e.Phases.Probe; own > 0 {
		p.wrap("", "", fmt.Sprintf("keepone needed %.2f s until the container ran, and %s %.2f s to start in it.", e.Phases.Total-own, software, own), 0)
	}
}

// Phase is one phase of a start, failover, switchover or outage.
type Phase struct {
	Name  string
	Took  float64 // seconds
	About string  // what happens in it
}

// PhaseList returns the phases that took time, in their order.
func (e Event) PhaseList() []Phase {
	ph := e.Phases
	if ph == nil {
		return nil
	}
	detect := "from the last heartbeat until the node was suspected"
	if e.Kind == string(core.EventOutage) {
		detect = "no leader had a quorum"
	}
	return slices.DeleteFunc([]Phase{
		{"detect", ph.Detect, detect},
		{"fence", ph.Fence, "from the order to an accepted proof"},
		{"stop", ph.Stop, "until the last holder had released the volume"},
		{"decide", ph.Decide, "until the new grant was committed"},
		{"storage", ph.Storage, "old clients cut off, image locked, mapped, checked, mounted"},
		{"start", ph.Start, "until the container ran"},
		{"probe", ph.Probe, "until the service answered"},
	}, func(phase Phase) bool { return phase.Took <= 0 })
}

// relatedEvents returns the indexes of the events that belong to the one at i. They have the same
// service, node, fence or request. They lie between the service's last answer and the event, or
// within one minute.
func relatedEvents(events []Event, i int) []int {
	e := events[i]
	first, long := i, time.Minute
	outage := e.Kind == string(core.EventOutage)
	if e.Phases != nil {
		total := time.Duration(e.Phases.Total * float64(time.Second))
		switch core.EventKind(e.Kind) {
		case core.EventOutage: // it follows the start that ended it
			long += total
		case core.EventFailover, core.EventSwitchover:
			long = total + 2*time.Second
		}
	}
	for first > 0 && e.clusterTime.Sub(events[first-1].clusterTime) <= long {
		before := events[first-1]
		if before.Service == e.Service && before.Service != "" && before.Phases != nil && e.Phases != nil && !(outage && before.Epoch == e.Epoch) {
			break
		}
		first--
	}
	last := i
	if e.Phases == nil {
		for last < len(events)-1 && events[last+1].clusterTime.Sub(e.clusterTime) <= time.Minute {
			last++
		}
	}
	var list []int
	for j := first; j <= last; j++ {
		if j != i && belongsTo(events[j], e) {
			list = append(list, j)
		}
	}
	return list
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
	return other.Node != "" && (other.Node == e.Node || other.Node == e.From || other.Node == e.To)
}

func (p *printer) steps(events []Event, steps []int, e Event) {
	if len(steps) == 0 {
		return
	}
	p.line("\nRelated events:")
	for _, i := range steps {
		step := events[i]
		p.wrap(fmt.Sprintf("  %+8.2f s  ", step.clusterTime.Sub(e.clusterTime).Seconds()), "              ", step.sentence(), 14)
	}
}

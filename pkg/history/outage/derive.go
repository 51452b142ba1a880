package outage

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// Earlier is an outage that a caller remembers as open. Its first event may have left the history.
type Earlier struct {
	Service   core.ServiceName
	Since     time.Time
	Planned   bool
	Drill     bool
	NoNetwork bool
}

// tracker is the state of Derive between two events.
type tracker struct {
	History
	manager core.Manager

	holders     map[core.ServiceName]core.NodeName
	interrupted map[core.ServiceName]*Outage
	stopped     map[core.ServiceName]*Outage
	noNetwork   map[core.ServiceName]*Outage
	lastAnswer  map[core.ServiceName]history.Record
	stoppingBy  map[core.ServiceName]string

	absent     map[core.NodeName]*Absence
	fenceBy    map[core.NodeName]string // the person whose request began a fence
	poweredOff map[core.NodeName]bool   // keepone has ordered a power-off
	requests   []request                // the open ones, the oldest first
}

// request is an open request of an operator or of Pacemaker.
type request struct {
	history.Record
	// fences is the node that the request has fenced. It is empty if that node was absent already, because the
	// request is then not the cause of the loss.
	fences core.NodeName
}

// Derive returns the outages and absences in a history. records is the decoded history of s.
func Derive(s *core.State, records []history.Record, earlier ...Earlier) History {
	t := &tracker{
		manager:     s.Spec.Manager,
		holders:     initialHolders(s, records),
		interrupted: map[core.ServiceName]*Outage{},
		stopped:     map[core.ServiceName]*Outage{},
		noNetwork:   map[core.ServiceName]*Outage{},
		lastAnswer:  map[core.ServiceName]history.Record{},
		stoppingBy:  map[core.ServiceName]string{},
		absent:      map[core.NodeName]*Absence{},
		fenceBy:     map[core.NodeName]string{},
		poweredOff:  map[core.NodeName]bool{},
	}
	for _, e := range earlier {
		t.resume(e)
	}
	for _, r := range records {
		t.add(r)
	}
	t.attributeManagerStops()
	t.drilled = map[core.ServiceName]bool{}
	for service := range t.holders {
		t.drilled[service] = t.isDrill(service, true)
	}
	return t.History
}

// initialHolders returns the holder of each service before the first event. The history is bounded, so it often
// lacks the grant of a service that has run for a long time.
func initialHolders(s *core.State, records []history.Record) map[core.ServiceName]core.NodeName {
	holders := map[core.ServiceName]core.NodeName{}
	for name, svc := range s.Services {
		if svc.Grant != nil {
			holders[name] = svc.Grant.Node
		}
	}
	// Going backwards, the oldest event of each service has the last word.
	for _, r := range slices.Backward(records) {
		switch r.Kind {
		case core.EventGrant, core.EventFailover, core.EventSwitchover:
			holders[r.Service] = r.From
			if r.Cause == core.CauseStart {
				holders[r.Service] = "" // From is where it ran before its stop
			}
		case core.EventFailed, core.EventRestart, core.EventRelease, core.EventVacated, core.EventContained:
			holders[r.Service] = r.Node
		}
	}
	return holders
}

// resume opens an outage before the first event. If the history does reach back further, an older event ends this
// outage, and the real one is found from its own events.
func (t *tracker) resume(e Earlier) {
	first := history.Record{Event: core.Event{Service: e.Service, Wall: e.Since}}
	if e.NoNetwork {
		first.Node = t.holders[e.Service]
		t.noNetwork[e.Service] = t.open(NoNetwork, e.Service, first)
		return
	}
	o := t.open(Interruption, e.Service, first)
	o.confirmed = true
	o.Drill = e.Drill && e.Planned
	if !e.Planned {
		o.addFault(first)
	}
	t.interrupted[e.Service] = o
}

func (t *tracker) add(r history.Record) {
	switch {
	case r.Kind == core.EventNode:
		t.addNodeEvent(r)
	case r.Kind == core.EventFence:
		t.addFenceEvent(r)
	case r.What == history.RequestMade:
		t.addRequest(r)
		t.addLeave(r)
	case r.What == history.RequestAnswered:
		t.closeRequest(r)
		t.addLeave(r)
	case r.IsAboutNetwork():
		t.addNetworkEvent(r)
	case history.Answers(r.Event):
		t.addAnswer(r)
	case history.Interrupts(r.Event):
		t.addInterruption(r)
	case r.Kind == core.EventPromoted:
		t.addPromotion(r)
	case r.Kind == core.EventOutage:
		o := t.addEnded(NoQuorum, r.Service, r)
		if answer := t.lastAnswer[r.Service]; answer.Epoch == r.Epoch && r.What != history.PauseEnded {
			o.Answer = answer.ID
		}
	case r.Kind == core.EventBlackout:
		t.addBlackout(r)
	case r.Kind == core.EventRoll:
		t.addRollEvent(r)
	case r.Kind == core.EventPower:
		t.addPowerEvent(r)
		if r.Phases != nil { // a shutdown by an operator has no phases
			t.addEnded(PowerFailure, "", r)
		}
	}
}

// open adds an outage that begins with an event.
func (t *tracker) open(kind Kind, service core.ServiceName, first history.Record) *Outage {
	o := &Outage{Kind: kind, Service: service, First: first}
	t.Outages = append(t.Outages, o)
	return o
}

// addEnded adds an outage that one event describes completely.
func (t *tracker) addEnded(kind Kind, service core.ServiceName, r history.Record) *Outage {
	o := t.open(kind, service, r)
	o.End = r
	return o
}

// end ends the open outage of the event's service, if there is one.
func end(open map[core.ServiceName]*Outage, r history.Record) {
	if o := open[r.Service]; o != nil {
		o.End = r
		delete(open, r.Service)
	}
}

func (t *tracker) addRequest(r history.Record) {
	added := request{Record: r}
	switch r.RequestKind {
	case core.RequestFence:
		added.fences = r.Node
	case core.RequestFailover:
		added.fences = t.holders[r.Service]
	case core.RequestStop:
		t.stoppingBy[r.Service] = r.By
	case core.RequestStart:
		delete(t.stoppingBy, r.Service)
	}
	if t.absent[added.fences] != nil {
		added.fences = ""
	}
	t.requests = append(t.requests, added)
}

func (t *tracker) closeRequest(answer history.Record) {
	t.requests = slices.DeleteFunc(t.requests, func(r request) bool { return r.Request == answer.Request })
	if answer.RequestKind != core.RequestStop {
		return
	}
	switch {
	case answer.RequestState == core.RequestRefused:
		delete(t.stoppingBy, answer.Service)
	case answer.RequestState == core.RequestDone && t.interrupted[answer.Service] != nil:
		t.stop(answer) // the service had no holder, so no node has vacated it
	}
}

// findRequest returns the oldest open request of one of these kinds for a service.
func (t *tracker) findRequest(service core.ServiceName, kinds ...core.RequestKind) (request, bool) {
	for _, r := range t.requests {
		if r.Service == service && slices.Contains(kinds, r.RequestKind) {
			return r, true
		}
	}
	return request{}, false
}

// personFencing returns the person whose open request has a node fenced, or "".
func (t *tracker) personFencing(node core.NodeName) string {
	for _, r := range t.requests {
		if r.ByPerson && node != "" && r.fences == node {
			return r.By
		}
	}
	return ""
}

// isDrill reports whether an open drill names the service. If withHolder is set, a drill that fences the
// service's holder counts too.
func (t *tracker) isDrill(service core.ServiceName, withHolder bool) bool {
	return slices.ContainsFunc(t.requests, func(r request) bool {
		fencesHolder := withHolder && r.fences != "" && r.fences == t.holders[service]
		return r.Drill && (r.Service == service || fencesHolder)
	})
}

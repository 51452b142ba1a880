package notify

import (
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
)

// class says how an event is reported.
type class int

const (
	classOutage class = iota + 1 // it begins, ends or explains the time in which a service does not run
	classNode                    // a node is lost, or is back
	classOwn                     // it is reported by itself
)

// classes has every kind of event.
var classes = map[core.EventKind]class{
	core.EventGrant: classOutage, core.EventStarted: classOutage, core.EventPromoted: classOutage, core.EventFailed: classOutage,
	core.EventRestart: classOutage, core.EventRelease: classOutage, core.EventVacated: classOutage, core.EventContained: classOutage,
	core.EventFailover: classOutage, core.EventSwitchover: classOutage, core.EventBlocked: classOutage, core.EventOutage: classOutage,
	core.EventNode: classNode, core.EventFence: classNode, core.EventStorageFence: classOwn,
	core.EventRequest: classOwn, core.EventMaintenance: classOwn, core.EventConfig: classOwn, core.EventMember: classOwn,
	core.EventProblem: classOwn, core.EventResolved: classOwn, core.EventVolume: classOwn, core.EventUpgrade: classOwn, core.EventBackup: classOwn,
	core.EventRepair: classOwn, core.EventGuests: classOwn, core.EventBlackout: classOwn, core.EventRoll: classOwn, core.EventPower: classOwn,
	core.EventDriverFailed: classOwn, core.EventDriverWorks: classOwn, core.EventUnmonitored: classOwn, core.EventMonitored: classOwn,
	core.EventUnprotected: classOwn, core.EventProtected: classOwn,
}

// Knows reports whether messages exist for events of this kind. A test calls it for every kind of core.
func Knows(kind core.EventKind) bool { return classes[kind] != 0 }

// outage is a time in which a service does not run. It may be planned.
type outage struct {
	first, last core.Event
	lost        core.NodeName // the node that held the service, if the node is the cause
	rebooted    bool
	poweredOff  bool // by keepone
	proof       core.ProofKind
	planned     string     // why it was wanted; empty: it was not
	reason      string     // why the holder had to release it
	failure     string     // of the newest run
	blocked     core.Event // the newest reason why only a person can help
	drill       bool
	orderedBy   string // the person that had its holder fenced
}

type problemKey struct {
	service core.ServiceName
	node    core.NodeName
	kind    core.EventKind
	network bool
}

// problem is the newest event about a problem. ofLost: it is about a node that was lost already.
type problem struct {
	core.Event
	ofLost bool
	at     int        // its place in found, if the target has not got it
	told   bool       // the target knows that virtual machines are down
	began  core.Event // the first event about a fault in a front-end
}

// request is what an operator asked for.
type request struct {
	kind    core.RequestKind
	service core.ServiceName
	node    core.NodeName
	by      string
	drill   bool
	late    bool // its node was lost before it, so it is not the cause
}

// follower reads the history and collects what a target has not got.
type follower struct {
	since      uint64 // newest event that the target has got
	holders    map[core.ServiceName]core.NodeName
	outages    map[core.ServiceName]*outage
	stopping   map[core.ServiceName]string // by whom
	absent     map[core.NodeName]*absence
	problems   map[problemKey]problem
	requests   map[uint64]request
	found      []func(*present) note
	answered   map[core.ServiceName]answer
	returned   []comeback
	ordered    map[core.NodeName]string // the person whose order has begun a fence of the node
	poweredOff map[core.NodeName]bool
}

// answer is the newest first answer of a service, and its place in found.
type answer struct {
	epoch core.Epoch
	at    int
}

// follow reads the whole history, because a message about the end of something refers to its
// beginning.
func follow(s core.State, since uint64) *follower {
	f := &follower{
		since: since, holders: map[core.ServiceName]core.NodeName{}, outages: map[core.ServiceName]*outage{}, stopping: map[core.ServiceName]string{},
		absent: map[core.NodeName]*absence{}, problems: map[problemKey]problem{}, requests: map[uint64]request{},
		answered: map[core.ServiceName]answer{}, ordered: map[core.NodeName]string{}, poweredOff: map[core.NodeName]bool{},
	}
	for _, e := range s.History {
		switch classes[e.Kind] {
		case classOutage:
			f.service(e)
		case classNode:
			f.node(e)
		case classOwn:
			f.own(e)
		}
	}
	return f
}

// notes returns everything that the target has not got, with what is still going on.
func (f *follower) notes(p *present) []note {
	var all []note
	for _, make := range f.found {
		if make != nil {
			all = append(all, make(p))
		}
	}
	causes := map[core.NodeName]bool{} // reported with the service that they held
	for _, name := range p.ServiceNames() {
		// one that never had a grant is still being set up
		if o := f.outages[name]; o != nil && p.Spec.Service(name) != nil && p.Services[name].Epoch > 0 {
			all = append(all, p.down(name, *o, f.since))
			causes[o.lost] = true
		}
	}
	for _, name := range p.NodeNames() {
		a := f.absent[name]
		if a == nil || causes[name] {
			continue
		}
		if !a.reported {
			all = append(all, p.silent(name, *a))
		}
		if a.unfenced.ID != 0 {
			all = append(all, p.unfenced(name, *a))
		}
	}
	return all
}

// add adds a note that is made when it is needed. Older ones are known to the target.
func (f *follower) add(e core.Event, make func(*present) note) {
	if e.ID > f.since {
		f.found = append(f.found, func(p *present) note {
			n := make(p)
			n.event, n.at, n.clock, n.ready = e.ID, e.At, p.clock(e.Wall), e.At
			return n
		})
	}
}

// begin returns the outage of the event's service. It starts one if the service was running.
func (f *follower) begin(e core.Event) *outage {
	o := f.outages[e.Service]
	if o == nil {
		o = &outage{first: e}
		f.outages[e.Service] = o
	}
	o.last = e
	return o
}

func (f *follower) service(e core.Event) {
	switch e.Kind {
	case core.EventGrant:
		o := f.begin(e)
		if by := f.orderFor(f.holders[e.Service]); by != "" {
			o.orderedBy = by
		}
		f.holders[e.Service] = e.To
		if o.first.ID == e.ID && e.Reason == string(core.CauseStart) {
			o.planned = "it was started"
		}
	case core.EventFailed, core.EventContained:
		o := f.begin(e)
		o.failure = e.Reason
	case core.EventRelease:
		o := f.begin(e)
		if o.first.ID == e.ID {
			o.planned, o.reason = f.plan(e)
		}
	case core.EventRestart:
		o := f.begin(e)
		if by, ok := f.requests[e.Request]; ok {
			o.planned, o.drill = "as requested by "+by.by, by.drill
		}
	case core.EventBlocked:
		f.begin(e).blocked = e
	case core.EventVacated:
		if by, stopped := f.stopping[e.Service]; stopped {
			delete(f.outages, e.Service)
			f.holders[e.Service] = ""
			f.add(e, func(p *present) note { return p.stopped(e, by) })
			return
		}
		f.begin(e)
	case core.EventPromoted:
		f.holders[e.Service] = e.Node
		if o := f.outages[e.Service]; o != nil && o.planned != "" && o.failure == "" {
			delete(f.outages, e.Service) // Pacemaker does not want its container to run
		}
	case core.EventStarted, core.EventFailover, core.EventSwitchover:
		f.answers(e)
	case core.EventOutage: // it has the whole time without the service
		if last, ok := f.answered[e.Service]; ok && last.epoch == e.Epoch {
			f.found[last.at] = nil
		}
		away := f.explainReturns(e)
		f.add(e, func(p *present) note { return p.withoutQuorum(e, away) })
	}
}

// plan returns why a service was released: the operator's request, or otherwise the reason.
func (f *follower) plan(e core.Event) (planned, reason string) {
	for _, r := range f.requests {
		if r.service == e.Service && r.service != "" && (r.kind == core.RequestSwitchover || r.kind == core.RequestStop || r.kind == core.RequestRollback) {
			return "as requested by " + r.by, ""
		}
	}
	if strings.HasSuffix(e.Reason, " is drained") {
		return "because " + e.Reason, ""
	}
	return "", e.Reason
}

// answers ends an outage.
func (f *follower) answers(e core.Event) {
	on := e.To
	if on == "" {
		on = e.Node
	}
	f.holders[e.Service] = on
	o := f.outages[e.Service]
	delete(f.outages, e.Service)
	if o == nil {
		o = &outage{first: e}
	}
	if e.From != "" && e.Kind == core.EventFailover {
		o.lost = e.From
		if a := f.absent[e.From]; a != nil {
			a.reported = true
		}
	}
	for _, r := range f.requests {
		o.drill = o.drill || r.drill
	}
	// A move away from a lost network ends that problem too.
	lostNetwork := problemKey{service: e.Service, node: e.From, kind: core.EventProblem, network: true}
	if began, open := f.problems[lostNetwork]; open && e.From != on {
		delete(f.problems, lostNetwork)
		if o.first = began.Event; began.ID > f.since {
			f.found[began.at] = nil
		}
	}
	was, known := *o, o.first.ID <= f.since
	delete(f.answered, e.Service)
	if e.ID > f.since {
		f.answered[e.Service] = answer{e.Epoch, len(f.found)}
	}
	f.add(e, func(p *present) note { return p.answers(e, was, on, known) })
}

func (f *follower) own(e core.Event) {
	key := problemKey{service: e.Service, node: e.Node, kind: core.EventProblem, network: e.IsNetworkProblem()}
	switch e.Kind {
	case core.EventRequest:
		f.request(e)
	case core.EventProblem:
		a := f.absent[e.Node]
		was := problem{Event: e, ofLost: a != nil && e.Service == "", at: len(f.found)}
		f.problems[key] = was
		f.add(e, func(p *present) note { return p.problem(e, was.ofLost) })
	case core.EventResolved:
		f.resolve(key, e)
	case core.EventRoll, core.EventPower:
		key = problemKey{kind: e.Kind}
		low := f.problems[key].ID != 0 && f.problems[key].ID <= f.since
		if strings.HasPrefix(e.Reason, core.BatteryIsLow) {
			f.problems[key] = problem{Event: e}
		} else if e.Phases != nil {
			delete(f.problems, key)
		}
		f.add(e, func(p *present) note { return p.planned(e, low) })
	case core.EventStorageFence: // the message about the host's VMs reports it
	case core.EventBlackout:
		away := f.explainReturns(e)
		f.add(e, func(p *present) note { return p.blackout(e, away) })
	case core.EventGuests:
		key = problemKey{service: e.Service, node: e.Node, kind: e.Kind}
		before := f.problems[key]
		if before.ID > f.since {
			f.found[before.at] = nil // this one has the newer numbers
		}
		told := before.told || before.ID != 0 && before.ID <= f.since && before.LeavesGuestsDown()
		f.problems[key] = problem{Event: e, at: len(f.found), told: told && e.LeavesGuestsDown()}
		f.add(e, func(p *present) note { return p.guests(e, told) })
	case core.EventDriverFailed, core.EventUnmonitored, core.EventUnprotected:
		f.fault(e)
	case core.EventDriverWorks, core.EventMonitored, core.EventProtected:
		f.faultOver(e)
	case core.EventBackup:
		key = problemKey{service: e.Service, kind: e.Kind}
		began := f.problems[key]
		f.problems[key] = problem{Event: e}
		f.add(e, func(p *present) note { return p.backup(e, began.Event) })
	default:
		if e.Kind == core.EventConfig && e.Epoch != 0 {
			return // a detail of the next grant
		}
		f.add(e, func(p *present) note { return p.plain(e) })
	}
}

// resolve ends a problem. If the target has not got its beginning, it gets only the end.
func (f *follower) resolve(key problemKey, e core.Event) {
	began, open := f.problems[key]
	if !open {
		return // the move of its service has ended it
	}
	delete(f.problems, key)
	if began.ID > f.since {
		f.found[began.at] = nil
	}
	f.add(e, func(p *present) note { return p.resolved(e, began, began.ID <= f.since) })
}

// request remembers who requested something, until it is answered.
func (f *follower) request(e core.Event) {
	kind, _, _ := strings.Cut(e.Reason, " ")
	switch _, by, asked := event.Requested(e); {
	case asked:
		late := f.absent[f.holders[e.Service]] != nil || kind == string(core.RequestFence) && f.absent[e.Node] != nil
		f.requests[e.Request] = request{core.RequestKind(kind), e.Service, e.Node, by, e.IsDrill(), late}
		switch core.RequestKind(kind) {
		case core.RequestStop:
			f.stopping[e.Service] = by
		case core.RequestStart:
			delete(f.stopping, e.Service)
		}
		return
	case kind == string(core.RequestFence) || kind == string(core.RequestFenceConfirm) || kind == string(core.RequestDrain) || kind == string(core.RequestUndrain):
		r := f.requests[e.Request]
		f.add(e, func(p *present) note { return p.requested(e, r.by) })
	}
	delete(f.requests, e.Request)
}

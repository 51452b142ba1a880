package notify

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
)

func (f *follower) node(e core.Event) {
	state := e.NodeState()
	switch {
	case e.Kind == core.EventFence:
		f.fence(e)
	case state == core.NodeOnline:
		f.back(e)
	default:
		a := f.absent[e.Node]
		if a == nil {
			a = &absence{first: e, poweredOff: f.poweredOff[e.Node]}
			a.orderedBy = f.ordered[e.Node]
			f.absent[e.Node] = a
		}
		a.state, a.proof = state, e.Proof
		f.lose(e, state)
	}
}

// lose begins an outage of the services that the node held.
func (f *follower) lose(e core.Event, state core.NodeState) {
	for service, holder := range f.holders {
		if holder != e.Node {
			continue
		}
		o := f.outages[service]
		if o == nil {
			o = &outage{first: e, last: e}
			f.outages[service] = o
		}
		if o.planned == "" {
			o.lost, o.orderedBy = e.Node, cmp.Or(o.orderedBy, f.ordered[e.Node])
		}
		if state == core.NodeFenced {
			o.proof = e.Proof
		}
	}
}

func (f *follower) fence(e core.Event) {
	failed := strings.HasPrefix(e.Reason, "fence failed")
	if by := f.orderFor(e.Node); by != "" {
		f.ordered[e.Node] = by
	}
	if event.OrdersPowerOff(e) {
		f.poweredOff[e.Node] = true
	}
	for service, holder := range f.holders {
		o := f.outages[service]
		if o == nil || holder != e.Node {
			continue
		}
		o.poweredOff = o.poweredOff || event.OrdersPowerOff(e)
		if failed && o.blocked.ID == 0 {
			o.blocked = e
		}
	}
	if a := f.absent[e.Node]; a != nil {
		if a.poweredOff = f.poweredOff[e.Node]; failed && a.unfenced.ID == 0 {
			a.unfenced = e
		}
	}
}

// back ends the absence of a node.
func (f *follower) back(e core.Event) {
	booted := strings.HasSuffix(e.Reason, core.ReasonBooted)
	for service, holder := range f.holders {
		o := f.outages[service]
		switch {
		case holder != e.Node:
		case booted && o == nil:
			f.outages[service] = &outage{first: e, last: e, lost: e.Node, rebooted: true}
		case booted:
			o.rebooted = true
		case o != nil && o.last.Kind == core.EventNode: // nothing has happened to the service
			delete(f.outages, service)
		}
	}
	a := f.absent[e.Node]
	delete(f.absent, e.Node)
	delete(f.ordered, e.Node)
	delete(f.poweredOff, e.Node)
	if a == nil {
		a = &absence{first: e}
	}
	was := *a
	was.reported = was.reported || was.first.ID <= f.since && was.first.ID != e.ID
	if e.ID > f.since {
		f.returned = append(f.returned, comeback{e, len(f.found)})
	}
	f.add(e, func(p *present) note { return p.back(e, was, booted) })
}

// absence is a time in which a node does not answer.
type absence struct {
	first      core.Event
	state      core.NodeState
	reported   bool // with an outage that it caused
	unfenced   core.Event
	poweredOff bool
	proof      core.ProofKind
	orderedBy  string // the person that had it fenced
}

// silentFor matches the time that a node had been silent before its first event.
var silentFor = regexp.MustCompile(`silent for ([0-9.]+) ?s`)

// began returns the event with the time of the node's last heartbeat.
func (a absence) began() core.Event {
	e := a.first
	if found := silentFor.FindStringSubmatch(e.Reason); found != nil {
		silent, _ := time.ParseDuration(found[1] + "s") // 0 if it is no number
		e.At, e.Wall = e.At.Add(-silent), e.Wall.Add(-silent)
	}
	return e
}

// comeback is the return of a node, and its place in found.
type comeback struct {
	core.Event
	at int
}

// explainReturns drops the notes about nodes that came back during a time without a leader, and returns their
// names. No leader saw them go, so only that event knows for how long they were away.
func (f *follower) explainReturns(e core.Event) (away []string) {
	for _, back := range f.returned {
		if e.Phases != nil && e.At.Sub(back.At) <= e.Phases.Total() {
			f.found[back.at], away = nil, append(away, string(back.Node))
		}
	}
	f.returned = nil
	return slices.Compact(slices.Sorted(slices.Values(away)))
}

// orderFor returns the person whose open request has a node fenced, or "".
func (f *follower) orderFor(node core.NodeName) string {
	for _, r := range f.requests {
		if event.IsPerson(r.by) && !r.late && (r.kind == core.RequestFence && r.node == node || r.kind == core.RequestFailover && f.holders[r.service] == node) {
			return r.by
		}
	}
	return ""
}

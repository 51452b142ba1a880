package outage

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// Plan is a roll, a time on battery, or a shutdown of the cluster.
type Plan struct {
	Kind       history.Plan
	First, End history.Record
	Records    []history.Record // the events of the kind roll or power

	// Shutdown is the event with which the shutdown of the cluster began. It lasts until End.
	Shutdown history.Record

	onBattery int // number of UPSes
	leaves    []*leave
}

// leave is a time in which a plan keeps a node out of use.
type leave struct {
	node  core.NodeName
	first uint64
	end   history.Record
}

// IsOpen reports whether the plan has not ended.
func (p *Plan) IsOpen() bool { return p.End.ID == 0 }

// isShutDownAt reports whether the cluster was shutting down, off or starting at the time of an event.
func (p *Plan) isShutDownAt(id uint64) bool {
	return p.Shutdown.ID != 0 && isBetween(id, p.Shutdown.ID, p.End.ID)
}

// ShutdownAt returns the plan whose shutdown of the cluster was in progress at the time of an event, or nil.
func (h History) ShutdownAt(id uint64) *Plan {
	for _, p := range h.Plans {
		if p.isShutDownAt(id) {
			return p
		}
	}
	return nil
}

// Expecting returns the plan that kept a node out of use at the time of an event, or nil. until is the event from which
// the plan needed the node again. Its ID is 0 if that has not happened yet.
func (h History) Expecting(node core.NodeName, id uint64) (plan *Plan, until history.Record) {
	if p := h.ShutdownAt(id); p != nil {
		return p, p.End
	}
	for _, p := range h.Plans {
		for _, l := range p.leaves {
			if l.node == node && isBetween(id, l.first, l.end.ID) {
				return p, l.end
			}
		}
	}
	return nil, history.Record{}
}

// PlanAt returns the newest plan of a kind that had begun before an event, or nil. A plan may make requests after its end.
func (h History) PlanAt(kind history.Plan, id uint64) *Plan {
	for _, p := range slices.Backward(h.Plans) {
		if p.Kind == kind && p.First.ID <= id {
			return p
		}
	}
	return nil
}

// addPlanEvent adds an event to the open plan of its kind, or begins a plan with it.
func (t *tracker) addPlanEvent(kind history.Plan, r history.Record) *Plan {
	p := t.PlanAt(kind, r.ID)
	followsItsEnd := r.What == history.NodeAwake || r.What == history.NodeNotAwake || r.What == history.StartOrdered || r.What == history.RollSkipsVMs
	if p == nil || (!p.IsOpen() && !followsItsEnd) {
		p = &Plan{Kind: kind, First: r}
		t.Plans = append(t.Plans, p)
		if followsItsEnd {
			p.End = r
		}
	}
	p.Records = append(p.Records, r)
	return p
}

func (t *tracker) addRollEvent(r history.Record) {
	p := t.addPlanEvent(history.PlanRoll, r)
	switch r.What {
	case history.RollHalted:
		p.endLeaves("", r)
	case history.RollResumed:
		if last := len(p.leaves) - 1; last >= 0 && p.leaves[last].end.What == history.RollHalted {
			p.leaves = append(p.leaves, &leave{node: p.leaves[last].node, first: r.ID})
		}
	case history.RollStopped, history.RollComplete:
		p.endLeaves("", r)
		p.End = r
	}
}

func (t *tracker) addPowerEvent(r history.Record) {
	p := t.addPlanEvent(history.PlanPower, r)
	switch r.What {
	case history.OnBattery:
		p.onBattery++
	case history.PowerRestored:
		p.onBattery--
		if p.onBattery <= 0 && p.Shutdown.ID == 0 {
			p.End = r
		}
	case history.BatteryLow, history.ShutdownOrdered:
		if p.Shutdown.ID == 0 {
			p.Shutdown = r
		}
	case history.NodeAwake, history.NodeNotAwake:
		t.endLeaves(r)
	case history.ShutdownFinished:
		p.End = r
	}
}

// addLeave handles the drains and undrains, with which a plan takes a node out of use and returns it.
func (t *tracker) addLeave(r history.Record) {
	switch {
	case r.What == history.RequestMade && r.RequestKind == core.RequestDrain && r.Plan != history.NoPlan:
		if p := t.PlanAt(r.Plan, r.ID); p != nil {
			p.leaves = append(p.leaves, &leave{node: r.Node, first: r.ID})
		}
	case r.What == history.RequestAnswered && r.RequestKind == core.RequestUndrain:
		t.endLeaves(r)
	}
}

// endLeaves ends the leave of the event's node in all plans.
func (t *tracker) endLeaves(r history.Record) {
	if r.Node == "" {
		return
	}
	for _, p := range t.Plans {
		p.endLeaves(r.Node, r)
	}
}

// endLeaves ends the open leaves of one node. An empty name means all nodes.
func (p *Plan) endLeaves(node core.NodeName, r history.Record) {
	for _, l := range p.leaves {
		if l.end.ID == 0 && (node == "" || l.node == node) {
			l.end = r
		}
	}
}

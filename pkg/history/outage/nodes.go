package outage

import (
	"cmp"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

func (t *tracker) addNodeEvent(r history.Record) {
	switch r.State {
	case core.NodeOnline:
		t.addReturn(r)
	case core.NodeSuspect, core.NodeDown, core.NodeFenced:
		t.addLoss(r)
	}
}

// heldBy returns the services that a node holds, sorted by name.
func (t *tracker) heldBy(node core.NodeName) []core.ServiceName {
	var services []core.ServiceName
	for service, holder := range t.holders {
		if holder == node {
			services = append(services, service)
		}
	}
	slices.Sort(services)
	return services
}

// absence returns the open absence of the event's node. If there is none, it begins with this event.
func (t *tracker) absence(r history.Record) *Absence {
	a := t.absent[r.Node]
	if a == nil {
		a = &Absence{First: r, Loss: history.Loss{Node: r.Node, PoweredOff: t.poweredOff[r.Node], OrderedBy: t.fenceBy[r.Node]}}
		t.absent[r.Node] = a
		t.Absences = append(t.Absences, a)
	}
	return a
}

// addLoss handles a node that does not respond. That interrupts the services that it holds.
func (t *tracker) addLoss(r history.Record) {
	a := t.absence(r)
	a.Loss.Proof = r.Proof
	if r.State == core.NodeFenced {
		a.FailedFence = history.Record{}
	}
	for _, service := range t.heldBy(r.Node) {
		o := t.interrupt(service, r)
		if !o.isOrdered() {
			o.addFault(r)
			o.Loss.Node = r.Node
			o.Loss.OrderedBy = cmp.Or(o.Loss.OrderedBy, t.fenceBy[r.Node])
			o.Loss.PoweredOff = o.Loss.PoweredOff || t.poweredOff[r.Node]
		}
		if r.State == core.NodeFenced {
			o.Loss.Proof = r.Proof
		}
	}
}

// addReturn handles a node that responds again, or has booted.
func (t *tracker) addReturn(r history.Record) {
	for _, service := range t.heldBy(r.Node) {
		o := t.interrupted[service]
		switch {
		case r.What == history.NodeBooted && o == nil:
			o = t.interrupt(service, r)
			o.addFault(r)
			o.Loss = history.Loss{Node: r.Node, Rebooted: true}
		case r.What == history.NodeBooted:
			o.Loss.Rebooted = true
		case o != nil && o.IsSuspected():
			delete(t.interrupted, service)
			t.Outages = slices.DeleteFunc(t.Outages, func(other *Outage) bool { return other == o })
		}
	}
	t.absence(r).End = r
	delete(t.absent, r.Node)
	delete(t.fenceBy, r.Node)
	delete(t.poweredOff, r.Node)
}

func (t *tracker) addFenceEvent(r history.Record) {
	if by := t.personFencing(r.Node); by != "" {
		t.fenceBy[r.Node] = by
	}
	isPowerOff := r.What == history.PowerOffOrdered
	hasFailed := r.What == history.FenceFailed
	if isPowerOff {
		t.poweredOff[r.Node] = true
	}
	for _, service := range t.heldBy(r.Node) {
		o := t.interrupted[service]
		if o == nil {
			continue
		}
		o.Loss.PoweredOff = o.Loss.PoweredOff || isPowerOff
		if hasFailed && o.Blocked.ID == 0 {
			o.Blocked = r
		}
	}
	if a := t.absent[r.Node]; a != nil {
		a.Loss.PoweredOff = t.poweredOff[r.Node]
		if hasFailed && a.FailedFence.ID == 0 {
			a.FailedFence = r
		}
	}
}

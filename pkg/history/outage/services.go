package outage

import (
	"cmp"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// interrupt returns the open interruption of a service. If there is none, it begins with this event.
func (t *tracker) interrupt(service core.ServiceName, r history.Record) *Outage {
	o := t.interrupted[service]
	if o == nil {
		o = t.open(Interruption, service, r)
		// A service that fails by itself during the drill of another service has a real outage.
		o.Drill = t.isDrill(service, r.Kind != core.EventFailed)
		t.interrupted[service] = o
	}
	return o
}

// confirm is interrupt for an event about the service itself.
func (t *tracker) confirm(r history.Record) *Outage {
	o := t.interrupt(r.Service, r)
	if stop := t.stopped[r.Service]; stop != nil && isManagerStop(stop.First) {
		o.ManagerStop = stop.First
	}
	end(t.stopped, r)
	o.confirmed = true
	return o
}

// addFault records a sign that the interruption is not going as planned.
func (o *Outage) addFault(r history.Record) {
	if o.firstFault == nil {
		o.firstFault = &r
	}
}

// addInterruption handles an event after which the service does not respond.
func (t *tracker) addInterruption(r history.Record) {
	o := t.confirm(r)
	isFirst := o.First.ID == r.ID
	switch r.Kind {
	case core.EventGrant:
		if by := t.personFencing(t.holders[r.Service]); by != "" {
			o.Loss.OrderedBy = by
		}
		t.holders[r.Service] = r.To
		o.isGranted = true
		if isFirst && r.Cause == core.CauseStart {
			o.Started = true
		}
		if t.manager == core.ManagerPacemaker && o.wasOnlyBlockedBriefly(r) {
			o.firstFault = nil
		}
		if r.Cause == core.CauseFailover {
			o.addFault(r)
		}
	case core.EventFailed, core.EventContained:
		if isFirst && r.What == history.StoppedForShutdown {
			o.order = history.Cause{Kind: history.CauseShutdown, Node: r.Node}
			return
		}
		o.Failure = r
		o.addFault(r)
		if o.isGranted && o.startFault == nil {
			o.startFault = &r
		}
	case core.EventBlocked:
		o.Blocked = r
		o.addFault(r)
	case core.EventRelease:
		t.addRelease(o, r)
	case core.EventRestart:
		if asked, isRequested := t.findRequest(r.Service, core.RequestRestart); isRequested && asked.Request == r.Request {
			o.order = history.Cause{Kind: history.CauseRequest, By: asked.By}
		}
	case core.EventVacated:
		if _, isStopping := t.stoppingBy[r.Service]; isStopping {
			t.stop(r)
		}
	}
}

// addBlackout records a blackout. If a holder had shut down before it, that was not a planned move: the other nodes
// have shut down too, as they do when a UPS runs low.
func (t *tracker) addBlackout(r history.Record) {
	t.addEnded(Blackout, "", r)
	for _, o := range t.interrupted {
		if o.order.Kind == history.CauseShutdown {
			o.addFault(o.First)
		}
	}
}

// briefBlock is how long Pacemaker may need to find a node. In an ordinary move or restart it often tries a node
// that is not ready, and the history shows the service as blocked meanwhile.
const briefBlock = 30 * time.Second

// wasOnlyBlockedBriefly reports whether a short block is the only fault before a grant.
func (o *Outage) wasOnlyBlockedBriefly(grant history.Record) bool {
	if o.firstFault == nil || o.firstFault.Kind != core.EventBlocked {
		return false
	}
	hasOtherFault := o.Failure.ID != 0 || o.Loss.Node != ""
	return !hasOtherFault && grant.At.Sub(o.firstFault.At) < briefBlock
}

// addRelease records why the holder has to release the service. Only a release that begins the interruption is its cause.
func (t *tracker) addRelease(o *Outage, r history.Record) {
	order := t.orderOfRelease(r)
	if order.Kind == history.CauseUnknown {
		o.addFault(r)
	}
	if o.First.ID != r.ID {
		return
	}
	o.order = order
	if order.Kind == history.CauseUnknown {
		o.release = r
	}
}

// orderOfRelease returns who ordered a release. The kind is CauseUnknown if keepone reacted to a problem.
func (t *tracker) orderOfRelease(r history.Record) history.Cause {
	asked, isRequested := t.findRequest(r.Service, core.RequestSwitchover, core.RequestStop, core.RequestRollback)
	switch {
	case r.What == history.ReleasedForFailure || r.What == history.ReleasedForNetwork:
		return history.Cause{}
	case isRequested:
		return history.Cause{Kind: history.CauseRequest, By: asked.By}
	case r.What == history.ReleasedForDrain:
		return history.Cause{Kind: history.CauseDrain, Node: r.Node}
	case r.What == history.ReleasedForManager:
		return history.Cause{Kind: history.CauseManager}
	case r.What == history.ReleasedByOperator: // the request has left the history
		return history.Cause{Kind: history.CauseRequest, By: "an operator"}
	}
	return history.Cause{}
}

// stop ends the outages of a service that an operator has stopped.
func (t *tracker) stop(r history.Record) {
	o := t.confirm(r)
	o.StoppedBy = cmp.Or(t.stoppingBy[r.Service], "an operator")
	end(t.interrupted, r)
	end(t.noNetwork, r)
	t.holders[r.Service] = ""
	t.stopped[r.Service] = t.open(Stopped, r.Service, r)
}

// addPromotion handles a volume that is mapped without its container. If that was ordered, Pacemaker does not want
// the container to run yet.
func (t *tracker) addPromotion(r history.Record) {
	t.holders[r.Service] = r.Node
	o := t.interrupted[r.Service]
	wasRunning := o == nil && t.stopped[r.Service] == nil
	isOrdered := o != nil && o.GoesAsOrdered()
	if (wasRunning && isManagerStop(r)) || isOrdered {
		end(t.interrupted, r)
		t.stopped[r.Service] = t.open(Stopped, r.Service, r)
	}
}

// addAnswer handles an event after which the service responds.
func (t *tracker) addAnswer(r history.Record) {
	holder := cmp.Or(r.To, r.Node)
	o := t.confirm(r)
	if r.Kind == core.EventFailover {
		t.addFailover(o, r)
	}
	o.Loss.Proof = cmp.Or(r.Proof, o.Loss.Proof)
	if t.manager == core.ManagerPacemaker && !o.isOrdered() && o.firstFault == nil {
		o.order = history.Cause{Kind: history.CauseManager}
	}
	if lost := t.noNetwork[r.Service]; lost != nil && lost.First.Node != holder {
		o.NetworkLost = lost.First
		end(t.noNetwork, r)
	}
	end(t.interrupted, r)
	t.holders[r.Service] = holder
	t.lastAnswer[r.Service] = r
}

func (t *tracker) addFailover(o *Outage, r history.Record) {
	o.addFault(o.First)
	if r.From == "" {
		return
	}
	o.Loss.Node = r.From
	if a := t.absent[r.From]; a != nil {
		a.CausedFailover = true
	}
}

func (t *tracker) addNetworkEvent(r history.Record) {
	lost := t.noNetwork[r.Service]
	switch {
	case r.What == history.NetworkLost && lost == nil:
		t.noNetwork[r.Service] = t.open(NoNetwork, r.Service, r)
	case r.What == history.NetworkRestored && lost != nil && lost.First.Node == r.Node:
		end(t.noNetwork, r)
	}
}

package core

import (
	"errors"
	"fmt"
	"slices"
)

// answerHostFence returns the state of a front-end's request to fence a node or host. OpenNebula sends the request
// as soon as its monitoring fails, so a node whose heartbeats arrive is not fenced: its VMs are running.
// hostFenceCancelReason closes the fence of a refused request.
func (d *decider) answerHostFence(r Request) (RequestState, string) {
	if r.BootID.isStandaloneHost() {
		return d.answerStandaloneHost(r)
	}
	f, ordered := d.fenceFor(r)
	off := d.s.provenOff(r.BootID) && !d.awaitsBoot(r.Node, r.BootID)
	sign := d.s.evidenceOfRunning(d.v, r.Node)
	// Heartbeats may still arrive for a moment after the power-off was ordered.
	goingDown := ordered && d.s.isGoingDown(f, d.now)
	switch {
	case sign != "" && !goingDown:
		return refuseHostFence(r, sign+", so the node runs. Only OpenNebula's monitoring of it has failed: `onehost show` shows the error")
	case ordered && !off && d.isWithheldForWorkingVMs(f):
		return refuseHostFence(r, d.verdict(d.powerOffFor(f)).Reason)
	case ordered && d.s.powerOffStarted(f): // too late to stop it
	case d.s.Maintenance.On:
		return refuseHostFence(r, "maintenance mode has begun")
	case !d.v.Settled:
		return RequestOpen, "waits: the leader is new and has not received heartbeats from every node yet"
	case d.v.Nodes[r.Node].Live != LiveDown:
		return RequestOpen, fmt.Sprintf("waits until %s is down or sends heartbeats again", r.Node)
	case !off && d.requestThrottled(r) != "":
		// I10: the request must not stay open, because the front-end's checks would be outdated when the wait expires. The
		// leader reads the BMC of a silent node anyway.
		return refuseHostFence(r, d.requestThrottled(r))
	}
	return d.answerFence(r)
}

// isWithheldForWorkingVMs reports whether the current attempt of a fence only reads the BMC, and the machine's VMs work again.
func (d *decider) isWithheldForWorkingVMs(f Fence) bool {
	onlyReads := f.Open() && !f.MayPowerOff && !d.s.isGoingDown(f, d.now)
	return onlyReads && d.verdict(d.powerOffFor(f)).Rule == RuleVMsWork
}

func refuseHostFence(r Request, why string) (RequestState, string) {
	return RequestRefused, fmt.Sprintf("%s is not fenced: %s", r.Node, why)
}

// hostFenceCancelReason returns why a fence that only a front-end requested should be cancelled, or "". If a service
// still needs the node fenced, it gets a fence of its own afterwards.
func (d *decider) hostFenceCancelReason(f Fence) string {
	if !d.s.isOnlyForFrontEnd(f) {
		return ""
	}
	if _, open := d.s.OpenHostFence(f.Node); !open {
		return "the front-end's request is no longer open"
	}
	if d.s.evidenceOfRunning(d.v, f.Node) != "" && !d.s.isGoingDown(f, d.now) {
		return "the node is running"
	}
	return ""
}

// hostIsHeard is why a host whose guard sends heartbeats is not fenced for a front-end.
const hostIsHeard = "keepone receives its heartbeats, so the host runs"

// answerStandaloneHost returns the state of a request to fence a standalone host. Only its BMC can prove
// that such a host is off.
func (d *decider) answerStandaloneHost(r Request) (RequestState, string) {
	at := slices.IndexFunc(d.s.Fences, func(f Fence) bool { return f.BootID == r.BootID })
	if at < 0 {
		return d.orderStandaloneFence(r)
	}
	switch f := d.s.Fences[at]; {
	case f.Open() && d.cancelledByMaintenance(f):
		return d.cancelStandaloneFence(r, f, "maintenance mode has begun")
	case f.Open() && d.cancelledByHeartbeat(f, r.Node):
		return d.cancelStandaloneFence(r, f, hostIsHeard)
	case f.State == FenceConfirmed:
		return RequestDone, fmt.Sprintf("%s is fenced: %s", r.Node, f.Proofs[len(f.Proofs)-1].Reading)
	case f.State == FenceObsolete:
		return RequestFailed, f.Note
	case f.State == FenceFailed && !f.MayPowerOff && d.hostThrottled(f) != "":
		return d.cancelStandaloneFence(r, f, d.hostThrottled(f))
	case f.attemptsExhausted():
		d.propose(CloseFence{Fence: f.ID, Reason: fmt.Sprintf("given up after %d attempts: %s", f.Attempt, f.Note)})
		return RequestFailed, f.Note
	case d.hasReadInVain(f):
		d.propose(CloseFence{Fence: f.ID, Reason: f.Note})
		return RequestFailed, f.Note
	default:
		return RequestOpen, f.Note
	}
}

// hasReadInVain reports whether the fence of a standalone host has failed that may only read its BMC, and the gate's wait is over.
// Another attempt would delay the front-end's next request, which may power the host off.
func (d *decider) hasReadInVain(f Fence) bool {
	onlyReads := !f.MayPowerOff && !d.s.wantedByOperator(f)
	return f.State == FenceFailed && onlyReads && d.hostThrottled(f) == ""
}

// cancelledByMaintenance reports whether maintenance mode cancels the fence of a standalone host. It does unless the
// power-off has started, or an operator requested the fence.
func (d *decider) cancelledByMaintenance(f Fence) bool {
	return d.s.Maintenance.On && !d.s.powerOffStarted(f) && !d.s.wantedByOperator(f)
}

// cancelledByHeartbeat reports whether a host that only a front-end wants fenced turns out to be running. A power-off
// would stop its VMs. Heartbeats just after a power-off was ordered do not count.
func (d *decider) cancelledByHeartbeat(f Fence, host NodeName) bool {
	return d.s.isOnlyForFrontEnd(f) && d.s.IsHeard(d.v, host) && !d.s.isGoingDown(f, d.now)
}

// cancelStandaloneFence refuses a request, and closes its fence.
func (d *decider) cancelStandaloneFence(r Request, f Fence, why string) (RequestState, string) {
	d.propose(CloseFence{Fence: f.ID, Reason: why})
	return refuseHostFence(r, why)
}

// orderStandaloneFence orders the fence of a standalone host, and returns the state of the request. If the host must not
// be powered off now, the fence only reads its BMC, because the host may be off already.
func (d *decider) orderStandaloneFence(r Request) (RequestState, string) {
	f := Fence{Node: r.Node, BootID: r.BootID, WholeNode: true, Request: r.ID}
	switch err := d.s.MayPowerOff(f, d.now); {
	case d.s.Spec.Host(r.Node) == nil:
		return RequestFailed, fmt.Sprintf("%s was removed from the cluster document", r.Node)
	case d.s.Maintenance.On && r.Kind == RequestHostFence:
		return refuseHostFence(r, "maintenance mode has begun")
	case d.s.IsHeard(d.v, r.Node) && r.Kind == RequestHostFence:
		return refuseHostFence(r, hostIsHeard)
	case d.now.Sub(r.At) > fenceOrderTimeout:
		return RequestFailed, fmt.Sprintf("other machines were being powered off for %s", fenceOrderTimeout)
	case errors.Is(err, ErrOtherPowerOff):
		return RequestOpen, "waits: " + err.Error()
	}
	verdict := d.verdict(d.powerOffFor(f))
	d.propose(OrderFence{
		Node: r.Node, BootID: r.BootID, Executor: d.executors(f)[0], MayPowerOff: verdict.Allows(), WholeNode: true,
		Reason: r.fenceReason(verdict), Request: r.ID, RecordsPowerOff: true,
	})
	return RequestOpen, ""
}

// hostThrottled returns why the gate withholds the power-off for the fence of a standalone host, or "".
func (d *decider) hostThrottled(f Fence) string {
	return d.verdict(d.powerOffFor(f)).refusal()
}

// updateHostFence starts the next attempt to fence a standalone host when it is due. answerStandaloneHost closes
// the fence.
func (d *decider) updateHostFence(f Fence) {
	if d.s.Spec.Host(f.Node) == nil {
		d.propose(CloseFence{Fence: f.ID, Reason: "the host was removed from the cluster document"})
		return
	}
	if !d.attemptIsDue(f) || f.attemptsExhausted() || d.hasReadInVain(f) {
		return
	}
	executors := d.executors(f)
	// I10: a front-end that has only wanted a reading has not checked the host's VMs.
	isWanted := f.MayPowerOff || d.s.wantedByOperator(f)
	d.propose(AssignFence{
		Fence:           f.ID,
		Attempt:         f.Attempt,
		Executor:        executors[f.Attempt%len(executors)],
		MayPowerOff:     isWanted && d.hostThrottled(f) == "",
		WholeNode:       true,
		Request:         f.Request,
		RecordsPowerOff: true,
	})
}

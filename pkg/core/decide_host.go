package core

import (
	"errors"
	"fmt"
	"slices"
)

// answerHostFence returns the state of a front-end's request to fence a node or host. OpenNebula asks
// as soon as its monitoring fails. So a node that keepone hears is not fenced: its virtual machines
// run. See hostFenceEnd for the fence of a refused request.
func (d *decider) answerHostFence(r Request) (RequestState, string) {
	if r.BootID.ofHost() {
		return d.answerOutsideHost(r)
	}
	f, ordered := d.fenceFor(r)
	proof, off := d.s.lastNodeProof(r.BootID)
	switch sign := d.s.signOfRunning(d.v, r.Node); {
	case sign != "" && !(ordered && d.s.isGoingDown(f, d.now)):
		return refuseHostFence(r, sign+", so the node runs. Only OpenNebula's monitoring of it has failed: `onehost show` has the error")
	case ordered && d.s.powerOffStarted(f): // too late to stop it
	case d.s.Maintenance.On:
		return refuseHostFence(r, "maintenance mode has begun")
	case !d.v.Settled:
		return RequestOpen, "waits: the leader is new and has not heard from every node yet"
	case d.v.Nodes[r.Node].Live != LiveDown:
		return RequestOpen, fmt.Sprintf("waits until %s is down or is heard again", r.Node)
	case off && proof.At <= r.At && d.s.refutationOf(d.v, r.Node, proof, d.now) == RefutedByPower:
		// I3: it may run virtual machines again, and its boot is not known
		return refuseHostFence(r, fmt.Sprintf("it was fenced before, and its BMC has reported on since. It may be booting. If it stays silent, start keepone-guard there. "+
			"If it is off: `keepone fence confirm %s`", r.Node))
	}
	return d.answerFence(r)
}

func refuseHostFence(r Request, why string) (RequestState, string) {
	return RequestRefused, fmt.Sprintf("%s is not fenced: %s", r.Node, why)
}

// hostFenceEnd returns why a fence ends that is for the whole node only because a front-end requested
// it, or "". A service that needs the node fenced gets a fence of its own after that.
func (d *decider) hostFenceEnd(f Fence) string {
	if !d.s.isOnlyForFrontEnd(f) {
		return ""
	}
	if _, open := d.s.OpenHostFence(f.Node); !open {
		return "the front-end's request has ended"
	}
	if d.s.signOfRunning(d.v, f.Node) != "" && !d.s.isGoingDown(f, d.now) {
		return "the node is heard"
	}
	return ""
}

// hostIsHeard is why a host whose guard sends heartbeats is not fenced for a front-end.
const hostIsHeard = "keepone receives its heartbeats, so the host runs"

// answerOutsideHost answers a request for a host that does not run keeponed. Only its BMC can tell
// that it is off.
func (d *decider) answerOutsideHost(r Request) (RequestState, string) {
	at := slices.IndexFunc(d.s.Fences, func(f Fence) bool { return f.BootID == r.BootID })
	if at < 0 {
		return d.orderOutsideHost(r)
	}
	switch f := d.s.Fences[at]; {
	case f.Open() && d.s.Maintenance.On && !d.s.powerOffStarted(f) && !d.s.wantedByOperator(f):
		return d.withdrawOutsideHost(r, f, "maintenance mode has begun")
	case f.Open() && d.s.isOnlyForFrontEnd(f) && d.s.IsHeard(d.v, r.Node) && !d.s.isGoingDown(f, d.now):
		return d.withdrawOutsideHost(r, f, hostIsHeard)
	case f.State == FenceConfirmed:
		return RequestDone, fmt.Sprintf("%s is fenced: %s", r.Node, f.Proofs[len(f.Proofs)-1].Reading)
	case f.State == FenceObsolete:
		return RequestFailed, f.Note
	case f.State == FenceFailed && !f.MayPowerOff && d.hostThrottled(f) != "":
		return d.withdrawOutsideHost(r, f, d.hostThrottled(f))
	case f.State == FenceFailed && f.Attempt >= maxNodeFenceAttempts:
		d.propose(CloseFence{Fence: f.ID, Reason: fmt.Sprintf("given up after %d attempts: %s", f.Attempt, f.Note)})
		return RequestFailed, f.Note
	default:
		return RequestOpen, f.Note
	}
}

// withdrawOutsideHost refuses a request, and closes its fence.
func (d *decider) withdrawOutsideHost(r Request, f Fence, why string) (RequestState, string) {
	d.propose(CloseFence{Fence: f.ID, Reason: why})
	return refuseHostFence(r, why)
}

// orderOutsideHost orders the fence. If the host must not be powered off now, its BMC is only read: it may
// be off already.
func (d *decider) orderOutsideHost(r Request) (RequestState, string) {
	f := Fence{Node: r.Node, BootID: r.BootID, WholeNode: true}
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
	d.propose(OrderFence{
		Node: r.Node, BootID: r.BootID, Executor: d.executors(f)[0], MayPowerOff: d.hostThrottled(f) == "", WholeNode: true,
		Reason: "request of " + r.By, Request: r.ID, RecordsPowerOff: true,
	})
	return RequestOpen, ""
}

// hostThrottled returns why a host that does not run keepone must not be powered off now for a front-end,
// or "".
func (d *decider) hostThrottled(f Fence) string {
	if d.s.wantedByOperator(f) {
		return ""
	}
	if d.mayBootSlowly(f.Node) {
		return "the nodes have just booted, and this host may be slower"
	}
	if err := d.s.MayPowerOff(f, d.now); errors.Is(err, ErrPowerOffLimit) {
		return err.Error()
	}
	return ""
}

// updateHostFence starts the next attempt to fence a host that does not run keepone. The answer to
// its request ends the fence.
func (d *decider) updateHostFence(f Fence) {
	if d.s.Spec.Host(f.Node) == nil {
		d.propose(CloseFence{Fence: f.ID, Reason: "the host was removed from the cluster document"})
		return
	}
	if !d.attemptIsDue(f) || f.State == FenceFailed && f.Attempt >= maxNodeFenceAttempts {
		return
	}
	executors := d.executors(f)
	d.propose(AssignFence{
		Fence: f.ID, Attempt: f.Attempt, Executor: executors[f.Attempt%len(executors)], MayPowerOff: d.hostThrottled(f) == "", WholeNode: true, Request: f.Request, RecordsPowerOff: true,
	})
}

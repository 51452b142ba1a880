package core

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// moveMargin is added to the stop and start timeouts before a move is reported as failed.
const moveMargin = 30 * time.Second

// fenceOrderTimeout is how long a requested fence may wait until it is ordered. It may have to wait
// until leadership has left the node, or until an open fence has ended.
const fenceOrderTimeout = time.Minute

// reportLag is more than the age of a report that the leader uses, including its time on the network.
const reportLag = 6 * time.Second

// requests updates the answers to open requests.
func (d *decider) requests() {
	for _, r := range d.s.Requests {
		if r.State != RequestOpen {
			continue
		}
		state, answer := d.answer(r)
		answer = Truncate(answer, MaxText) // compare the text as it is stored
		if state != RequestOpen || (answer != "" && answer != r.Answer) {
			d.propose(AnswerRequest{Request: r.ID, State: state, Answer: answer})
		}
	}
}

// answer returns the state of a request and its answer.
func (d *decider) answer(r Request) (RequestState, string) {
	switch r.Kind {
	case RequestSwitchover, RequestFailover:
		return d.answerMove(r)
	case RequestStart, RequestRestart:
		return d.answerStart(r)
	case RequestRollback:
		return d.answerRollback(r)
	case RequestStop:
		if d.s.Services[r.Service].Grant == nil {
			return RequestDone, string(r.Service) + " is stopped and released"
		}
		return d.answerStop(r)
	case RequestDrain:
		return d.answerDrain(r)
	case RequestFence:
		if r.BootID.isStandaloneHost() {
			return d.answerStandaloneHost(r)
		}
		return d.answerFence(r)
	case RequestHostFence:
		return d.answerHostFence(r)
	case RequestMaintenance:
		return d.answerMaintenance()
	case RequestUndrain, RequestMaintenanceOff, RequestFenceConfirm:
	}
	return RequestOpen, ""
}

// answerStop returns the state of a stop request while the service has a grant. The request times out if the holder
// is lost, but the release or fence continues.
func (d *decider) answerStop(r Request) (RequestState, string) {
	svc, spec := d.s.Services[r.Service], d.s.Spec.Service(r.Service)
	switch {
	case !svc.Stopped:
		return RequestFailed, "started meanwhile"
	case spec == nil || d.now.Sub(r.At) > spec.StopLimit+releaseMargin+moveMargin:
		return RequestFailed, fmt.Sprintf("%s has neither released it nor been fenced in time; keepone keeps trying", svc.Grant.Node)
	case svc.Blocked != "":
		return RequestOpen, "waits: " + svc.Blocked
	}
	return RequestOpen, ""
}

// answerMove returns the state of a switchover or failover request.
func (d *decider) answerMove(r Request) (RequestState, string) {
	svc := d.s.Services[r.Service]
	spec := d.s.Spec.Service(r.Service)
	if d.s.RollsBack(r.Service) {
		return RequestFailed, "superseded by a rollback, which starts the service"
	}
	if svc.Move == nil || svc.Move.Request != r.ID || spec == nil {
		return RequestFailed, "superseded"
	}
	g := svc.Grant
	if d.isServing(g) && g.Since > r.At {
		on := fmt.Sprintf("%s responds on %s", r.Service, g.Node)
		if g.Node == svc.Move.From || (svc.Move.To != "" && g.Node != svc.Move.To) {
			return RequestFailed, on + ", not on the requested node" + d.lastFailure(svc)
		}
		return RequestDone, on
	}
	if d.waitTime(r) > spec.StopLimit+releaseMargin+spec.StartLimit+moveMargin {
		return RequestFailed, "not finished in time; see `keepone status`" + d.lastFailure(svc)
	}
	return RequestOpen, ""
}

// isServing reports whether the service has passed its probes and its holder is online.
func (d *decider) isServing(g *Grant) bool {
	return g != nil && g.Phase == PhaseRunning && d.v.Nodes[g.Node].isOnlineWith(g.BootID)
}

// lastFailure returns the service's newest failure as a suffix for a message, or "".
func (d *decider) lastFailure(svc Service) string {
	if len(svc.Failures) == 0 {
		return ""
	}
	last := svc.Failures[len(svc.Failures)-1]
	return fmt.Sprintf(" (%s: %s)", last.Node, last.Reason)
}

// answerStart returns the state of a start or restart request.
func (d *decider) answerStart(r Request) (RequestState, string) {
	svc := d.s.Services[r.Service]
	g := svc.Grant
	switch {
	case svc.Stopped:
		return RequestFailed, "stopped meanwhile"
	case d.s.managed():
		return RequestDone, fmt.Sprintf("the cluster manager may start %s again", r.Service)
	case d.isServing(g) && (g.Since > r.At || r.Kind == RequestStart):
		return RequestDone, fmt.Sprintf("%s responds on %s", r.Service, g.Node)
	case g == nil && svc.Blocked != "":
		return RequestOpen, "waits: " + svc.Blocked
	}
	if spec := d.s.Spec.Service(r.Service); spec == nil || d.waitTime(r) > spec.StopLimit+spec.StartLimit+moveMargin {
		return RequestFailed, "did not respond in time; keepone keeps trying" + d.lastFailure(svc)
	}
	return RequestOpen, ""
}

// answerDrain returns the state of a drain request, and the services that it waits for.
func (d *decider) answerDrain(r Request) (RequestState, string) {
	var left []string
	for _, name := range d.s.ServiceNames() {
		svc := d.s.Services[name]
		if svc.Grant == nil || svc.Grant.Node != r.Node {
			continue
		}
		text := string(name)
		if found, why := d.candidates(svc, r.Node); len(found) == 0 {
			text += ", which no other node can take over: " + why
		} else if d.s.managed() {
			text += ", which the cluster manager has to move"
		}
		left = append(left, text)
	}
	switch {
	case !d.s.Nodes[r.Node].Standby:
		return RequestFailed, "undrained meanwhile"
	case len(left) == 0:
		return RequestDone, fmt.Sprintf("%s runs no service, and is on standby", r.Node)
	}
	if d.s.Maintenance.On {
		return RequestOpen, "waits until maintenance mode is off; then for " + strings.Join(left, "; ")
	}
	return RequestOpen, "waits for " + strings.Join(left, "; ")
}

// answerFence returns the state of a request to fence a node. Only a proof of node scope completes
// it. The proof must be about the boot that the node had at the time of the request.
func (d *decider) answerFence(r Request) (RequestState, string) {
	d.proveRebooted(r.Node, r.BootID)
	if state, answer := d.answerFromProofs(r); state != RequestOpen {
		return state, answer
	}
	f, ordered := d.fenceFor(r)
	failed := ordered && f.State == FenceFailed
	// An attempt from before the request does not answer it, because the cause of the failure may be gone.
	triedSinceRequest := ordered && f.AttemptStarted >= r.At
	switch {
	case ordered && f.State == FenceObsolete:
		return RequestFailed, f.Note
	case triedSinceRequest && f.attemptsExhausted():
		return RequestFailed, f.Note
	case triedSinceRequest && failed && d.requestThrottled(r) != "":
		// Pacemaker and OpenNebula have their own timeouts
		return RequestFailed, fmt.Sprintf("%s is not powered off: %s; %s", r.Node, d.requestThrottled(r), f.Note)
	case !triedSinceRequest && d.now.Sub(r.At) > fenceOrderTimeout:
		return RequestFailed, fmt.Sprintf("not started within %s: %s is the leader, and no other voter can lead",
			fenceOrderTimeout, d.v.Self)
	case !triedSinceRequest && failed:
		d.startAttempt(f) // a new request skips the retry delay
	case !ordered && d.s.Nodes[r.Node].BootID == r.BootID:
		// never fences a later boot than the requested one
		d.orderNodeFence(r)
	}
	return RequestOpen, f.Note
}

// answerFromProofs returns the state of a fence request as far as the proofs about the boot decide it.
func (d *decider) answerFromProofs(r Request) (RequestState, string) {
	node, v := d.s.Nodes[r.Node], d.v.Nodes[r.Node]
	p, off := d.s.lastNodeProof(r.BootID)
	provenSinceRequest := off && p.At > r.At
	switch {
	case provenSinceRequest && d.heardAfterProof(r.Node, r.BootID):
		return RequestFailed, fmt.Sprintf("%s is not fenced: it sent heartbeats after it was proven off. Check its BMC", r.Node)
	case provenSinceRequest && p.Kind == ProofRebooted && r.byManager():
		return d.answerManagerAfterReboot(r, p)
	case provenSinceRequest:
		return RequestDone, fmt.Sprintf("%s is fenced: %s", r.Node, p.Reading)
	case d.heardAfterProof(r.Node, r.BootID):
		// I3: otherwise Pacemaker would start elsewhere what still runs there
		return RequestOpen, ""
	case d.awaitsBoot(r.Node, r.BootID):
		return RequestOpen, "" // it needs a new proof
	case (off || node.State == NodeFenced) && v.isOnlineWithAnother(r.BootID):
		// I3: the proof is older than the request, and the node has booted again since.
		return RequestFailed, fmt.Sprintf("%s has just rebooted: request it again", r.Node)
	case off && !r.byManager() && d.s.refutationOf(d.v, r.Node, p, d.now) == RefutedByPower:
		// I3: it may run virtual machines again, and its boot is not known. For Pacemaker the daemon reads the BMC again.
		return RequestRefused, fmt.Sprintf("%s is not fenced: it was fenced before, and its BMC has reported on since. It may be booting. "+
			"If it stays silent, start keepone-guard there, or power it off at its BMC. If it is off: `keepone fence confirm %[1]s`", r.Node)
	case off || (node.State == NodeFenced && node.BootID == r.BootID):
		return RequestDone, fmt.Sprintf("%s was fenced already: %s", r.Node, node.Reason)
	case node.BootID != r.BootID && !d.awaitsFirstReport(r.Node):
		return RequestFailed, fmt.Sprintf("%s has rebooted", r.Node)
	}
	return RequestOpen, ""
}

// answerManagerAfterReboot returns the state of Pacemaker's request if the node is back with another boot. The request names
// the last boot that keepone knew, but the node may have rebooted long before, while keepone could not reach it. Pacemaker
// may then mean the present boot, and may have started resources there.
func (d *decider) answerManagerAfterReboot(r Request, p Proof) (RequestState, string) {
	v := d.v.Nodes[r.Node]
	switch {
	case d.awaitsFirstReport(r.Node):
		return RequestOpen, ""
	case !v.hasReportOfBoot():
		return RequestFailed, fmt.Sprintf("%s has rebooted, but its keeponed has not reported whether Pacemaker runs there: request it again", r.Node)
	case v.Report.ManagerUptime > 0 && v.Report.ManagerUptime+reportLag > d.now.Sub(r.At): // I3
		return RequestFailed, fmt.Sprintf("%s has rebooted, but Pacemaker may have run there again before the request: request it again", r.Node)
	}
	return RequestDone, fmt.Sprintf("%s is fenced: %s", r.Node, p.Reading)
}

// fenceFor returns the fence of the whole node that answers the request: one that is open, or that
// ended after the request. A second request uses the fence of the first, so that the node is not
// powered off twice.
func (d *decider) fenceFor(r Request) (Fence, bool) {
	for _, f := range slices.Backward(d.s.Fences) {
		if !f.WholeNode || f.BootID != r.BootID {
			continue
		}
		if f.Request == r.ID || f.Open() || f.Closed > r.At {
			return f, true
		}
	}
	return Fence{}, false
}

// answerMaintenance returns RequestDone once every holder that is not down has accepted maintenance mode.
func (d *decider) answerMaintenance() (RequestState, string) {
	if !d.s.Maintenance.On {
		return RequestFailed, "turned off meanwhile"
	}
	var waits []string
	done := "maintenance mode is on: every holder has accepted it"
	for _, name := range d.s.ServiceNames() {
		g := d.s.Services[name].Grant
		if g == nil {
			continue
		}
		v := d.v.Nodes[g.Node]
		if v.Live == LiveDown {
			done = "maintenance mode is on: every holder that is online has accepted it"
			continue
		}
		if !v.Maintenance || !v.isOnlineWith(g.BootID) {
			waits = append(waits, string(g.Node))
		}
	}
	if len(waits) == 0 {
		return RequestDone, done
	}
	return RequestOpen, "waits for " + strings.Join(waits, ", ") + " to accept it"
}

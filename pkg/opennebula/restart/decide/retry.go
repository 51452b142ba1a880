package decide

import (
	"cmp"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ssh"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file decides about a VM whose start has failed on a host that is up. The VM gets one more attempt there, and then
// moves to a host on which it has not failed. Without such a host, the attempts continue where it is, with growing pauses.

const (
	// The pause between two attempts on one host is the time since the first attempt, divided by retryDivisor. So a VM starts
	// soon after a cause that ends soon, such as the locks of a dead NFS client after 90 s.
	minRetryPause = 10 * time.Second
	maxRetryPause = 10 * time.Minute
	retryDivisor  = 4
	// quietTries is how many attempts on one host are made before the status names the VM.
	quietTries = 2
	// failureValid is how long a host on which a VM has failed does not get it again, unless that host reboots.
	failureValid = time.Hour
	// lateStart races a command that is still on its way to the host when the driver loses its connection.
	lateStart = 10 * time.Second
	// stayAfterOutage is how long a VM that keepone has shut down is tried only on its own host, because storage and networks
	// may still be starting on all of them.
	stayAfterOutage = 5 * time.Minute
)

// attempts records the starts of a VM on hosts that are up.
type attempts struct {
	count       int       // on its present host
	first, last time.Time // first is kept when the VM moves
	// mayHaveDriver means that keepone has given up on a driver on the present host, which may still start the VM there.
	mayHaveDriver bool
	// IdleSince is the first pass after which the VM has had no driver, and no command but reports. It may be zero.
	IdleSince time.Time
}

// hostFailure is a host on which a VM did not start.
type hostFailure struct {
	at   time.Time
	down core.Time // the newest proof or boot of the host at that time
}

// noteState updates idleSince.
func (a *attempts) noteState(state vmstate.State, now time.Time) {
	if state.HasDriver() {
		a.IdleSince = time.Time{}
	} else if a.IdleSince.IsZero() {
		a.IdleSince = now
	}
}

// NoteCommand records a command that is being sent for the VM, in a state on a host.
func (a *attempts) NoteCommand(command vmstate.Command, state vmstate.State, own *Host, now time.Time) {
	if isRetry(command) {
		a.count++
		a.last = now
		a.first = cmp.Or(a.first, now)
	}
	if state.HasDriver() && own.IsUp() {
		a.mayHaveDriver = true
	}
	if command != vmstate.ReportRunning { // any other command may hide a start that a user has just requested
		a.IdleSince = time.Time{}
	}
}

// isDue reports whether the pause after the last attempt is over.
func (a attempts) isDue(now time.Time) bool {
	pause := min(max(a.last.Sub(a.first)/retryDivisor, minRetryPause), maxRetryPause)
	return a.count == 0 || now.Sub(a.last) >= pause
}

// hasFailedOn reports whether the VM has recently failed to start on the present boot of a host.
func (v Record) hasFailedOn(h *Host, now time.Time) bool {
	failure, failed := v.failedHosts[h.ID]
	return failed && failure.down == h.Machine.Down && now.Sub(failure.at) < failureValid
}

// startHere returns the decision to send a command that starts the VM on its host, or to wait for the next attempt.
func (c vmCase) startHere(command vmstate.Command) Decision {
	var d Decision
	if c.record.Attempts.count >= quietTries {
		cause := cmp.Or(c.details.Error, c.details.Message, "OpenNebula gives no reason")
		if refusal := ssh.RefusalIn(ssh.Explain(cause)); refusal != nil { // ssh begins that message with a row of signs
			cause = "the login there fails, because " + refusal.Error()
		}
		d = WaitFor(opennebula.ForOperator, "it does not start on %s: %s. keepone keeps trying", c.own.Name, core.Truncate(cause, MaxReason))
		d.NeedsRequest = isRetry(command)
		if stays := c.whyItStays(); stays != "" {
			d.Reason += ". " + stays
		}
		d.KeepsFailing = true
	}
	if !isRetry(command) || c.record.Attempts.isDue(c.Now) || c.isRequestedAgain() {
		d.Command = command
	}
	return d
}

// keepStartFailures gives a VM that is being tried again the reason of its last failure. Otherwise the status would alternate
// between asking for an operator and telling them to wait.
func keepStartFailures(p Plan, known Records) {
	for vm, d := range p {
		record := known[vm]
		hasFailed := record != nil && record.startFailure != ""
		if !hasFailed || d.KeepsFailing || d.Outcome != InProgress {
			continue
		}
		d.KeepsFailing = true
		d.WaitsFor = opennebula.ForOperator
		d.Reason = record.startFailure
		p[vm] = d
	}
}

// startHereOrElsewhere returns the decision for a VM that its host does not run. If place finds no other host, it uses
// the decision in otherwise.
func (c vmCase) startHereOrElsewhere() Decision {
	here, mustLeave := c.refuseOwnHost()
	if !mustLeave {
		here = c.startHere(c.state.HostUp)
	}
	hasFailedHere := c.record.Attempts.count > 0 && !c.details.Needs.NoRestart
	shouldLeave := mustLeave || hasFailedHere || c.diedBesideSuspect()
	if !shouldLeave || !c.mayLeaveLiveHost() {
		return here
	}
	// The commands for a host that is off lead to UNKNOWN, and from there to another host.
	d := Decision{Moves: true, Command: c.state.HostOff, otherwise: &here}
	idleSince := c.record.Attempts.IdleSince
	isCertainlyAbsent := !idleSince.IsZero() && c.own.AskedAt.Sub(idleSince) >= lateStart
	if d.Command == vmstate.Migrate && !isCertainlyAbsent { // I3
		d.Command = vmstate.None
	}
	return d
}

// refuseOwnHost returns the decision for a VM that must not start on its host, unless it gets another one.
func (c vmCase) refuseOwnHost() (d Decision, refuses bool) {
	switch {
	case c.chosenHost() != "" && c.chosenHost() != c.own.Name:
		d = WaitFor(opennebula.ForOperator, "it can't leave %s", c.own.Name)
	case c.Request == nil && c.wouldExhaustHostAgain():
		d = WaitFor(opennebula.ForCapacity, "the kernel of %s has killed it for lack of memory, and could kill another VM if it started there again", c.own.Name)
		d.NeedsRequest = true
	default:
		return Decision{}, false
	}
	if obstacle, isTied := c.waitForObstacle(); isTied {
		d.Reason += ". No other host can run it, because " + obstacle.Reason
	} else if stays := c.whyItStays(); stays != "" {
		d.Reason += ". " + stays
	}
	return d, true
}

// mayLeaveLiveHost reports whether the VM could run on another host, although its own one is up.
func (c vmCase) mayLeaveLiveHost() bool {
	tried := c.record.Attempts
	switch {
	case c.state.HasDriver(), tried.mayHaveDriver, c.record.Unanswered: // I3: only its own hypervisor refuses a second copy
		return false
	case c.whyItStays() != "": // I3
		return false
	case c.Stopped.Has(c.VM) && (!c.Stopped.MayMove || c.Now.Sub(tried.first) < stayAfterOutage):
		return false
	}
	switch c.state.Phase {
	case vmstate.Booting, vmstate.Running, vmstate.Unknown, vmstate.PoweredOff:
		return !c.isTiedToHost()
	}
	return false
}

// whyItStays returns a sentence if the VM's earlier process on its host keeps it there, and otherwise "".
func (c vmCase) whyItStays() string {
	uncut := c.UncutWrites(c.VM, c.own)
	if uncut == "" || c.isTiedToHost() || !c.MayHaveLeftWrites(c.VM, c.own) {
		return ""
	}
	return fmt.Sprintf("It can move only after a reboot or a fence of %s, where its last writes may still be queued, because %s", c.own.Name, uncut)
}

// isRetry reports whether the command starts a VM on the host on which OpenNebula lists it.
func isRetry(command vmstate.Command) bool {
	return command == vmstate.Resume || command == vmstate.Retry
}

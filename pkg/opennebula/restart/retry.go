package restart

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
	// idleSince is the first pass after which the VM has had no driver, and no command but reports. It may be zero.
	idleSince time.Time
}

// hostFailure is a host on which a VM did not start.
type hostFailure struct {
	at   time.Time
	down core.Time // the newest proof or boot of the host at that time
}

// noteState updates idleSince.
func (a *attempts) noteState(state vmstate.State, now time.Time) {
	if state.HasDriver() {
		a.idleSince = time.Time{}
	} else if a.idleSince.IsZero() {
		a.idleSince = now
	}
}

// noteCommand records a command that is being sent for the VM, in a state on a host.
func (a *attempts) noteCommand(command vmstate.Command, state vmstate.State, own *host, now time.Time) {
	if isRetry(command) {
		a.count++
		a.last = now
		a.first = cmp.Or(a.first, now)
	}
	if state.HasDriver() && own.isUp() {
		a.mayHaveDriver = true
	}
	if command != vmstate.ReportRunning { // any other command may hide a start that a user has just requested
		a.idleSince = time.Time{}
	}
}

// isDue reports whether the pause after the last attempt is over.
func (a attempts) isDue(now time.Time) bool {
	pause := min(max(a.last.Sub(a.first)/retryDivisor, minRetryPause), maxRetryPause)
	return a.count == 0 || now.Sub(a.last) >= pause
}

// hasFailedOn reports whether the VM has recently failed to start on the present boot of a host.
func (v *vmRecord) hasFailedOn(h *host, now time.Time) bool {
	failure, failed := v.failedHosts[h.ID]
	return failed && failure.down == h.machine.Down && now.Sub(failure.at) < failureValid
}

// startHere returns the decision to send a command that starts the VM on its host, or to wait for the next attempt.
func (c vmCase) startHere(command vmstate.Command) decision {
	var d decision
	if c.record.attempts.count >= quietTries {
		cause := cmp.Or(c.details.Error, c.details.Message, "OpenNebula gives no reason")
		if refusal := ssh.RefusalIn(ssh.Explain(cause)); refusal != nil { // ssh begins that message with a row of signs
			cause = "the login there fails, because " + refusal.Error()
		}
		d = waitFor(opennebula.ForOperator, "it does not start on %s: %s. keepone keeps trying%s",
			c.own.Name, core.Truncate(cause, maxReason), adviceToTryNow(command))
		if stays := c.whyItStays(); stays != "" {
			d.reason += ". " + stays
		}
		d.keepsFailing = true
	}
	if !isRetry(command) || c.record.attempts.isDue(c.now) {
		d.command = command
	}
	return d
}

// keepStartFailures gives a VM that is being tried again the reason of its last failure. Otherwise the status would alternate
// between asking for an operator and telling them to wait.
func keepStartFailures(p plan, records map[int]*vmRecord) {
	for vm, d := range p {
		record := records[vm]
		switch {
		case record == nil:
		case d.keepsFailing:
			record.startFailure = d.reason
		case d.outcome == inProgress && record.startFailure != "":
			d.keepsFailing = true
			d.waitsFor = opennebula.ForOperator
			d.reason = record.startFailure
			p[vm] = d
		}
	}
}

func adviceToTryNow(command vmstate.Command) string {
	if !isRetry(command) {
		return ""
	}
	return ", and `onevm " + string(command) + "` tries at once"
}

// startHereOrElsewhere returns the decision for a VM that its host does not run. If place finds no other host, it uses
// the decision in otherwise.
func (c vmCase) startHereOrElsewhere() decision {
	here := c.startHere(c.state.HostUp)
	if !c.mayLeaveLiveHost() {
		return here
	}
	// The commands for a host that is off lead to UNKNOWN, and from there to another host.
	d := decision{moves: true, command: c.state.HostOff, otherwise: &here}
	idleSince := c.record.attempts.idleSince
	isCertainlyAbsent := !idleSince.IsZero() && c.own.askedAt.Sub(idleSince) >= lateStart
	if d.command == vmstate.Migrate && !isCertainlyAbsent { // I3
		d.command = vmstate.None
	}
	return d
}

// mayLeaveLiveHost reports whether an attempt on the VM's host has failed, and the VM could run on another one.
func (c vmCase) mayLeaveLiveHost() bool {
	tried := c.record.attempts
	switch {
	case tried.count == 0, c.details.Needs.NoRestart:
		return false
	case c.state.HasDriver(), tried.mayHaveDriver, c.record.unanswered: // I3: only its own hypervisor refuses a second copy
		return false
	case c.whyItStays() != "": // I3
		return false
	case c.stopped.has(c.id) && (!c.stopped.mayMove || c.now.Sub(tried.first) < stayAfterOutage):
		return false
	}
	switch c.state.Phase {
	case vmstate.Booting, vmstate.Running, vmstate.Unknown, vmstate.PoweredOff:
		return vmstate.Obstacle(c.details, c.own.Offer, c.Storage.For(c.id)) == ""
	}
	return false
}

// whyItStays returns a sentence if the VM's earlier process on its host keeps it there, and otherwise "".
func (c vmCase) whyItStays() string {
	uncut := c.uncutWrites(c.id, c.own)
	isTiedAnyway := vmstate.Obstacle(c.details, c.own.Offer, c.Storage.For(c.id)) != ""
	if uncut == "" || isTiedAnyway || !c.mayHaveLeftWrites(c.id, c.own) {
		return ""
	}
	return fmt.Sprintf("It can move only after a reboot or a fence of %s, where its last writes may still be queued, because %s", c.own.Name, uncut)
}

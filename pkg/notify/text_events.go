package notify

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/history/outage"
	"github.com/keepone-ha/keepone/pkg/status"
)

// vms reports what has become of the VMs of a lost host. wasReported is set if the target knows that some are down.
// leaderless is the time without a leader in which the host was lost, or nil.
func (w *writer) vms(r history.Record, wasReported bool, leaderless *outage.Outage) note {
	var n note
	switch r.What {
	case history.VMsStillDown:
		n = newNote(core.SeverityCritical, fmt.Sprintf("VMs of %s are down", r.Node))
		n.advice = []string{"`keepone status` shows what they wait for."}
	case history.VMsRunAgain, history.VMsUntouched:
		n = newNote(core.SeverityWarning, fmt.Sprintf("VMs of %s are running again", r.Node))
		n.ends = wasReported
	default: // written by a later version: do not claim that the VMs run
		n = newNote(core.SeverityWarning, fmt.Sprintf("Check the VMs of %s", r.Node))
	}
	n.what = w.vmsText(r, leaderless)
	if r.What == history.VMsStillDown {
		w.useCard(&n, status.CardID(status.KindVMs, r.Node))
	}
	if wasReported {
		n.audience = core.SeverityCritical
	}
	return n
}

// vmsText returns what an event says about the VMs of a lost host. leaderless may be nil.
func (w *writer) vmsText(r history.Record, leaderless *outage.Outage) string {
	text := terminal.WithFullStop(r.Reason)
	if leaderless != nil && r.Phases != nil {
		text += fmt.Sprintf(" Including the time before, users waited for up to %s.", phrase.Spelled.Format(vmsDownFor(r, leaderless)))
	}
	if r.Proof == core.ProofStorage {
		text += fmt.Sprintf(" keepone had cut %s off from Ceph, because no fence device responded.", r.Node)
	}
	return text
}

// card returns the card that the status has now.
func (w *writer) card(id string) (status.Card, bool) {
	if len(w.features) == 0 {
		return status.Card{}, false
	}
	return w.status().Card(id)
}

// useCard gives a note about something that is still down the words and the advice of the status.
func (w *writer) useCard(n *note, id string) {
	card, hasCard := w.card(id)
	if !hasCard || card.Severity != core.SeverityCritical {
		return
	}
	if card.Pressing { // otherwise the title of the event is more precise
		n.title = card.Title
		n.what = card.Text
		n.needsTitle = true
	}
	switch {
	case card.Wait:
		n.advice = []string{waitForNext}
	case len(card.Steps) == 1:
		n.advice = []string{callToAct(card), card.Steps[0]}
	default:
		n.advice = []string{callToAct(card)}
		n.steps = card.Steps
	}
}

// callToAct returns the words before the steps of a critical card.
func callToAct(card status.Card) string {
	if card.MayPass {
		return "This may pass by itself. If it does not:"
	}
	return "Act now:"
}

// rollOrPower reports an event of a roll or of the power supply. knowsOfShutdown is set if the target knows that
// the cluster was shut down for a low battery.
func (w *writer) rollOrPower(r history.Record, knowsOfShutdown bool) note {
	n := newNote(core.SeverityInfo, r.Summary)
	n.what = terminal.WithFullStop(r.Reason)
	if r.Node == "" { // otherwise the text begins with the name of the node
		n.title = terminal.Capitalize(n.title)
		n.what = terminal.Capitalize(n.what)
	}
	switch {
	case r.What == history.RollHalted:
		n.setSeverity(core.SeverityWarning)
		n.advice = []string{w.running(), "Fix the cause. Then: `keepone roll resume`. To end the roll instead: `keepone roll stop`."}
	case r.What == history.RollInterrupts:
		n.setSeverity(core.SeverityWarning)
		n.title = terminal.Capitalize(n.title)
		n.what = terminal.Capitalize(n.what)
	case r.What == history.OnBattery:
		n.setSeverity(core.SeverityWarning)
		n.advice = []string{w.running(), "Check the mains power. keepone shuts the cluster down by itself when the battery is low."}
	case r.What == history.NodeNotAwake:
		n.setSeverity(core.SeverityWarning)
		n.advice = []string{w.running(), "Check the node and its BMC, and power it on."}
	case r.What == history.BatteryLow:
		n.setSeverity(core.SeverityCritical)
	case r.What == history.ShutdownFinished:
		n.advice = []string{w.running()}
		if r.Incomplete {
			n.setSeverity(core.SeverityCritical)
			n.advice = append(n.advice, seeStatus)
		}
		if r.Phases != nil { // the battery was low
			n.audience = core.SeverityCritical
			n.ends = knowsOfShutdown
		}
	case r.What == history.PowerRestored:
		n.audience = core.SeverityWarning
	}
	return n
}

// plain reports an event by its own text.
func (w *writer) plain(r history.Record) note {
	n := newNote(core.SeverityInfo, r.Reason)
	n.service = r.Service
	if r.Service != "" {
		r.Node = "" // that node has done the work, and need not be the holder
	}
	n.what = w.sentence(r)
	switch r.What {
	case history.MaintenanceOff:
		n.title = "Maintenance mode is off"
		n.what = terminal.Capitalize(n.what) + " Failover works again."
		n.advice = []string{w.running()}
	case history.MaintenanceOn:
		n.title = "Maintenance mode is on"
		n.what = terminal.Capitalize(n.what)
		n.advice = []string{"No service is moved or restarted until it expires. `keepone maintenance off` turns it off."}
	case history.MemberJoined, history.MemberRemoved:
		n.title = r.Text("")
	case history.VMsCrashed:
		n.setSeverity(core.SeverityWarning)
		n.title = r.Summary
		n.advice = []string{terminal.Capitalize(r.Detail) + "."}
	case history.RestoreDrillFailed:
		n.setSeverity(core.SeverityWarning)
		n.title = "Restore drill failed"
		n.advice = []string{"The newest backup may be useless. Fix the cause, and repeat the drill."}
	}
	return n
}

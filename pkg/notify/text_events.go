package notify

import (
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/operate/event"
)

// vms reports what has become of the VMs of a lost host. wasReported is set if the target knows that some are down.
func (w *writer) vms(r event.Record, wasReported bool) note {
	var n note
	switch r.What {
	case event.VMsStillDown:
		n = newNote(core.SeverityCritical, fmt.Sprintf("VMs of %s are down", r.Node))
		n.advice = []string{"`keepone status` shows what they wait for."}
	case event.VMsRunAgain, event.VMsUntouched:
		n = newNote(core.SeverityWarning, fmt.Sprintf("VMs of %s are running again", r.Node))
		n.ends = wasReported
	default: // written by a later version: do not claim that the VMs run
		n = newNote(core.SeverityWarning, fmt.Sprintf("Check the VMs of %s", r.Node))
	}
	n.what = terminal.WithFullStop(r.Reason)
	if r.Proof == core.ProofStorage {
		n.what += fmt.Sprintf(" keepone had cut %s off from Ceph, because no fence device responded.", r.Node)
	}
	if wasReported {
		n.audience = core.SeverityCritical
	}
	return n
}

// rollOrPower reports an event of a roll or of the power supply. knowsOfShutdown is set if the target knows that
// the cluster was shut down for a low battery.
func (w *writer) rollOrPower(r event.Record, knowsOfShutdown bool) note {
	n := newNote(core.SeverityInfo, r.Summary)
	n.what = terminal.WithFullStop(r.Reason)
	if r.Node == "" { // otherwise the text begins with the name of the node
		n.title = terminal.Capitalize(n.title)
		n.what = terminal.Capitalize(n.what)
	}
	switch {
	case r.What == event.RollHalted:
		n.setSeverity(core.SeverityWarning)
		n.advice = []string{w.running(), "Then: `keepone roll resume`, or `keepone roll stop`."}
	case r.What == event.OnBattery:
		n.setSeverity(core.SeverityWarning)
		n.advice = []string{w.running(), "keepone shuts the cluster down when the battery is low."}
	case r.What == event.NodeNotAwake:
		n.setSeverity(core.SeverityWarning)
		n.advice = []string{w.running(), "Check the node and its BMC, and power it on."}
	case r.What == event.BatteryLow:
		n.setSeverity(core.SeverityCritical)
	case r.Phases != nil: // the end of a shutdown for a low battery
		n.audience = core.SeverityCritical
		n.ends = knowsOfShutdown
	case r.What == event.PowerRestored:
		n.audience = core.SeverityWarning
	}
	return n
}

// plain reports an event by its own text.
func (w *writer) plain(r event.Record) note {
	n := newNote(core.SeverityInfo, r.Reason)
	n.service = r.Service
	if r.Service != "" {
		r.Node = "" // that node has done the work, and need not be the holder
	}
	n.what = w.sentence(r)
	switch r.What {
	case event.MaintenanceOff:
		n.title = "Maintenance mode is off"
		n.what = terminal.Capitalize(n.what) + " Failover works again."
		n.advice = []string{w.running()}
	case event.MaintenanceOn:
		n.title = "Maintenance mode is on"
		n.what = terminal.Capitalize(n.what)
		n.advice = []string{"No service is moved or restarted until it expires. `keepone maintenance off` turns it off."}
	case event.MemberJoined, event.MemberRemoved:
		n.title = r.Text("")
	case event.RestoreDrillFailed:
		n.setSeverity(core.SeverityWarning)
		n.title = "Restore drill failed"
		n.advice = []string{"The newest backup may be useless. Fix the cause, and repeat the drill."}
	}
	return n
}

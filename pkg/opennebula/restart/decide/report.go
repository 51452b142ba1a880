package decide

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// CommandsAtOnce is about half of the connections that oned serves by default (MAX_CONN), which leaves some for its drivers.
const CommandsAtOnce = 8

// ReportedAhead is how many VMs are made ready for their start. oned stores the new state of each reported VM before it handles
// the next command, so a report of hundreds would delay the first start by seconds.
const ReportedAhead = 32

// deferReports withdraws the reports of the VMs whose turn is far away.
func (s *Inventory) deferReports(p Plan) {
	room := ReportedAhead
	var withTarget, others []int
	for _, vm := range s.InOrder(p) {
		switch d := p[vm]; {
		case d.Command == vmstate.ReportLost && d.Target != nil:
			withTarget = append(withTarget, vm)
		case d.Command == vmstate.ReportLost:
			others = append(others, vm)
		case d.Outcome == InProgress && d.Target != nil && vmstate.Of(s.Details[vm]).Phase == vmstate.Unknown:
			room--
		}
	}
	due := slices.Concat(withTarget, others)
	hasBegun := p.Has(func(d Decision) bool { return d.Outcome == InProgress && d.Command != vmstate.ReportLost })
	if len(due) > ReportedAhead && !hasBegun {
		room = CommandsAtOnce // the first commands wait only for their own VMs
	}
	for _, vm := range due[min(max(room, 0), len(due)):] {
		d := p[vm]
		d.Command = vmstate.None
		d.IsDeferred = true
		p[vm] = d
	}
}

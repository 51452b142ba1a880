package restart

import (
	"context"
	"errors"
	"slices"

	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file tells OpenNebula that VMs are down, which sets them to UNKNOWN.

// reportedAhead is how many VMs are made ready for their start. oned stores the new state of each reported VM before it handles
// the next command, so a report of hundreds would delay the first start by seconds.
const reportedAhead = 32

// deferReports withdraws the reports of the VMs whose turn is far away.
func (s *inventory) deferReports(p plan) {
	room := reportedAhead
	var withTarget, others []int
	for _, vm := range s.inOrder(p) {
		switch d := p[vm]; {
		case d.command == vmstate.ReportLost && d.target != nil:
			withTarget = append(withTarget, vm)
		case d.command == vmstate.ReportLost:
			others = append(others, vm)
		case d.outcome == inProgress && d.target != nil && vmstate.Of(s.Details[vm]).Phase == vmstate.Unknown:
			room--
		}
	}
	due := slices.Concat(withTarget, others)
	hasBegun := p.has(func(d decision) bool { return d.outcome == inProgress && d.command != vmstate.ReportLost })
	if len(due) > reportedAhead && !hasBegun {
		room = commandsAtOnce // the first commands wait only for their own VMs
	}
	for _, vm := range due[min(max(room, 0), len(due)):] {
		d := p[vm]
		d.command = vmstate.None
		d.isDeferred = true
		p[vm] = d
	}
}

func (p plan) has(matches func(decision) bool) bool {
	for _, d := range p {
		if matches(d) {
			return true
		}
	}
	return false
}

// reportAll sends the reports of a plan for all hosts.
func (r *Restarter) reportAll(ctx context.Context, s *inventory, p plan) error {
	var failures []error
	for _, h := range s.hosts {
		failures = append(failures, r.reportLost(ctx, s, h, p))
	}
	return errors.Join(failures...)
}

// reportLost makes OpenNebula set the VMs of a host to UNKNOWN for which the plan has that command. On a host that is off, the
// last report covers all VMs.
func (r *Restarter) reportLost(ctx context.Context, s *inventory, h *host, p plan) error {
	var others []int
	due := map[int]string{}
	hasDeferred := false
	for _, vm := range s.VMs {
		switch {
		case vm.HostID != h.ID:
		case p[vm.ID].command == vmstate.ReportLost:
			due[vm.ID] = s.Details[vm.ID].DeployID
		case p[vm.ID].isDeferred:
			hasDeferred = true
		case !s.hostFor(vm.ID, h.ID).isOff():
			others = append(others, vm.ID)
		}
	}
	switch {
	case len(due) == 0:
		return nil
	case hasDeferred || !h.isOff():
		return r.Cloud.ReportDown(ctx, h.ID, due)
	}
	return r.Cloud.ReportLost(ctx, h.ID, others)
}

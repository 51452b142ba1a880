package repair

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// This file confirms VMs that got a shutdown request from keepone before or during a rollback. keepone starts them again
// only if their hosts have confirmed them since the rollback, or if OpenNebula lists them as they were at their shutdown (I3).

// doubtfulStoppedVMs returns the doubtful VMs of opennebula.StoppedVMs that OpenNebula lists as active, or whose shutdown keepone has seen.
func (r *repair) doubtfulStoppedVMs() []int {
	turn := r.compared.TurnedBack
	if turn.Cause == "" { // also while a rollback is only announced, because the database is still the old one
		return nil
	}
	doubtful := opennebula.StoppedOf(&r.facts.State, r.service).DoubtfulAfter(turn.At)
	var confirmable []int
	for _, vm := range r.facts.VMs {
		_, isSeen := r.compared.Seen[vm.ID]
		if (vm.State == oned.StateActive || isSeen) && slices.Contains(doubtful, vm.ID) {
			confirmable = append(confirmable, vm.ID)
		}
	}
	return confirmable
}

// confirmStopped removes the doubt from those of the VMs that run, or were stopped, as OpenNebula lists them.
func (r *repair) confirmStopped(ctx context.Context, doubtful []int) error {
	if len(doubtful) == 0 {
		return nil
	}
	if err := r.readMissingDetails(ctx, doubtful); err != nil {
		return err
	}
	var confirmed []int
	for _, vm := range r.facts.VMs {
		if slices.Contains(doubtful, vm.ID) && (r.compared.RunsAsListed(vm) || r.compared.WasStoppedAsListed(vm)) {
			confirmed = append(confirmed, vm.ID)
		}
	}
	if len(confirmed) == 0 {
		return nil
	}
	turn := r.compared.TurnedBack.At
	return r.server.CommitChange(ctx, func(s *core.State) (core.Command, error) {
		row := opennebula.StoppedOf(s, r.service)
		if row.IsEmpty() || s.Services[r.service].TurnedBack.At != turn {
			return nil, nil
		}
		row.Doubtful = slices.DeleteFunc(row.DoubtfulAfter(turn), func(vm int) bool { return slices.Contains(confirmed, vm) })
		row.Turn = turn
		command, err := opennebula.PutStopped(s, r.service, row)
		command.Service = r.service
		return command, err
	})
}

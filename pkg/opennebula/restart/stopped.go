package restart

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file reads and stores the row of the VMs that keepone has shut down because of an outage.

// IsNeeded reports whether a front-end needs a Restarter.
func IsNeeded(s *core.State, service core.ServiceName) bool {
	_, restarts := opennebula.Restarts(s, service)
	return restarts || opennebula.StoppedOf(s, service).IsDue()
}

func (r *cloudReader) readStopped(state *core.State, s *decide.Inventory) decide.StoppedSet {
	set := decide.StoppedSet{Stopped: opennebula.StoppedOf(state, r.Service)}
	set.NewestTurn = state.Services[r.Service].TurnedBack.At
	set.IsTurnedBack = set.Turn != set.NewestTurn
	set.DriversEnded = set.Since < StartOrdered(*state, r.Service)
	_, set.MayMove = opennebula.Restarts(state, r.Service)
	for _, h := range s.Hosts {
		set.VMs = slices.Concat(set.VMs, set.OnNodes[h.Machine.Name], set.OnNodes[h.SharesNameOf])
	}
	set.VMs = opennebula.SortedSet(set.VMs)
	set.OnNodes = nil
	return set
}

// storeStopped removes the VMs that need nothing more from the row, and enters why the others wait. It returns how soon the
// next pass is needed.
func (r *recorder) storeStopped(ctx context.Context, state *core.State, s *decide.Inventory, p decide.Plan) (pace, error) {
	if !opennebula.StoppedOf(state, r.Service).IsDue() {
		return paceNone, nil
	}
	isFinished := func(vm int) bool {
		decided, exists := p[vm]
		return !exists || decided.IsOver()
	}
	row := s.Stopped.Stopped
	for _, list := range []*[]int{&row.VMs, &row.ByOpenNebula, &row.Doubtful} {
		*list = slices.DeleteFunc(slices.Clone(*list), isFinished)
	}
	row.Seen = maps.Clone(row.Seen)
	maps.DeleteFunc(row.Seen, func(vm int, _ opennebula.SeenVM) bool { return !slices.Contains(row.VMs, vm) })
	row.Waits = waitsOf(s, p, row.VMs)
	next := paceWatch
	switch {
	case row.IsEmpty():
		row, next = opennebula.Stopped{}, paceNone
	case slices.ContainsFunc(row.VMs, func(vm int) bool { return p[vm].IsBusy() && !p[vm].IsWatched }):
		next = paceBusy
	}
	key := string(r.Service)
	command, err := opennebula.PutStopped(state, r.Service, row)
	if err != nil || command.Value == state.Rows(opennebula.StoppedVMs.Name)[key].Value {
		return next, err
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if _, err := r.Cluster.Propose(ctx, command); err != nil {
		return next, fmt.Errorf("store the VMs that keepone has shut down: %w", err)
	}
	return next, nil
}

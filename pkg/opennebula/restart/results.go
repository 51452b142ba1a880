package restart

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file stores what has become of the VMs that run again, and of the operator's requests.

// storeRestarts adds the VMs that run again since this pass to the log, and notes where they come from. A failure only lets a VM
// restart once more.
func (r *recorder) storeRestarts(ctx context.Context, s *decide.Inventory, vms []decide.Wanted, p decide.Plan) {
	restarts := map[int]opennebula.Restart{}
	var started []int
	for _, w := range vms {
		record := r.vms[w.VM]
		if p[w.VM].Outcome != decide.RunsAgain || (!record.HasBegun() && !slices.Contains(r.restarted, w.VM)) {
			continue
		}
		started = append(started, w.VM)
		restarts[w.VM] = opennebula.Restart{
			At: s.At, Time: s.Now, Cause: restartCause(w), From: cmp.Or(w.From, record.FirstHost), To: s.Details[w.VM].Last().Host,
		}
	}
	if len(started) == 0 {
		return
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, notLogged := table.Commit(ctx, r.Cluster, func(state *core.State) (core.Command, error) {
		log := opennebula.RestartLogOf(state, r.Service)
		for _, vm := range started {
			if restarts[vm].Cause != "" {
				log = log.Add(vm, restarts[vm])
			}
		}
		return opennebula.PutOfService(state, opennebula.RecentRestarts, r.Service, log, len(log) == 0)
	})
	breaking := s.BreakingSoftRules(started)
	_, notNoted := table.Commit(ctx, r.Cluster, opennebula.ChangeDisplaced(r.Service, func(all opennebula.Displacements) {
		for vm, restart := range restarts {
			if restart.From != restart.To {
				all.NoteMove(vm, restart.From, restart.To, slices.Contains(breaking, vm))
			}
		}
	}))
	if err := errors.Join(notLogged, notNoted); err != nil && ctx.Err() == nil {
		r.Log.Warn("restarts of VMs were not recorded", "service", string(r.Service), "err", err)
	}
}

// restartCause returns the cause for the log, or "" for the start after an outage, which does not count as a restart.
func restartCause(w decide.Wanted) opennebula.RestartCause {
	switch {
	case w.Request != nil:
		return opennebula.OnRequest
	case w.Cause == decide.HostLost:
		return opennebula.AfterLoss
	case w.Cause == decide.Crashed:
		return opennebula.AfterCrash
	}
	return ""
}

// storeResults closes the requests whose VM runs, or can't start. It returns how soon the next pass is needed.
func (r *recorder) storeResults(ctx context.Context, w *work, s *decide.Inventory, vms []decide.Wanted, p decide.Plan) (pace, error) {
	results := map[int]*opennebula.StartResult{}
	for vm := range w.requests {
		at := slices.IndexFunc(vms, func(wanted decide.Wanted) bool { return wanted.VM == vm })
		if _, err := chosenHost(&w.state, s, w.requests[vm]); err != nil {
			results[vm] = &opennebula.StartResult{Refusal: err.Error()}
		} else if at < 0 {
			results[vm] = &opennebula.StartResult{Refusal: "OpenNebula has no VM with that ID"}
		} else if result := s.ResultOf(vms[at], p[vm], r.vms); result != nil {
			results[vm] = result
		}
	}
	next := paceNone
	if len(results) < len(w.requests) {
		next = paceBusy
	}
	if len(results) == 0 {
		return next, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, storeTimeout)
	defer cancel()
	_, err := table.Commit(ctx, r.Cluster, func(state *core.State) (core.Command, error) {
		row, _ := opennebula.StartRequests.Get(state, string(r.Service))
		for vm, result := range results {
			if request, isStored := row.Value[vm]; isStored && request.At == w.requests[vm].At {
				request.Result = result
				row.Value[vm] = request
			}
		}
		return opennebula.PutOfService(state, opennebula.StartRequests, r.Service, row.Value, len(row.Value) == 0)
	})
	if err != nil {
		return next, fmt.Errorf("store the result of `keepone vm start`: %w", err)
	}
	return next, nil
}

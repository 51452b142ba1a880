package restart

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/trial"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// Forecast returns what would become of the running VMs of a node or standalone host if it were proven off now, and if
// it were cut off from Ceph. It changes nothing.
func (r *Restarter) Forecast(ctx context.Context, node core.NodeName) (opennebula.Forecast, error) {
	forecast := opennebula.Forecast{Service: string(r.Service), Starts: map[string][]int{}, Waits: []opennebula.Wait{}}
	state, _ := r.Cluster.Watch()
	view, err := r.Cluster.LeaderView(ctx)
	if err != nil {
		return forecast, err
	}
	s, err := r.readForForecast(ctx, &state, view)
	if err != nil || s.HostOf(node) == nil {
		return forecast, err
	}
	lost := s.HostOf(node)
	if err := r.reader.readDetails(ctx, s, func(vm oned.VM) bool { return vm.HostID == lost.ID && vm.State == oned.StateActive }); err != nil {
		return forecast, err
	}
	poweredOff, cutOff := s.SimulateLoss(lost)
	if cutOff, err = r.withoutSharedDisks(ctx, &state, s, cutOff); err != nil {
		return forecast, err
	}
	forecast.Starts, forecast.Waits = startsAndWaits(s, poweredOff)

	obstacle := opennebula.FenceObstacles(&state, r.Service)[node]
	fence := opennebula.StorageForecast{Obstacle: obstacle.Kind, Detail: obstacle.Detail, Starts: map[string][]int{}, Waits: []opennebula.Wait{}}
	if !obstacle.Exists() {
		now := r.Cluster.Now()
		wait := core.Patience(&state, view, now, r.fencer.intervention(core.StorageFenceForVMs, &loss{machine: lost.Machine, host: lost}))
		fence.After = max(wait.Until.Sub(now).Round(time.Second), state.GuestsAfter(r.Service)).Seconds()
		fence.Starts, fence.Waits = startsAndWaits(s, cutOff)
	}
	forecast.StorageFence = &fence
	return forecast, nil
}

// withoutSharedDisks returns the plan for a storage fence without the starts that it might not cover. Only a VM with a shared disk
// makes it read the other VMs.
func (r *Restarter) withoutSharedDisks(ctx context.Context, state *core.State, s *decide.Inventory, cutOff decide.Plan) (decide.Plan, error) {
	sharesDisk := func(vm int) bool { return len(s.Details[vm].Needs.SharedImages) > 0 }
	if !slices.ContainsFunc(slices.Collect(maps.Keys(cutOff)), sharesDisk) {
		return cutOff, nil
	}
	if err := r.reader.readDetails(ctx, s, func(oned.VM) bool { return true }); err != nil {
		return nil, err
	}
	all, err := forecastAll(ctx, s)
	cutOff = maps.Clone(cutOff)
	for _, vm := range all.Missed(state) {
		if _, isOnHost := cutOff[vm]; isOnHost {
			cutOff[vm] = decide.WaitFor(opennebula.ForProof, protection.SharedDiskText)
		}
	}
	return cutOff, err
}

// ForecastAll returns what would become of each VM if its host alone were lost now. It changes nothing. It requests the
// details of every VM, so r.Cloud should be an *oned.Snapshot.
func (r *Restarter) ForecastAll(ctx context.Context, state *core.State, view core.View) (protection.Forecast, error) {
	s, err := r.readForForecast(ctx, state, view)
	if err != nil {
		return protection.Forecast{}, err
	}
	if err := r.reader.readDetails(ctx, s, func(oned.VM) bool { return true }); err != nil {
		return protection.Forecast{}, err
	}
	return forecastAll(ctx, s)
}

// forecastAll is ForecastAll for an inventory that has the details of all VMs.
func forecastAll(ctx context.Context, s *decide.Inventory) (protection.Forecast, error) {
	var forecast protection.Forecast
	assumeMigrationsSucceed(s)
	ifPoweredOff, ifCutOff := map[int]protection.Outcome{}, map[int]protection.Outcome{}
	for _, h := range s.Hosts {
		if err := ctx.Err(); err != nil {
			return forecast, err
		}
		forecast.Hosts = append(forecast.Hosts, protection.Host{Offer: h.Offer, Machine: h.Machine, SharesNameOf: h.SharesNameOf})
		poweredOff, cutOff := s.SimulateLoss(h)
		for vm := range poweredOff {
			ifPoweredOff[vm] = outcomeOf(poweredOff[vm], s.Trials[vm])
			ifCutOff[vm] = outcomeOf(cutOff[vm], s.Trials[vm])
		}
	}
	for _, vm := range s.VMs {
		needs := s.Details[vm.ID].Needs
		forecast.VMs = append(forecast.VMs, protection.VM{
			VM: vm, Details: new(s.Details[vm.ID]), Priority: needs.Priority, NoRestart: needs.NoRestart, IfPoweredOff: ifPoweredOff[vm.ID], IfCutOff: ifCutOff[vm.ID],
		})
	}
	return forecast, nil
}

// readForForecast returns an inventory in which each usable host has responded that it runs no VM of another host.
func (r *Restarter) readForForecast(ctx context.Context, state *core.State, view core.View) (*decide.Inventory, error) {
	s, err := r.reader.read(ctx, state, r.powerReader().Machines(ctx, state, view))
	if err != nil {
		return nil, err
	}
	for _, h := range s.Hosts {
		if h.IsUp() && !opennebula.StorageFenceOf(state, h.Machine.Name).IsActive() {
			h.Response = decide.Response{AskedAt: s.Now, Domains: map[int]bool{}}
		}
	}
	s.Asked = true
	return s, nil
}

// assumeMigrationsSucceed treats a VM that is being migrated as running on its target, because the forecast is shown
// for longer than a migration takes.
func assumeMigrationsSucceed(s *decide.Inventory) {
	for vm, details := range s.Details {
		if vmstate.Of(details).Phase == vmstate.Migrating {
			details.LCM = oned.LCMRunning
			s.Details[vm] = details
		}
	}
}

// outcomeOf returns a decision as package protection needs it.
func outcomeOf(d decide.Decision, tried *trial.Kind) protection.Outcome {
	switch {
	case d.Target != nil:
		return protection.Outcome{Target: d.Target.Name, Trial: tried.On(d.Target.ID), HasTrials: tried != nil}
	case d.Outcome == decide.Waiting:
		return protection.Outcome{Kind: cmp.Or(d.Kind, opennebula.ReasonOperator), Text: d.Reason}
	}
	return protection.Outcome{}
}

// startsAndWaits returns the VMs of a plan by their targets, and those that wait. Neither result is nil.
func startsAndWaits(s *decide.Inventory, p decide.Plan) (map[string][]int, []opennebula.Wait) {
	starts := map[string][]int{}
	vms := s.InOrder(p)
	for _, vm := range vms {
		if target := p[vm].Target; target != nil {
			starts[target.Name] = append(starts[target.Name], vm)
		}
	}
	return starts, append([]opennebula.Wait{}, waitsOf(s, p, vms)...)
}

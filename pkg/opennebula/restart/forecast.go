package restart

import (
	"context"
	"maps"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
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
	if err != nil || s.hostOf(node) == nil {
		return forecast, err
	}
	lost := s.hostOf(node)
	if err := r.readDetails(ctx, s, func(vm oned.VM) bool { return vm.HostID == lost.ID && vm.State == oned.StateActive }); err != nil {
		return forecast, err
	}
	poweredOff, cutOff := s.simulateLoss(lost, requirementResults{})
	forecast.Starts, forecast.Waits = s.startsAndWaits(poweredOff.plan)

	obstacle := opennebula.FenceObstacles(&state, r.Service)[node]
	fence := opennebula.StorageForecast{Obstacle: obstacle.Kind, Detail: obstacle.Detail, Starts: map[string][]int{}, Waits: []opennebula.Wait{}}
	if !obstacle.Exists() {
		now := r.Cluster.Now()
		wait := core.Patience(&state, view, now, r.intervention(core.StorageFenceForVMs, &loss{machine: lost.machine, host: lost}))
		fence.After = max(wait.Until.Sub(now).Round(time.Second), state.GuestsAfter(r.Service)).Seconds()
		fence.Starts, fence.Waits = s.startsAndWaits(cutOff.plan)
	}
	forecast.StorageFence = &fence
	return forecast, nil
}

// ForecastAll returns what would become of each VM if its host alone were lost now. It changes nothing. It requests the
// details of every VM, so r.Cloud should be an *oned.Snapshot.
func (r *Restarter) ForecastAll(ctx context.Context, state *core.State, view core.View) (protection.Forecast, error) {
	s, err := r.readForForecast(ctx, state, view)
	if err != nil {
		return protection.Forecast{}, err
	}
	if err := r.readDetails(ctx, s, func(oned.VM) bool { return true }); err != nil {
		return protection.Forecast{}, err
	}
	return s.forecastAll(ctx)
}

// forecastAll is ForecastAll for an inventory that has the details of all VMs.
func (s *inventory) forecastAll(ctx context.Context) (protection.Forecast, error) {
	var forecast protection.Forecast
	s.assumeMigrationsSucceed()
	results := requirementResults{}
	ifPoweredOff, ifCutOff := map[int]protection.Outcome{}, map[int]protection.Outcome{}
	for _, h := range s.hosts {
		if err := ctx.Err(); err != nil {
			return forecast, err
		}
		forecast.Hosts = append(forecast.Hosts, protection.Host{Offer: h.Offer, Machine: h.machine, SharesNameOf: h.sharesNameOf})
		poweredOff, cutOff := s.simulateLoss(h, results)
		for vm := range poweredOff.plan {
			ifPoweredOff[vm] = poweredOff.outcomeOf(vm)
			ifCutOff[vm] = cutOff.outcomeOf(vm)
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
func (r *Restarter) readForForecast(ctx context.Context, state *core.State, view core.View) (*inventory, error) {
	s, err := r.read(ctx, state, r.powerReader().Machines(ctx, state, view))
	if err != nil {
		return nil, err
	}
	for _, h := range s.hosts {
		if h.isUp() && !opennebula.StorageFenceOf(state, h.machine.Name).IsActive() {
			h.response = response{askedAt: s.now, domains: map[int]bool{}}
		}
	}
	s.asked = true
	return s, nil
}

// assumeMigrationsSucceed treats a VM that is being migrated as running on its target, because the forecast is shown
// for longer than a migration takes.
func (s *inventory) assumeMigrationsSucceed() {
	for vm, details := range s.Details {
		if vmstate.Of(details).Phase == vmstate.Migrating {
			details.LCM = oned.LCMRunning
			s.Details[vm] = details
		}
	}
}

// simulatedLoss is the plan for the VMs of one host.
type simulatedLoss struct {
	plan  plan
	kinds map[int]opennebula.ReasonKind // of the VMs that wait
}

func (l simulatedLoss) outcomeOf(vm int) protection.Outcome {
	d := l.plan[vm]
	if d.target != nil {
		return protection.Outcome{Target: d.target.Name}
	}
	return protection.Outcome{Kind: l.kinds[vm], Text: d.reason}
}

// simulateLoss runs the policy and the placement of a real restart for the active VMs of a host: once for a host that
// is proven off, and once for a storage fence. The second case moves fewer VMs, so their targets may differ.
func (s *inventory) simulateLoss(lost *host, results requirementResults) (poweredOff, cutOff simulatedLoss) {
	before := *lost
	defer func() { *lost = before }()
	// A new value, because an earlier storage fence of the machine must not limit the simulated proof.
	lost.machine = hoststate.Machine{Name: before.machine.Name, IsNode: before.machine.IsNode, State: hoststate.Off, Down: before.machine.Down}
	lost.response = response{}

	poweredOff = simulatedLoss{plan: plan{}, kinds: map[int]opennebula.ReasonKind{}}
	records := map[int]*vmRecord{}
	var uncovered []int
	for _, vm := range s.VMs {
		if vm.HostID != lost.ID || vm.State != oned.StateActive {
			continue
		}
		records[vm.ID] = &vmRecord{since: s.now}
		c := s.caseOf(vm.ID, *records[vm.ID])
		d := c.decide()
		poweredOff.plan[vm.ID] = d
		if d.outcome == waiting {
			poweredOff.kinds[vm.ID] = c.kindOfWait(d)
		}
		if d.moves && s.uncutWrites(vm.ID, lost) != "" {
			uncovered = append(uncovered, vm.ID)
		}
	}
	cutOff = simulatedLoss{plan: maps.Clone(poweredOff.plan), kinds: maps.Clone(poweredOff.kinds)}
	s.placeSimulated(poweredOff, lost, records, results)
	if len(uncovered) == 0 {
		return poweredOff, poweredOff
	}
	for _, vm := range uncovered {
		cutOff.plan[vm] = waitFor(opennebula.ForProof, "%s, so only a switched PDU protects it from a pulled plug", s.uncutWrites(vm, lost))
		cutOff.kinds[vm] = opennebula.ReasonOutsideCeph
	}
	s.placeSimulated(cutOff, lost, records, results)
	return poweredOff, cutOff
}

// kindOfWait classifies a decision of the policy to wait.
func (c vmCase) kindOfWait(d decision) opennebula.ReasonKind {
	kind, _ := vmstate.ClassifyObstacle(c.details, c.own.Offer, c.Storage.For(c.id))
	if d.waitsFor == opennebula.ForHost && kind != "" {
		return kind
	}
	if c.restarts[c.id] >= maxRestarts {
		return opennebula.ReasonRestartLimit
	}
	return opennebula.ReasonOperator
}

// placeSimulated chooses the targets, and classifies the VMs that get none.
func (s *inventory) placeSimulated(l simulatedLoss, lost *host, records map[int]*vmRecord, results requirementResults) {
	for vm, rank := range s.placeWith(results, l.plan, records, len(l.plan)) {
		switch {
		case rank == rankRequirements:
			l.kinds[vm] = opennebula.ReasonRequirements
		case rank == rankNetwork:
			l.kinds[vm] = opennebula.ReasonNetwork
		case rank == rankRules:
			l.kinds[vm] = opennebula.ReasonVMGroup
		case rank == rankCapacity:
			l.kinds[vm] = opennebula.ReasonCapacity
		case s.hasUnmonitoredPeer(lost):
			l.kinds[vm] = opennebula.ReasonUnmonitored
			l.plan[vm] = waitFor(opennebula.ForHost, "OpenNebula does not monitor the other hosts of its cluster")
		default:
			l.kinds[vm] = opennebula.ReasonNoOtherHost
		}
	}
}

// hasUnmonitoredPeer reports whether an enabled host could take VMs of the lost one if OpenNebula monitored it.
func (s *inventory) hasUnmonitoredPeer(lost *host) bool {
	for _, h := range s.hosts {
		isUnmonitored := h.State.Failed() || h.State == oned.HostInit
		mayBeUp := h.machine.Name == "" || h.isUp()
		if h.isPeerOf(lost) && isUnmonitored && mayBeUp {
			return true
		}
	}
	return false
}

// startsAndWaits returns the VMs of a plan by their targets, and those that wait. Neither result is nil.
func (s *inventory) startsAndWaits(p plan) (map[string][]int, []opennebula.Wait) {
	starts := map[string][]int{}
	vms := s.inOrder(p)
	for _, vm := range vms {
		if target := p[vm].target; target != nil {
			starts[target.Name] = append(starts[target.Name], vm)
		}
	}
	return starts, append([]opennebula.Wait{}, s.waitsOf(p, vms)...)
}

package power

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file contains the steps of the start, except the one for VMs.

const (
	// lostOSDsTimeout is how long the start waits for OSDs while a node is missing. The OSDs of that node will not come
	// up.
	lostOSDsTimeout = 20 * time.Second
	// confirmTimeout is how long the services wait until all nodes know that maintenance mode is off.
	confirmTimeout = 10 * time.Second
	// missingHolderTimeout is how much later than the leader a holder may boot before it is powered off.
	missingHolderTimeout = 100 * time.Second
)

// awaitBatteries is the step charge.
func (s *Controller) awaitBatteries(_ context.Context, p poll) step.Result {
	o := p.shutdown
	if o.Force || o.By != "" {
		return step.Done()
	}
	needed, _ := p.splitByMains()
	result := awaitCharge(p.state.Spec.Power, p.readings, o.GivenUp, needed)
	if result.IsDone() {
		o.Notes = append(o.Notes, givenUpNotes(p.state.Spec.Power, p.readings, o.GivenUp)...)
	}
	return result
}

// splitByMains returns the nodes that the start needs, and the spare ones.
func (p poll) splitByMains() (needed, spare []core.NodeName) {
	isAutomatic := !p.shutdown.Force && p.shutdown.By == ""
	isOff := func(name core.NodeName) bool { return isAutomatic && p.view.Nodes[name].Live != core.LiveOnline }
	return splitByMains(p.readings, p.state.NodeNames(), len(p.state.Nodes), isOff)
}

// isSpare reports whether a start is under way that leaves a node off.
func (p poll) isSpare(name core.NodeName) bool {
	if p.shutdown == nil {
		return false
	}
	_, spare := p.splitByMains()
	return slices.Contains(spare, name)
}

// leaveAsleep lets a spare node sleep, so that it is powered on when it has mains power again.
func leaveAsleep(p poll, name core.NodeName) {
	if boot, wasSwitchedOff := p.shutdown.Off[name]; wasSwitchedOff && !isAsleep(*p.row, name) {
		p.row.Asleep = append(p.row.Asleep, plan.Evacuation{Node: name, Step: plan.StepAsleep, Since: p.now, Boot: boot})
	}
}

// wakeNodes is the step wake. It waits for the nodes that the shutdown has powered off. A node that has stayed on
// removes itself from that list.
func (s *Controller) wakeNodes(ctx context.Context, p poll) step.Result {
	needed, spare := p.splitByMains()
	for _, name := range spare {
		leaveAsleep(p, name)
	}
	var missing []string
	for _, name := range needed {
		boot, wasSwitchedOff := p.shutdown.Off[name]
		isOnline := step.IsOnline(p.state, p.view, name)
		switch {
		case wasSwitchedOff && (!isOnline || p.state.Nodes[name].BootID == boot):
			missing = append(missing, string(name))
			s.switchOnAfterShutdown(ctx, p, name, boot)
		case !isOnline && standingOf(p.state, *p.row, name) == inUse:
			s.switchOn(ctx, name, nil) // it has missed the shutdown, and may have lost its power since
		}
	}
	if len(missing) == 0 {
		return step.Done()
	}
	return step.Wait("waiting for %s", terminal.Names(missing, "and"))
}

// awaitsLateNode reports whether the step wake continues past its timeout, for a node that powered off during that
// step. No later step powers nodes on, and the outlets of that node are cycled only after shutdownTime.
func awaitsLateNode(p poll) bool {
	if p.shutdown.Step != plan.StepWake || p.elapsed >= 2*wakeTimeout {
		return false
	}
	for name, boot := range p.shutdown.Off {
		node := p.view.Nodes[name]
		hasGoneOff := node.BootID == boot && node.Live != core.LiveOnline
		if hasGoneOff && silenceOf(node) < wakeTimeout {
			return true
		}
	}
	return false
}

// awaitsSlowQuorum reports whether the step off or wake continues past its timeout, because the quorum depends on nodes that
// are still shutting down. I9: nothing would power them on if they went off after the start has finished.
func awaitsSlowQuorum(p poll) bool {
	awaitsNodes := p.shutdown.Step == plan.StepOff || p.shutdown.Step == plan.StepWake
	if !awaitsNodes || p.elapsed >= slowestPowerOff {
		return false
	}
	var leaving []core.NodeName
	for name, boot := range p.shutdown.Off {
		if p.view.Nodes[name].BootID == boot && p.view.CanVote(name) {
			leaving = append(leaving, name)
		}
	}
	return !p.view.KeepsQuorumWithout(leaving...)
}

// awaitCeph is the step ceph. It waits for the OSDs that the shutdown has stopped, and removes their flags. The services
// need not wait for more, because their start waits for Ceph itself.
func (s *Controller) awaitCeph(ctx context.Context, p poll) step.Result {
	health, err := s.CephHealth(ctx, p.state)
	if err != nil {
		return step.WaitFor(err)
	}
	down := slices.DeleteFunc(health.OSDsDown, func(id string) bool { return !slices.Contains(p.shutdown.NoOut, id) })
	if len(down) > 0 && (allAreOnline(p) || p.elapsed < lostOSDsTimeout) {
		return step.Wait("osd.%s is down", down[0])
	}
	return step.WaitFor(s.removeNoOut(ctx, p))
}

func allAreOnline(p poll) bool {
	return !slices.ContainsFunc(p.state.NodeNames(), func(name core.NodeName) bool { return !step.IsOnline(p.state, p.view, name) })
}

func (s *Controller) removeNoOut(ctx context.Context, p poll) error {
	err := s.SetNoOut(ctx, p.shutdown.NoOut, false)
	if err == nil {
		p.shutdown.NoOut = nil
	}
	return err
}

// startServices is the step start-services.
func (s *Controller) startServices(ctx context.Context, p poll) step.Result {
	o := p.shutdown
	if ownsMaintenance(p.state) {
		if err := s.Request(ctx, p.state, powerActor, api.Request{Kind: core.RequestMaintenanceOff}); err != nil {
			return step.WaitFor(err)
		}
		return step.Wait("maintenance mode ends")
	}
	o.Maintenance = false
	if p.state.Maintenance.On && len(o.Services) > 0 {
		return step.Pause("an operator's maintenance mode is on")
	}
	if node := stillInMaintenance(p); node != "" && len(o.Services) > 0 {
		return step.Wait("%s has not confirmed the end of maintenance mode", node)
	}
	if p.state.Maintenance.ManagerSuspended && p.elapsed <= confirmTimeout { // it would take the stop for a failure
		return step.Wait("Pacemaker is still in maintenance-mode")
	}
	if holder := holderToFence(p); holder != "" {
		if err := s.Request(ctx, p.state, powerActor, api.Request{Kind: core.RequestFence, Node: holder}); err != nil {
			return step.WaitFor(err)
		}
	}
	if result := s.finishUpgrades(ctx, p); !result.IsDone() {
		return result
	}
	for len(o.Services) > 0 { // each is started once, so that an operator can stop it again
		name := o.Services[0]
		if p.state.Spec.Service(name) != nil && p.state.Services[name].Stopped {
			return s.startService(ctx, p, name)
		}
		o.Services = o.Services[1:]
	}
	if down := step.NotRunning(p.state); down != "" {
		return step.Wait("%s", down)
	}
	if result := awaitLostHolders(p); !result.IsDone() {
		return result
	}
	_ = s.removeNoOut(ctx, p) // if the step ceph has timed out. The report names flags that remain
	return step.Done()
}

// awaitLostHolders waits for the services whose holder was lost before it could stop them. State lists such a service
// as running until its fence is requested, and only this step has that holder powered off in time (I9).
func awaitLostHolders(p poll) step.Result {
	for _, name := range p.state.ServiceNames() {
		service := p.state.Services[name]
		if service.Grant != nil && !service.Stopped && !step.IsOnline(p.state, p.view, service.Grant.Node) {
			return step.Wait("%s was running on %s, which does not respond", name, service.Grant.Node)
		}
	}
	return step.Done()
}

// stillInMaintenance returns a node that is online and may not know yet that maintenance mode is off. If that node
// received a service and were lost immediately, only an operator could replace it (I5).
func stillInMaintenance(p poll) core.NodeName {
	if p.elapsed > confirmTimeout {
		return ""
	}
	for _, name := range p.state.NodeNames() {
		boot, hasAccepted := p.state.Maintenance.Accepted[name]
		if hasAccepted && boot == p.state.Nodes[name].BootID && step.IsOnline(p.state, p.view, name) {
			return name
		}
	}
	return ""
}

// holderToFence returns a holder that has not come back with the other nodes, if only its power-off can free its service.
// The leader itself would wait for five minutes, in case that node only boots slowly (I9).
func holderToFence(p poll) core.NodeName {
	if len(p.state.RecentlyPoweredOff(p.now)) >= p.state.Spec.PowerOffLimit() {
		return ""
	}
	for _, f := range p.state.Fences {
		node := p.view.Nodes[f.Node]
		isMissing := node.NeverHeard && node.Silent >= missingHolderTimeout
		isBlocked := slices.ContainsFunc(f.Targets, func(t core.Target) bool { return p.state.Services[t.Service].Blocked != "" })
		isRequested := slices.ContainsFunc(p.state.Requests, func(r core.Request) bool { return r.Kind == core.RequestFence && r.BootID == f.BootID })
		waitsForPowerOff := f.Open() && !f.MayPowerOff && isBlocked
		if waitsForPowerOff && isMissing && !isRequested {
			return f.Node
		}
	}
	return ""
}

// startService requests the start of a service that the shutdown has stopped.
func (s *Controller) startService(ctx context.Context, p poll, name core.ServiceName) step.Result {
	if err := s.Request(ctx, p.state, powerActor, api.Request{Kind: core.RequestStart, Service: name}); err != nil {
		return step.WaitFor(err)
	}
	return step.Wait("%s", requests.WhereIs(*p.state, name))
}

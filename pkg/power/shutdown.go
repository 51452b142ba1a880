package power

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file contains the steps of the shutdown, except the one for VMs.

const (
	// shortMaintenance is the period of maintenance mode while a service has a holder. A holder that is lost may run
	// without a lease until the period expires, so the start can't replace it earlier (I5, I9).
	shortMaintenance = 100 * time.Second
	// renewBefore is longer than a poll of a step takes.
	renewBefore = 45 * time.Second
	// stopSlack is added to a service's stop_limit, to write back and release its volume.
	stopSlack = 30 * time.Second
	// holderSilence is how long a holder may be silent before the shutdown continues without it. A holder that hangs
	// writes nothing.
	holderSilence = 15 * time.Second
	// messageTime lets the leader send the message about a low battery.
	messageTime = 10 * time.Second
)

// ownsMaintenance reports whether the plan has begun the current period of maintenance mode. The plan never changes an
// operator's period.
func ownsMaintenance(state *core.State) bool {
	return state.Maintenance.On && strings.HasPrefix(state.Maintenance.Reason, powerActor)
}

// keepMaintenance keeps maintenance mode on during all steps of the shutdown, so that nothing is failed over or fenced.
func (s *Controller) keepMaintenance(ctx context.Context, p poll) step.Result {
	mode := p.state.Maintenance
	if mode.On && !ownsMaintenance(p.state) {
		return step.Done()
	}
	if !p.shutdown.Maintenance {
		p.shutdown.Maintenance = true
		return step.Record()
	}
	period := shortMaintenance
	isDue := mode.End.Sub(p.now) < renewBefore
	if isReleased(p) && !p.shutdown.Drill { // the long period covers the wait for the batteries
		period = core.MaxMaintenance
		isDue = mode.End.Sub(p.now) <= shortMaintenance
	}
	if mode.On && !isDue {
		return step.Done()
	}
	return step.WaitFor(s.Request(ctx, p.state, powerActor, api.Request{Kind: core.RequestMaintenance, For: period}))
}

// isReleased reports whether the shutdown has stopped all services, and no node holds one.
func isReleased(p poll) bool {
	for _, svc := range p.state.Services {
		if svc.Grant != nil {
			return false
		}
	}
	return p.shutdown.Step == plan.StepFlag
}

// hold is the step hold. keepMaintenance makes its request.
func (s *Controller) hold(context.Context, poll) step.Result {
	if s.Cluster.State().Maintenance.On {
		return step.Done()
	}
	return step.Wait("maintenance mode has not begun")
}

func stopServicesTimeout(state *core.State) time.Duration {
	longest := time.Duration(0)
	for _, spec := range state.Spec.Services {
		longest = max(longest, spec.StopLimit)
	}
	return longest + stopSlack
}

// stopServices is the step stop-services. It waits until each volume is released (I8).
func (s *Controller) stopServices(ctx context.Context, p poll) step.Result {
	if recordServices(p) {
		return step.Record()
	}
	result := step.Done()
	for _, spec := range p.state.Spec.Services {
		svc := p.state.Services[spec.Name]
		if !svc.Stopped {
			if err := s.Request(ctx, p.state, powerActor, api.Request{Kind: core.RequestStop, Service: spec.Name}); err != nil {
				result = step.WaitFor(err)
				continue
			}
		}
		if !svc.Stopped || mayStillWrite(svc, p.view) {
			result = step.Wait("%s is stopping", spec.Name)
		}
	}
	return result
}

// recordServices adds the services that the shutdown is about to stop, and reports whether one was new.
func recordServices(p poll) bool {
	known := len(p.shutdown.Services)
	for _, spec := range p.state.Spec.Services {
		if !p.state.Services[spec.Name].Stopped && !slices.Contains(p.shutdown.Services, spec.Name) {
			p.shutdown.Services = append(p.shutdown.Services, spec.Name)
		}
	}
	return len(p.shutdown.Services) > known
}

// mayStillWrite reports whether the service has a holder that still sends heartbeats.
func mayStillWrite(svc core.Service, view core.View) bool {
	if svc.Grant == nil {
		return false
	}
	holder := view.Nodes[svc.Grant.Node]
	return holder.BootID == svc.Grant.BootID && holder.Silent < holderSilence
}

// setNoOut is the step noout. It keeps Ceph from moving data while the nodes power off and come back.
func (s *Controller) setNoOut(ctx context.Context, p poll) step.Result {
	o := p.shutdown
	health, err := s.CephHealth(ctx, p.state, p.state.NodeNames()...)
	if err != nil {
		return step.WaitFor(err)
	}
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(health.Unflagged, o.NoOut))))
	if len(all) > len(o.NoOut) {
		o.NoOut = all
		return step.Record()
	}
	if err := s.FlagOSDs(ctx, p.state, health.Unflagged); err != nil {
		return step.WaitFor(err)
	}
	if len(p.state.Spec.Notify) > 0 && o.By == "" && clock.Since(ctx, o.Began) < messageTime {
		return step.Wait("the message is being sent")
	}
	return step.Done()
}

// listBoots lists the boots in which nodes have to power off. The last holders and the leader follow the others.
func listBoots(p poll, leader core.NodeName) {
	o := p.shutdown
	earlier := o.Off
	o.Off = map[core.NodeName]core.BootID{}
	o.Last = nil
	for _, name := range p.state.NodeNames() {
		if p.view.Nodes[name].Live != core.LiveOnline {
			if _, wasSwitchedOff := earlier[name]; wasSwitchedOff { // the shutdown is repeated, and the start has to power it on
				o.Off[name] = p.state.Nodes[name].BootID
			}
			continue
		}
		o.Off[name] = p.view.Nodes[name].BootID
		wasHolder := slices.ContainsFunc(o.Services, func(svc core.ServiceName) bool { return p.state.Services[svc].LastHolder == name })
		if wasHolder && name != leader {
			o.Last = append(o.Last, name)
		}
	}
	o.Last = append(o.Last, leader)
}

// awaitNodesOff is the step off. Usually the quorum is lost during it, and the first leader after the boot finishes it.
func (s *Controller) awaitNodesOff(_ context.Context, p poll) step.Result {
	var on []string
	for _, name := range p.state.NodeNames() {
		if isStillOn(p.view, name, p.shutdown.Off) {
			on = append(on, string(name))
		}
	}
	if len(on) == 0 || anyHasBooted(p.state, p.view, p.shutdown) {
		return step.Done()
	}
	return step.Wait("waiting for %s", terminal.Names(on, "and"))
}

// isStillOn reports whether a node that has to power off still sends heartbeats in the same boot.
func isStillOn(view core.View, name core.NodeName, off map[core.NodeName]core.BootID) bool {
	boot, isListed := off[name]
	return isListed && view.Nodes[name].Live == core.LiveOnline && view.Nodes[name].BootID == boot
}

// anyHasBooted reports whether a node has booted since the shutdown listed it. The listed boot may be so new that it is not
// committed yet.
func anyHasBooted(state *core.State, view core.View, o *plan.Shutdown) bool {
	for name, boot := range o.Off {
		member, isMember := state.Nodes[name]
		if isMember && member.BootID != boot && view.Nodes[name].BootID != boot {
			return true
		}
	}
	return false
}

package power

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// This file powers the standalone hosts on after an outage (I9). keepone does not shut them down, but they lose their power
// when the UPS cuts its outlets.

// hostsTimeout is how long the last step waits for the BMCs of the hosts, which boot when their power returns.
const hostsTimeout = 3 * time.Minute

// listHosts adds the hosts that are on. One that is off already may be off on purpose.
func listHosts(p poll) {
	for _, host := range p.state.Spec.Hosts {
		isOn := p.view.Hosts[host.Name].Live == core.LiveOnline
		if !p.state.HasGuard(host.Name) {
			isOn = !p.view.SeenOff(host.Name)
		}
		if isOn && !slices.Contains(p.shutdown.Hosts, host.Name) {
			p.shutdown.Hosts = append(p.shutdown.Hosts, host.Name)
		}
	}
}

// wakeHosts powers the listed hosts on, and removes those that need nothing more. No service waits for them.
func (s *Controller) wakeHosts(ctx context.Context, p poll) {
	p.shutdown.Hosts = slices.DeleteFunc(p.shutdown.Hosts, func(name core.NodeName) bool {
		last := s.powerOnOf(name)
		isPoweredOn := last.err == nil && clock.Since(ctx, last.finished) < powerOnInterval
		return isPoweredOn || p.state.Spec.Host(name) == nil || p.view.Hosts[name].Live == core.LiveOnline
	})
	for _, name := range p.shutdown.Hosts {
		s.switchOn(ctx, name, nil)
	}
}

// finishStart is the step start-guests.
func (s *Controller) finishStart(ctx context.Context, p poll) step.Result {
	result := s.startVMs(ctx, p)
	if hosts := p.shutdown.Hosts; result.IsDone() && len(hosts) > 0 && p.elapsed < hostsTimeout {
		return step.Wait("%s is being powered on", hosts[0])
	}
	return result
}

// hostNotes returns a sentence for the report if some hosts could not be powered on.
func hostNotes(o *plan.Shutdown) []string {
	var names []string
	for _, host := range o.Hosts {
		names = append(names, string(host))
	}
	if len(names) == 0 {
		return nil
	}
	return []string{"Power on " + terminal.Names(names, "and") + ", because keepone could not"}
}

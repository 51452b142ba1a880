package fenceagent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// This file finds what a reading of the power does not test, and a power-off needs.

const (
	// timedReadings is how many readings are remembered. The fastest one counts, so a busy moment causes no warning.
	timedReadings = 3
	// An order takes about as long as readingsPerOrder readings: the agent reads, switches, and reads again.
	// fence_redfish requests its system once more before it switches.
	readingsPerOrder        = 3
	readingsPerRedfishOrder = 4
)

// Prepare learns what makes a later power-off faster. It is called after a successful reading.
func (a *Agent) Prepare(ctx context.Context) {
	if a.spec.TellsIdentity() && a.knownSystem() == "" {
		_, _ = a.Identity(ctx) // without the path the agent searches for its system
	}
}

// Warnings returns the reasons why a power-off or its proof may fail although the device can be read. The messages
// contain no measurement, so they stay the same from check to check.
func (a *Agent) Warnings() []core.DeviceWarning {
	var list []core.DeviceWarning
	for _, option := range a.spec.HarmfulOptions() {
		warning := core.DeviceWarning{
			Text: fmt.Sprintf("the option %s of its %s %s", option.Name, a.spec.Agent, option.Effect),
			Next: fmt.Sprintf("remove or change %s in the cluster document", option.Name),
		}
		if option.Ignored {
			warning.Next = fmt.Sprintf("remove %s from the cluster document. Until then keepone ignores it", option.Name)
		}
		list = append(list, warning)
	}
	if a.spec.OffMayBeSuspended() {
		list = append(list, core.DeviceWarning{
			Text: fmt.Sprintf("its %s also reports a suspended machine as off, so only a power-off by keepone proves anything. "+
				"If the machine powers off for another reason, its VMs wait for `keepone fence confirm`", a.spec.Agent),
			Next: "make sure that nothing suspends the machine, then add `never_suspended = true` to that fence device",
		})
	}
	return slices.Concat(list, a.timeoutWarnings(), a.pinWarnings())
}

// timeoutWarnings returns a warning if a whole power-off would take longer than the device's timeout.
func (a *Agent) timeoutWarnings() []core.DeviceWarning {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.readings) == 0 {
		return nil
	}
	calls := slices.Min(a.readings) * readingsPerOrder
	if a.system != "" {
		calls = slices.Min(a.readings) * readingsPerRedfishOrder
	}
	wait := core.AgentOptions(a.spec.Options).PowerWait(a.metadata.defaults().Seconds("power_wait", 0))
	if calls+wait <= a.spec.Limit {
		return nil
	}
	text := fmt.Sprintf("its %s is too slow for a whole power-off within its limit of %s, so a fence is late or fails", a.spec.Agent, a.spec.Limit)
	next := "raise its limit, which may be up to 15s, or add a faster device"
	if wait > 0 {
		next = fmt.Sprintf("raise its limit, which may be up to 15s, or lower its option power_wait: the agent sleeps for %s in each request", wait)
	}
	return []core.DeviceWarning{{Text: text, Next: next}}
}

// noteReading remembers how long a successful reading has taken.
func (a *Agent) noteReading(took time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.readings = append(a.readings, took)
	if len(a.readings) > timedReadings {
		a.readings = a.readings[1:]
	}
}

package fence

import (
	"context"
	"slices"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// agentDevice is a Device that knows more than its readings show. *fenceagent.Agent is one.
type agentDevice interface {
	// Prepare learns what makes a later power-off faster.
	Prepare(context.Context)
	// Warnings returns the reasons why a power-off or its proof may fail.
	Warnings() []core.DeviceWarning
	// MayBeSuspended reports whether a reading of off can mean that the machine is suspended.
	MayBeSuspended() bool
}

// agents returns the devices of a level that are driven by fence agents.
func (s *deviceLevel) agents() []agentDevice {
	var agents []agentDevice
	for _, d := range s.devices {
		if agent, ok := d.(agentDevice); ok {
			agents = append(agents, agent)
		}
	}
	return agents
}

func (s *deviceLevel) prepare(ctx context.Context) {
	for _, agent := range s.agents() {
		agent.Prepare(ctx)
	}
}

// warningOf returns the warnings of all devices of a handle as one. It is empty if there are none.
func warningOf(handle Handle) core.DeviceWarning {
	devices, ok := handle.(*chain)
	if !ok {
		return core.DeviceWarning{}
	}
	var texts, advice []string
	for _, s := range devices.levels {
		for _, agent := range s.agents() {
			for _, warning := range agent.Warnings() {
				if !slices.Contains(texts, warning.Text) { // two outlets often have the same options
					texts, advice = append(texts, warning.Text), append(advice, warning.Next)
				}
			}
		}
	}
	return core.DeviceWarning{Text: strings.Join(texts, "; "), Next: strings.Join(advice, "; ")}
}

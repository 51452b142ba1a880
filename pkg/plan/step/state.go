package step

import (
	"fmt"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
)

// FrontEnds returns the front-ends of OpenNebula that no operator has stopped.
func FrontEnds(state *core.State) (names []core.ServiceName) {
	for _, spec := range state.Spec.Services {
		if spec.IsFrontEnd() && !state.Services[spec.Name].Stopped {
			names = append(names, spec.Name)
		}
	}
	return names
}

// NotRunning names a service that should run and does not, or returns "".
func NotRunning(state *core.State) string {
	at := slices.IndexFunc(state.Spec.Services, func(spec core.ServiceSpec) bool {
		svc := state.Services[spec.Name]
		isRunning := svc.Grant != nil && svc.Grant.Phase == core.PhaseRunning
		return !svc.Stopped && svc.Epoch > 0 && !isRunning
	})
	if at < 0 {
		return ""
	}
	return requests.WhereIs(*state, state.Spec.Services[at].Name)
}

// LeftText returns "3 are left, such as web".
func LeftText(count int, example string) string {
	if count == 1 {
		return "1 is left, " + example
	}
	return fmt.Sprintf("%d are left, such as %s", count, example)
}

// Obstacle describes another activity that a roll must not disturb, or returns "".
func Obstacle(state *core.State) string {
	power := plan.CurrentPower(state)
	for name, ups := range power.UPSes {
		if ups.State != plan.Mains {
			return name + " has no mains power"
		}
	}
	for _, name := range slices.Sorted(maps.Keys(power.Ignored)) {
		if power.Ignored[name].State != "" {
			return name + " reports no mains power"
		}
	}
	switch {
	case power.Order != nil || len(power.Asleep) > 0:
		return "the cluster has not recovered from a loss of power"
	case state.Maintenance.On:
		return "maintenance mode is on"
	}
	for _, name := range state.ServiceNames() {
		for _, o := range state.RunningOperations(name) {
			if o.Token != "" {
				return o.String()
			}
		}
	}
	return ""
}

// RefuseDuringRoll returns a refusal if a roll has not finished.
func RefuseDuringRoll(state *core.State) error {
	if other := plan.CurrentRoll(state); other.Active() {
		return rpc.Refuse("a roll of %s has not finished: %s. `keepone roll stop` cancels it", other.By, other.Progress())
	}
	return nil
}

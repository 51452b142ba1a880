package restart

import (
	"errors"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// An empty forecast would tell the operator that the node can be lost without harm.
func TestForecastFailsIfSomethingCannotBeRead(t *testing.T) {
	for _, broken := range []string{"LeaderView", "Offers", "Details"} {
		inWorld(t, func(w *world) {
			w.addVM("RUNNING", n1)
			w.broken[broken] = true
			if forecast, err := w.restarter().Forecast(w.t.Context(), "n1"); !errors.Is(err, errBroken) {
				t.Errorf("%s fails: %+v, %v", broken, forecast, err)
			}
		})
	}
}

func TestForecastIsOnlyAboutTheRunningVMsOfTheNode(t *testing.T) {
	for node, want := range map[core.NodeName]int{"n1": 1, "not a host": 0} {
		inWorld(t, func(w *world) {
			w.addVM("RUNNING", n1)
			w.addVM("POWEROFF", n1)
			w.addVM("PROLOG_MIGRATE", n2)
			forecast, err := w.restarter().Forecast(w.t.Context(), node)
			if err != nil || len(forecast.Starts) != want || len(forecast.Waits) > 0 {
				t.Errorf("%s: %+v, %v", node, forecast, err)
			}
		})
	}
}

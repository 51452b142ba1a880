package plan

import (
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/status"
)

var metrics = []status.Metric{
	upsMetric("ups_on_battery", "1 if the UPS runs on its battery.", func(u UPS) float64 { return status.Number(u.LacksMains()) }),
	upsMetric("ups_charge_percent", "Charge of the UPS. Missing if the UPS does not report it.", func(u UPS) float64 { return float64(u.Charge) }),
	upsMetric("ups_runtime_seconds", "Time that the battery would last. Missing if the UPS does not report it.", func(u UPS) float64 { return float64(u.Runtime) }),
	upsMetric("ups_readable", "1 if the leader can read the UPS.", func(u UPS) float64 { return status.Number(u.Problem == "") }),
	{
		Name: "power_shutdown", Labels: []string{"cause"}, Collect: collectShutdown,
		Help: "1 while the cluster shuts down, or starts after that. The cause is battery, operator or drill.",
	},
	{
		Name: "roll_state", Labels: []string{"state"}, Collect: collectRollState,
		Help: "1 for the state of the current roll: running, halted or stopping. All are 0 without a roll.",
	},
	{
		Name: "roll_nodes", Labels: []string{"state"}, Collect: collectRollNodes,
		Help: "Nodes of the current roll by their state: done, current or pending. Missing without a roll.",
	},
}

// upsMetric returns a gauge with a value for each UPS. A negative value means that the UPS does not report it.
func upsMetric(name, help string, value func(UPS) float64) status.Metric {
	collect := func(snapshot api.Snapshot, _ status.Status, gauge status.Gauge) {
		for _, u := range NewPowerReport(snapshot).Power.UPSes {
			if value(u) >= 0 {
				gauge(value(u), u.Name)
			}
		}
	}
	return status.Metric{Name: name, Help: help, Labels: []string{"ups"}, Collect: collect}
}

func collectShutdown(snapshot api.Snapshot, _ status.Status, gauge status.Gauge) {
	order := CurrentPower(&snapshot.State).Order
	gauge(status.Number(order != nil && order.By == ""), "battery")
	gauge(status.Number(order != nil && order.By != "" && !order.Drill), "operator")
	gauge(status.Number(order != nil && order.Drill), "drill")
}

func collectRollState(snapshot api.Snapshot, _ status.Status, gauge status.Gauge) {
	current := CurrentRoll(&snapshot.State).State()
	for _, state := range []RollState{RollRunning, RollHalted, RollStopping} {
		gauge(status.Number(state == current), string(state))
	}
}

func collectRollNodes(snapshot api.Snapshot, _ status.Status, gauge status.Gauge) {
	if r := CurrentRoll(&snapshot.State); r.Active() {
		gauge(float64(len(r.Done)), nodeDone)
		gauge(1, nodeCurrent)
		gauge(float64(len(r.Left)), nodePending)
	}
}

package bench

import "github.com/keepone-ha/keepone/test/harness"

// These cases measure a real OpenNebula after `keepone opennebula setup`.
func init() {
	for _, b := range []benchCase{
		{name: "real-powercut", run: lose(harness.PowerCut)},
		{name: "real-hang", run: lose(harness.Hang)},
		{name: "real-bmc-dead", run: lose(harness.CutWithBMC)},
		{name: "real-switchover", run: measureSwitchover},
	} {
		b.unit, b.nodes, b.isReal = "s", 3, true
		benches = append(benches, b)
	}
}

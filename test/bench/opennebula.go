package bench

import (
	"context"
	"maps"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// These measure what users wait for: the front-end starts as a real oned does, with systemd and
// MariaDB. Ceph has its default timing. `make bench CASE=opennebula` runs them all.
func init() {
	apart := lab.Options{DefaultPaxos: true}
	converged := lab.Options{CephSpread: true, CephTiming: lab.CephDefaults, SlowBoot: true}
	onDisk := converged
	onDisk.CephOnDisk = true
	fast := &harness.System{MariaDB: true, Fast: true}
	for _, b := range []benchCase{
		{name: "opennebula-apart", opts: apart, system: fast, mark: mark{Median: 8, Max: 16}, stock: stockLose(harness.PowerCut)},
		{name: "opennebula-converged", opts: converged, system: fast, mark: mark{Median: 6.5, Max: 13}, stock: stockLose(harness.PowerCut)},
		{
			name: "opennebula-bluestore", opts: onDisk, system: fast, mark: mark{Median: 10, Max: 20}, stock: stockLose(harness.PowerCut),
			note: "as opennebula-converged, with BlueStore on the machine's disk",
		},
		{name: "opennebula-no-setup", opts: apart, system: &harness.System{MariaDB: true}, note: "as opennebula-apart, without keepone opennebula setup"},
	} {
		b.unit, b.nodes, b.edit, b.run = "s", 3, harness.ProbesByDefault, withOwnPart(lose(harness.PowerCut))
		b.views = []view{{name: b.name + "-keepone", phase: "keepone"}}
		benches = append(benches, b)
	}
	benches = append(benches, benchCase{
		name: "opennebula-slow-ceph", unit: "s", nodes: 3, opts: apart, system: fast, edit: harness.ProbesByDefault, mark: mark{Median: 7.5, Max: 15},
		run: withOwnPart(withSlowCeph(lose(harness.PowerCut))), note: "as opennebula-apart, and each response of an OSD takes 1 ms longer on average",
	})
}

// withSlowCeph makes keepone's clients delay the messages of the OSDs at random, by up to 2 ms.
func withSlowCeph(run func(context.Context, *harness.Cluster) (harness.Sample, error)) func(context.Context, *harness.Cluster) (harness.Sample, error) {
	return func(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
		for _, setting := range [][2]string{{"type", "osd"}, {"max", "0.002"}, {"probability", "1"}} {
			if _, err := c.Ceph(ctx, "config", "set", "client.keepone", "ms_inject_delay_"+setting[0], setting[1]); err != nil {
				return harness.Sample{}, err
			}
		}
		return run(ctx, c)
	}
}

// withOwnPart adds the phase keepone: the time until the container ran.
func withOwnPart(run func(context.Context, *harness.Cluster) (harness.Sample, error)) func(context.Context, *harness.Cluster) (harness.Sample, error) {
	return func(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
		s, err := run(ctx, c)
		phases := map[string]float64{"keepone": s.Value - s.Phases["probe"]}
		maps.Copy(phases, s.Phases)
		return harness.Sample{Value: s.Value, Phases: phases}, err
	}
}

package cases

import (
	"context"
	"maps"

	"github.com/keepone-ha/keepone/test/lab"
)

// These measure what users wait for: the front-end starts as a real oned does, with systemd and
// MariaDB. Ceph has its default timing. `make bench CASE=opennebula` runs them all.
func init() {
	apart := lab.Options{DefaultPaxos: true}
	converged := lab.Options{CephSpread: true, CephTiming: lab.CephDefaults, SlowBoot: true}
	fast := &system{mariaDB: true, fast: true}
	for _, b := range []benchCase{
		{name: "opennebula-apart", opts: apart, system: fast, mark: mark{Median: 8, Max: 16}, stock: stockLose(powerCut)},
		{name: "opennebula-converged", opts: converged, system: fast, mark: mark{Median: 11, Max: 22}, stock: stockLose(powerCut)},
		{name: "opennebula-no-setup", opts: apart, system: &system{mariaDB: true}, note: "as opennebula-apart, without keepone opennebula setup"},
	} {
		b.unit, b.nodes, b.edit, b.run = "s", 3, probesByDefault, withOwnPart(lose(powerCut))
		b.views = []view{{name: b.name + "-keepone", phase: "keepone"}}
		benches = append(benches, b)
	}
}

// withOwnPart adds the phase keepone: the time until the container ran.
func withOwnPart(run func(context.Context, *cluster) (sample, error)) func(context.Context, *cluster) (sample, error) {
	return func(ctx context.Context, c *cluster) (sample, error) {
		s, err := run(ctx, c)
		phases := map[string]float64{"keepone": s.Value - s.Phases["probe"]}
		maps.Copy(phases, s.Phases)
		return sample{Value: s.Value, Phases: phases}, err
	}
}

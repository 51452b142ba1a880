package cases

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	benches = append(benches, benchCase{
		name: "ordinary-day", unit: "killed", nodes: 3, runs: 1, mark: mark{zero: true},
		opts: lab.Options{CephSpread: true, CephTiming: lab.CephDefaults}, edit: withDefaults, prepare: lab.PrepareGuests,
		run: measureDay, stock: stockDay,
		note: "front-ends and VMs, in the disturbances of the cases day/*; the stock stack loses one VM with each node that it fences",
	})
}

// sumOfDay returns how many front-ends and VMs all disturbances have killed. Each disturbance is a phase.
func sumOfDay(endure func(disturbance) (harm, error), repair func() error) (sample, error) {
	total := sample{Phases: map[string]float64{}}
	for _, d := range disturbances {
		if err := repair(); err != nil {
			return total, fmt.Errorf("before %s: %w", d.name, err)
		}
		h, err := endure(d)
		if err != nil {
			return total, fmt.Errorf("%s: %w", d.name, err)
		}
		killed := float64(h.frontEnds + max(h.vms, h.nodes))
		total.Phases[d.name] = killed
		total.Value += killed
	}
	return total, nil
}

func measureDay(ctx context.Context, c *cluster) (sample, error) {
	s, err := addEstate(ctx, c, true, "kvm")
	if err != nil {
		return sample{}, err
	}
	return sumOfDay(func(d disturbance) (harm, error) { return s.endure(ctx, d) }, func() error { return s.awaitBack(ctx, s.Node(1)) })
}

func stockDay(ctx context.Context, s *stock) (sample, error) {
	return sumOfDay(func(d disturbance) (harm, error) { return s.endure(ctx, d) }, func() error { return s.repair(ctx) })
}

func (s *stock) endure(ctx context.Context, d disturbance) (harm, error) {
	holder, err := s.holder(ctx)
	if err != nil {
		return harm{}, err
	}
	victim := s.Node(holder.Index%len(s.Nodes()) + 1)
	h, err := harmOf(ctx, s.Nodes(), holder, func() error {
		return errors.Join(d.run(ctx, s, victim), pass(ctx, aftermath), s.repair(ctx))
	})
	s.Printf("%s with the stock stack: nodes-fenced=%d front-ends-killed=%d", d.name, h.nodes, h.frontEnds)
	return h, err
}

// repair is recover with an operator who clears the failures of resources, such as those of a fence device whose BMC was away.
func (s *stock) repair(ctx context.Context) error {
	err := await(ctx, dayRecovery, "the recovery of the stock stack", func() error {
		for _, n := range s.Nodes() {
			if _, err := n.Exec(ctx, "crm_resource", "--cleanup"); err == nil {
				break
			}
		}
		return s.recover(ctx)
	})
	return errors.Join(err, s.AwaitCephAtRest(ctx))
}

func (s *stock) shutDown(ctx context.Context, n *lab.Node) error {
	return errors.Join(n.Stop(ctx, lab.Pacemakerd), n.Stop(ctx, lab.Corosync))
}

package bench

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	benches = append(benches, benchCase{
		name: "ordinary-day", unit: "killed", nodes: 3, runs: 1, mark: mark{zero: true},
		opts: lab.Options{CephSpread: true, CephTiming: lab.CephDefaults}, edit: harness.WithDefaults, prepare: lab.PrepareVMs,
		run: measureDay, stock: stockDay,
		note: "front-ends and VMs, in the disturbances of the cases day/*; the stock stack loses one VM with each node that it fences",
	})
}

// sumOfDay returns how many front-ends and VMs all disturbances have killed. Each disturbance is a phase.
func sumOfDay(endure func(cloud.Disturbance) (cloud.Harm, error), repair func() error) (harness.Sample, error) {
	total := harness.Sample{Phases: map[string]float64{}}
	for _, d := range cloud.Disturbances {
		if err := repair(); err != nil {
			return total, fmt.Errorf("before %s: %w", d.Name, err)
		}
		h, err := endure(d)
		if err != nil {
			return total, fmt.Errorf("%s: %w", d.Name, err)
		}
		killed := float64(h.FrontEnds + max(h.VMs, h.Nodes))
		total.Phases[d.Name] = killed
		total.Value += killed
	}
	return total, nil
}

func measureDay(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	s, err := cloud.AddEstate(ctx, c, true, "kvm")
	if err != nil {
		return harness.Sample{}, err
	}
	return sumOfDay(func(d cloud.Disturbance) (cloud.Harm, error) { return s.Endure(ctx, d) }, func() error { return s.AwaitBack(ctx, s.Node(1)) })
}

func stockDay(ctx context.Context, s *stock) (harness.Sample, error) {
	return sumOfDay(func(d cloud.Disturbance) (cloud.Harm, error) { return s.endure(ctx, d) }, func() error { return s.repair(ctx) })
}

func (s *stock) endure(ctx context.Context, d cloud.Disturbance) (cloud.Harm, error) {
	holder, err := s.holder(ctx)
	if err != nil {
		return cloud.Harm{}, err
	}
	victim := s.Node(holder.Index%len(s.Nodes()) + 1)
	h, err := cloud.HarmOf(ctx, s.Nodes(), holder, func() error {
		return errors.Join(d.Run(ctx, s, victim), harness.Pass(ctx, cloud.Aftermath), s.repair(ctx))
	})
	s.Printf("%s with the stock stack: nodes-fenced=%d front-ends-killed=%d", d.Name, h.Nodes, h.FrontEnds)
	return h, err
}

// repair is recover with an operator who clears the failures of resources, such as those of a fence device whose BMC was away.
func (s *stock) repair(ctx context.Context) error {
	err := harness.Await(ctx, cloud.DayRecovery, "the recovery of the stock stack", func() error {
		for _, n := range s.Nodes() {
			if _, err := n.Exec(ctx, "crm_resource", "--cleanup"); err == nil {
				break
			}
		}
		return s.recover(ctx)
	})
	return errors.Join(err, s.AwaitCephAtRest(ctx))
}

func (s *stock) ShutDown(ctx context.Context, n *lab.Node) error {
	return errors.Join(n.Stop(ctx, lab.Pacemakerd), n.Stop(ctx, lab.Corosync))
}

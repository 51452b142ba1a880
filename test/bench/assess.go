package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
)

func init() {
	benches = append(benches, benchCase{
		name: "assess", unit: "s", nodes: 3, mark: mark{Median: 30, Max: 30}, edit: harness.ProbesByDefault, run: timeAssessment,
		note: "keepone assess on the front-end, with 500 VMs on three hosts",
	})
}

func timeAssessment(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	const count = 500
	s, err := cloud.EstateOf(ctx, c)
	if err != nil {
		return harness.Sample{}, err
	}
	vms, err := s.VMs(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	if len(vms) == 0 { // later runs have the VMs of the first one
		if err := addManyVMs(ctx, s, count); err != nil {
			return harness.Sample{}, err
		}
	}
	holder, err := s.PrepareAssessment(ctx)
	if err != nil {
		return harness.Sample{}, err
	}
	const realisticSize = 1 // of each VM's record
	if _, err := s.Oned(ctx, "lab.crowd", 0, 0, realisticSize); err != nil {
		return harness.Sample{}, err
	}
	began := time.Now()
	found, err := s.Assess(ctx, holder)
	took := time.Since(began)
	if err == nil && (found.Incomplete || found.VMs.Protected != count) {
		err = fmt.Errorf("the assessment has %+v, and has not checked %q", found.VMs, found.Unchecked)
	}
	_, notReset := s.Oned(ctx, "lab.crowd", 0, 0)
	return harness.Sample{Value: took.Seconds()}, errors.Join(err, notReset)
}

// addManyVMs spreads VMs over the nodes.
func addManyVMs(ctx context.Context, s *cloud.Estate, count int) error {
	nodes := s.Nodes()
	for i, n := range nodes {
		if _, err := s.Create(ctx, n, make([]string, (count+i)/len(nodes))...); err != nil {
			return err
		}
	}
	return nil
}

package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// These cases measure a real OpenNebula after `keepone opennebula setup`, and the same container with OpenNebula's own HA. With
// keepone each node also has a monitor and an OSD with BlueStore. The BMC is of no use to OpenNebula's Raft, so its figure for a
// power cut is also that for a pulled plug. Neither side has hosts, except in real-guests, because their monitoring would share
// the front-end's processors.
func init() {
	converged := lab.Options{CephSpread: true, CephTiming: lab.CephDefaults, SlowBoot: true, CephOnDisk: true}
	for _, b := range []benchCase{
		{name: "raft-powercut", peer: &peerCase{defaultElection, harness.PowerCut}},
		{name: "raft-hang", peer: &peerCase{defaultElection, harness.Hang}},
		{name: "raft-tuned-powercut", peer: &peerCase{tunedElection, harness.PowerCut}},
		{name: "real-powercut", opts: converged, run: loseUntilWrite(harness.PowerCut), peerOf: "raft-tuned-powercut", ratioMark: 2},
		{name: "real-hang", opts: converged, run: loseUntilWrite(harness.Hang), peerOf: "raft-hang", ratioMark: 1},
		{name: "real-unplugged", opts: converged, run: loseUntilWrite(harness.CutWithBMC), peerOf: "raft-powercut", ratioMark: 1},
		{name: "real-switchover", opts: converged, run: moveWithHooks, note: "for how long the API is away. Each call that was accepted has run its hook"},
		{name: "real-restart", run: restartWithHooks, note: "as real-switchover, on the same node and with Ceph on other machines"},
		{name: "real-guests", opts: converged, run: loseWithGuests, runs: 1, note: "until the last of the holder's 20 VMs runs"},
	} {
		b.unit, b.nodes, b.isReal = "s", 3, true
		benches = append(benches, b)
	}
}

// peerCase is a fault of the leader of OpenNebula's own HA.
type peerCase struct {
	election time.Duration
	fault    func(context.Context, *lab.Node) error
}

func writeOnce(ctx context.Context, address string) error {
	const oneadmin, merge = 0, 1
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := lab.CallOned(ctx, address, lab.Session, "one.user.update", oneadmin, "BENCH = yes", merge)
	return err
}

// untilWrite returns the time from a fault until the address accepts a write again. No acknowledged write may be lost.
func untilWrite(ctx context.Context, l *lab.Lab, address string, n *lab.Node, fault func(context.Context, *lab.Node) error) (time.Duration, error) {
	const bound = 2 * time.Minute
	client := l.Client(ctx, address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		return 0, err
	}
	began := time.Now()
	if _, err := harness.DoAndAwait(ctx, address, bound, n, fault); err != nil {
		return 0, err
	}
	if err := harness.Await(ctx, bound, "a write", func() error { return writeOnce(ctx, address) }); err != nil {
		return 0, err
	}
	took := time.Since(began)
	client.Stop()
	verdict, err := client.Verify(ctx)
	return took, errors.Join(err, harness.NothingLost(verdict))
}

// isSetUp marks a cluster whose front-end has started with the files of the setup.
type isSetUp struct{}

// restingHolder returns the holder when its front-end has had the setup, and has finished its start.
func restingHolder(ctx context.Context, c *harness.Cluster) (*lab.Node, error) {
	const startTime = 16 * time.Second // the drivers have loaded by then, and the files to read ahead are recorded
	_, err := harness.Once(c, func() (isSetUp, error) {
		return isSetUp{}, harness.InTurn(
			func() error { return c.SetUpWithoutHosts(ctx) },
			func() error { return c.Says(ctx, c.AnyUp(), []string{"service", "restart", harness.Service, "--yes"}) },
			func() error { return harness.Pass(ctx, startTime) },
		)
	})
	if err := errors.Join(err, harness.Pass(ctx, startTime), c.AwaitSettled(ctx)); err != nil {
		return nil, err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	return holder, err
}

// loseUntilWrite measures keepone as raftPeer.lose measures its peer.
func loseUntilWrite(fault func(context.Context, *lab.Node) error) func(context.Context, *harness.Cluster) (harness.Sample, error) {
	return func(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
		holder, err := restingHolder(ctx, c)
		if err != nil {
			return harness.Sample{}, err
		}
		took, err := untilWrite(ctx, c.Lab, c.Address, holder, fault)
		if err != nil {
			return harness.Sample{}, err
		}
		next, err := c.AwaitHolder(ctx, time.Minute, holder)
		if err != nil {
			return harness.Sample{}, err
		}
		failover, err := c.LastEvent(ctx, next, "failover")
		// A node that hangs needs a power cycle.
		return harness.Sample{Value: took.Seconds(), Phases: failover.Phases}, errors.Join(err, holder.PowerCut(ctx))
	}
}

// moveWithHooks returns for how long a client gets no write through during a switchover.
func moveWithHooks(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	if _, err := harness.Once(c, func() (*lab.Node, error) { return restingHolder(ctx, c) }); err != nil {
		return harness.Sample{}, err
	}
	gap, err := cloud.MoveWithHooks(ctx, c)
	if err != nil {
		return harness.Sample{}, err
	}
	switchover, err := c.LastEvent(ctx, c.AnyUp(), "switchover")
	return harness.Sample{Value: gap.Seconds(), Phases: switchover.Phases}, err
}

// restartWithHooks is moveWithHooks for a restart. It also fails if keepone has taken any start or stop for a failure.
func restartWithHooks(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	if _, err := harness.Once(c, func() (*lab.Node, error) { return restingHolder(ctx, c) }); err != nil {
		return harness.Sample{}, err
	}
	gap, err := cloud.RestartWithHooks(ctx, c)
	if err != nil {
		return harness.Sample{}, err
	}
	events, err := c.History(ctx, c.AnyUp())
	for _, e := range events {
		if e.Service == harness.Service && (e.Kind == "failed" || e.Kind == "problem") {
			return harness.Sample{}, fmt.Errorf("a false alarm: %s", e.Reason)
		}
	}
	return harness.Sample{Value: gap.Seconds()}, err
}

// loseWithGuests cuts the power of a holder with VMs.
func loseWithGuests(ctx context.Context, c *harness.Cluster) (harness.Sample, error) {
	s, err := cloud.EstateOf(ctx, c) // it expects to run the first setup
	if err != nil {
		return harness.Sample{}, err
	}
	holder, err := restingHolder(ctx, c)
	if err != nil {
		return harness.Sample{}, err
	}
	var ids []int
	for range worstVMs { // one at a time, because the nodes share two cores
		one, err := s.Create(ctx, holder, "CPU = 0.05") // libvirt refuses 0.01, which OpenNebula turns into one share
		if err != nil {
			return harness.Sample{}, err
		}
		ids = append(ids, one...)
	}
	s.ExpectLoss(ids)
	began := time.Now()
	took, err := untilWrite(ctx, c.Lab, c.Address, holder, harness.PowerCut)
	if err != nil {
		return harness.Sample{}, err
	}
	first, last, err := s.TimeSecondStartsWithin(ctx, ids, 5*time.Minute)
	phases := map[string]float64{"front-end": took.Seconds(), "first": first.Sub(began).Seconds()}
	return harness.Sample{Value: last.Sub(began).Seconds(), Phases: phases}, errors.Join(err, s.NothingBroken(ctx))
}

package failover

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// shutdownOfAll shuts all nodes down at the same time, as a UPS has them do. Each one also runs a monitor
// and an OSD of Ceph. The front-end needs some seconds to stop, as a database does. The other nodes stay
// until its volume is written back and released. The lab's OSDs keep their data in memory, so that the nodes
// stay off.
func shutdownOfAll(ctx context.Context, c *harness.Cluster) error {
	holder, client, err := c.BusyHolder(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	const needs = 8 * time.Second
	if err := holder.SignalProgram(lab.FrontendProgram, syscall.SIGSTOP); err != nil {
		return err
	}
	continued := make(chan error, 1)
	time.AfterFunc(needs, func() { continued <- holder.SignalProgram(lab.FrontendProgram, syscall.SIGCONT) })
	errs := make([]error, len(c.Nodes()))
	var all sync.WaitGroup
	for i, n := range c.Nodes() {
		all.Go(func() { errs[i] = shutDownLikeSystemd(ctx, c, n, holder) })
	}
	all.Wait()
	return errors.Join(append(errs, <-continued)...)
}

// shutdownWithLeaderFirst shuts the nodes down a few seconds apart, as happens when each one polls the UPS. The
// leader is first, and does not wait because it seems to reboot alone. The next leader has no report of that
// shutdown, but the second node must still wait for the holder.
func shutdownWithLeaderFirst(ctx context.Context, c *harness.Cluster) error {
	holder, client, err := c.BusyHolder(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	var leader *lab.Node
	err = harness.Await(ctx, harness.TakeoverBound, "a leader other than the holder", func() error {
		now, err := c.Status(ctx, holder)
		if err != nil {
			return err
		}
		if now.Leader == "" || now.Leader == holder.Name {
			return fmt.Errorf("the leader is %q", now.Leader)
		}
		leader = c.Named(now.Leader)
		return nil
	})
	if err != nil {
		return err
	}
	second := c.AnyUp(holder, leader)
	if err := shutDownLikeSystemd(ctx, c, leader, holder); err != nil {
		return err
	}
	secondDone := make(chan error, 1)
	go func() { secondDone <- shutDownLikeSystemd(ctx, c, second, holder) }()
	const holderDelay = 8 * time.Second // longer than a node waits for a leader, and shorter than it waits for a holder
	select {
	case err := <-secondDone:
		return errors.Join(err, fmt.Errorf("%s did not wait for the holder %s", second.Name, holder.Name))
	case <-time.After(holderDelay):
	}
	err = shutDownLikeSystemd(ctx, c, holder, holder)
	return errors.Join(err, <-secondDone)
}

// shutDownLikeSystemd stops the units of n in their order, and powers it off. It returns an error if n is the
// holder and has not released its volume.
func shutDownLikeSystemd(ctx context.Context, c *harness.Cluster, n, holder *lab.Node) error {
	began := time.Now()
	out, err := c.Keepone(ctx, n, "service", "stop", "--shutdown", "--yes")
	c.Logf("%s: the stop took %s: %s", n.Name, time.Since(began), out)
	if n == holder {
		err = errors.Join(err, harness.Contains("the stop", out, []string{"is stopped on this node, and its volume is released"}))
	}
	return errors.Join(err, n.Stop(ctx, lab.Daemon), n.Stop(ctx, lab.Guard), n.PowerCut(ctx))
}

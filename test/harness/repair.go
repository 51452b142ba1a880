package harness

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/test/lab"
)

// Recover repairs every node and BMC for the next run.
func (c *Cluster) Recover(ctx context.Context) error {
	for _, n := range c.Nodes() {
		if err := errors.Join(n.BMC().Heal(ctx), n.Heal(ctx)); err != nil {
			return err
		}
		if !n.IsUp() {
			if err := n.PowerOn(ctx); err != nil {
				return err
			}
		}
	}
	if err := c.AwaitOnline(ctx, FormLimit); err != nil {
		return err
	}
	if err := errors.Join(c.AwaitRunning(ctx, FormLimit), c.AwaitCandidates(ctx, FormLimit)); err != nil {
		return err
	}
	return c.AwaitSettled(ctx)
}

// RepairNode repairs a node's links, BMC and power, and starts what does not run there.
func RepairNode(ctx context.Context, n *lab.Node, pacemaker bool) error {
	err := errors.Join(n.Heal(ctx), n.BMC().Heal(ctx), n.PowerOn(ctx))
	for _, p := range []lab.Program{lab.Guard, lab.Daemon} {
		if n.PID(ctx, p) == 0 {
			err = errors.Join(err, n.Start(ctx, p))
		}
	}
	if pacemaker && n.PID(ctx, lab.Corosync) == 0 {
		err = errors.Join(err, n.StartPacemaker(ctx))
	}
	return err
}

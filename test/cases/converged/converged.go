package converged

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// nodesLost loses a node that runs a monitor and an OSD: first one that only holds data, then the
// holder. Ceph has its default timing. Each time keepone tells it that the node is off, so that it does not
// wait for the node's OSD. The front-end is neither restarted for the first loss, nor does a start fail
// while the monitors elect.
func nodesLost(ctx context.Context, c *harness.Cluster) error {
	if _, err := harness.LoseBystander(ctx, c); err != nil {
		return fmt.Errorf("lose a node that only holds data: %w", err)
	}
	if err := errors.Join(c.AwaitCandidates(ctx, harness.FormLimit), c.AwaitSettled(ctx)); err != nil {
		return err
	}
	f, err := c.FailOver(ctx, time.Minute, harness.PowerCut)
	if err != nil {
		return err
	}
	c.Logf("%s → %s in %.2f s, event %+v", f.From.Name, f.To.Name, f.Took().Seconds(), f.Event)
	return errors.Join(harness.NothingLost(f.Verdict), c.AwaitDead(ctx, f.From), neverFailed(ctx, c, f.To))
}

// noRight takes the right to mark OSDs down away. Ceph then notices the loss by itself. The front-end
// comes back as soon as Ceph answers, and no start fails.
func noRight(ctx context.Context, c *harness.Cluster) error {
	if err := c.SetCaps(ctx, lab.CephUser, "mon", "profile rbd", "osd", "profile rbd"); err != nil {
		return err
	}
	if err := c.AwaitSettled(ctx); err != nil {
		return err
	}
	t, err := c.FailOver(ctx, 90*time.Second, harness.PowerCut)
	if err != nil {
		return err
	}
	return errors.Join(harness.NothingLost(t.Verdict), neverFailed(ctx, c, t.To))
}

// neverFailed returns an error if the history has a failed start or run.
func neverFailed(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	events, err := c.History(ctx, n)
	if err != nil {
		return err
	}
	for _, e := range events {
		if e.Kind == "failed" {
			return fmt.Errorf("the history has a failure: %+v", e)
		}
	}
	return nil
}

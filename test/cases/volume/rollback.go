package volume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// volumeRollback rolls the volume back to a snapshot, and back to the state before.
func volumeRollback(ctx context.Context, c *harness.Cluster) error {
	states, err := c.SnapshotBetween(ctx)
	if err != nil {
		return err
	}
	if err := c.Refused(ctx, c.AnyUp(), []string{"no snapshot"}, "volume", "rollback", harness.Service, "--to", "y", "--yes"); err != nil {
		return err
	}
	holder, epoch, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	began := time.Now()
	saved, err := c.RollBack(ctx, c.AnyUp(holder), "x")
	if err != nil {
		return err
	}
	c.Logf("rolled back after %s", time.Since(began))
	after, later, err := c.Holder(ctx, c.AnyUp())
	if err != nil || later <= epoch { // it returns to its node if that is a candidate again in time
		return errors.Join(err, fmt.Errorf("it went from %s epoch %d to %s epoch %d", holder.Name, epoch, after.Name, later))
	}
	if err := states.Present(ctx, false); err != nil {
		return err
	}
	if _, err := c.RollBack(ctx, holder, saved); err != nil {
		return err
	}
	return states.Present(ctx, true)
}

// rollbackXFS freezes XFS for a snapshot, and rolls it back and forth.
func rollbackXFS(ctx context.Context, c *harness.Cluster) error {
	if err := c.Tarball(c.Node(1).Path(harness.FrontendTar), lab.Payload{Credentials: harness.Session}); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, c.Node(1), "volume", "create", harness.Service, "--size", harness.SmallestXFS, "--from", harness.FrontendTar); err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, harness.FormLimit); err != nil {
		return err
	}
	states, err := c.SnapshotBetween(ctx)
	if err != nil {
		return err
	}
	saved, err := c.RollBack(ctx, c.Node(2), "x")
	if err := errors.Join(err, states.Present(ctx, false)); err != nil {
		return err
	}
	_, err = c.RollBack(ctx, c.Node(3), saved)
	return errors.Join(err, states.Present(ctx, true))
}

// managedRollback rolls the volume back and forth. Pacemaker stops and starts the service each
// time.
func managedRollback(ctx context.Context, m *pcmk.Managed) error {
	states, err := m.SnapshotBetween(ctx)
	if err != nil {
		return err
	}
	saved, err := m.RollBack(ctx, m.Node(1), "x")
	if err := errors.Join(err, m.AwaitManaged(ctx, pcmk.Bound)); err != nil {
		return err
	}
	if err := states.Present(ctx, false); err != nil {
		return err
	}
	if _, err := m.RollBack(ctx, m.Node(2), saved); err != nil {
		return err
	}
	return errors.Join(m.AwaitManaged(ctx, pcmk.Bound), states.Present(ctx, true))
}

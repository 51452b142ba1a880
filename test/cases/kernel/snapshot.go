package kernel

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/storage/ceph"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
)

// snapshotOnKernel takes a snapshot of a volume that the kernel has mapped, and rolls it back,
// without and with a cache. No process, mapping or frozen file system is left.
func snapshotOnKernel(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	for _, cache := range []bool{false, true} {
		if cache {
			if err := errors.Join(wantCache(ctx, c), restarted(ctx, c, n, "working")); err != nil {
				return err
			}
		}
		states, err := c.SnapshotBetween(ctx)
		if err != nil {
			return err
		}
		saved, err := c.RollBack(ctx, n, "x")
		if err != nil {
			return err
		}
		if err := errors.Join(states.Present(ctx, false), states.SavedOnce(ctx, c, saved)); err != nil {
			return fmt.Errorf("cache %t: %w", cache, err)
		}
		for _, name := range []string{"x", saved} {
			if _, err := c.Keepone(ctx, n, "volume", "snapshot", "remove", harness.Service, name); err != nil {
				return err
			}
		}
	}
	left, err := harness.Sh(ctx, n, "ls /run/keepone/services/one/frozen 2>/dev/null; ps -eo args | grep -c '^keepone-release-call'; true")
	if err == nil && left != "0" {
		err = fmt.Errorf("left on the node: %s", left)
	}
	return err
}

// manySnapshots shows that keepone's limit is the kernel's. The kernel maps an image with that many
// snapshots, and keepone adds none. With one more, status says why the service can't start.
func manySnapshots(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	stop := []string{"service", "stop", harness.Service, "--yes"}
	if _, err := c.Keepone(ctx, n, stop...); err != nil {
		return err
	}
	for i := range ceph.MappableSnapshots {
		if _, err := c.RBD(ctx, "snap", "create", "--no-progress", fmt.Sprintf("%s@s%d", harness.Image, i)); err != nil {
			return err
		}
	}
	if _, err := c.Keepone(ctx, n, "service", "start", harness.Service); err != nil {
		return err
	}
	out, err := c.Keepone(ctx, n, "volume", "snapshot", harness.Service, "--name", "last")
	if err == nil {
		return errors.New("keepone has taken a snapshot that makes the image unmappable")
	}
	if err := harness.Contains("the refusal", out, []string{"the kernel maps no image with more than 510"}); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, stop...); err != nil {
		return err
	}
	if _, err := c.RBD(ctx, "snap", "create", "--no-progress", harness.Image+"@foreign"); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "service", "start", harness.Service, "--no-wait"); err != nil {
		return err
	}
	if err := c.AwaitSaid(ctx, machines.StepLimit, n, harness.Look, "has 511 snapshots"); err != nil {
		return err
	}
	if _, err := c.RBD(ctx, "snap", "rm", "--no-progress", harness.Image+"@foreign"); err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, machines.StepLimit); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, stop...); err != nil {
		return err
	}
	for i := range ceph.MappableSnapshots { // the next case gets the same image
		if _, err := c.RBD(ctx, "snap", "rm", "--no-progress", fmt.Sprintf("%s@s%d", harness.Image, i)); err != nil {
			return err
		}
	}
	_, err = c.Keepone(ctx, n, "service", "start", harness.Service)
	return err
}

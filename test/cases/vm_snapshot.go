package cases

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/base/ceph"
)

func init() {
	addVM("kernel/snapshot", vmOne, snapshotOnKernel)
	addVM("kernel/many-snapshots", vmOne, manySnapshots)
}

// snapshotOnKernel takes a snapshot of a volume that the kernel has mapped, and rolls it back,
// without and with a cache. No process, mapping or frozen file system is left.
func snapshotOnKernel(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	for _, cache := range []bool{false, true} {
		if cache {
			if err := errors.Join(c.wantCache(ctx), c.restarted(ctx, n, "working")); err != nil {
				return err
			}
		}
		states, err := c.snapshotBetween(ctx)
		if err != nil {
			return err
		}
		saved, err := c.rollBack(ctx, n, "x")
		if err != nil {
			return err
		}
		if err := errors.Join(states.present(ctx, false), states.savedOnce(ctx, c, saved)); err != nil {
			return fmt.Errorf("cache %t: %w", cache, err)
		}
		for _, name := range []string{"x", saved} {
			if _, err := c.keepone(ctx, n, "volume", "snapshot", "remove", service, name); err != nil {
				return err
			}
		}
	}
	left, err := sh(ctx, n, "ls /run/keepone/services/one/frozen 2>/dev/null; ps -eo args | grep -c '^keepone-release-call'; true")
	if err == nil && left != "0" {
		err = fmt.Errorf("left on the node: %s", left)
	}
	return err
}

// savedOnce rolls back to the state that a rollback has kept, which has all records.
func (s twoStates) savedOnce(ctx context.Context, c *cluster, saved string) error {
	again, err := c.rollBack(ctx, c.Node(1), saved)
	if err != nil {
		return err
	}
	if _, err := c.keepone(ctx, c.Node(1), "volume", "snapshot", "remove", service, again); err != nil {
		return err
	}
	return s.present(ctx, true)
}

// manySnapshots shows that keepone's limit is the kernel's. The kernel maps an image with that many
// snapshots, and keepone adds none. With one more, status says why the service can't start.
func manySnapshots(ctx context.Context, c *cluster) error {
	n := c.Node(1)
	stop := []string{"service", "stop", service, "--yes"}
	if _, err := c.keepone(ctx, n, stop...); err != nil {
		return err
	}
	for i := range ceph.MappableSnapshots {
		if _, err := c.RBD(ctx, "snap", "create", "--no-progress", fmt.Sprintf("%s@s%d", image, i)); err != nil {
			return err
		}
	}
	if _, err := c.keepone(ctx, n, "service", "start", service); err != nil {
		return err
	}
	out, err := c.keepone(ctx, n, "volume", "snapshot", service, "--name", "last")
	if err == nil {
		return errors.New("keepone has taken a snapshot that makes the image unmappable")
	}
	if err := contains("the refusal", out, []string{"the kernel maps no image with more than 510"}); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, stop...); err != nil {
		return err
	}
	if _, err := c.RBD(ctx, "snap", "create", "--no-progress", image+"@foreign"); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, "service", "start", service, "--no-wait"); err != nil {
		return err
	}
	if err := c.awaitSaid(ctx, vmStep, n, look, "has 511 snapshots"); err != nil {
		return err
	}
	if _, err := c.RBD(ctx, "snap", "rm", "--no-progress", image+"@foreign"); err != nil {
		return err
	}
	if err := c.awaitRunning(ctx, vmStep); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, n, stop...); err != nil {
		return err
	}
	for i := range ceph.MappableSnapshots { // the next case gets the same image
		if _, err := c.RBD(ctx, "snap", "rm", "--no-progress", fmt.Sprintf("%s@s%d", image, i)); err != nil {
			return err
		}
	}
	_, err = c.keepone(ctx, n, "service", "start", service)
	return err
}

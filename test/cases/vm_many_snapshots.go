package cases

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/ceph"
)

func init() { addVM("kernel/many-snapshots", vmOne, manySnapshots) }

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

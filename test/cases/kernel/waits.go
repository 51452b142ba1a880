package kernel

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// The kernel gives a request to Ceph 60 s, and looks for late ones every 5 s.
const beyondRequest = 80 * time.Second

func poolFull(ctx context.Context, c *harness.Cluster) error {
	return errors.Join(c.SetFull(ctx, true), harness.Await(ctx, machines.StepLimit, "a full pool", func() error {
		out, err := c.Ceph(ctx, "osd", "pool", "ls", "detail", "-f", "json")
		if err == nil && !strings.Contains(out, ",full") {
			err = errors.New("no pool has the flag")
		}
		return err
	}))
}

func poolRoomy(ctx context.Context, c *harness.Cluster) error { return c.SetFull(ctx, false) }

func cephAway(ctx context.Context, c *harness.Cluster) error {
	_, err := harness.Sh(ctx, c.Node(1), "ip route add blackhole "+lab.LabAddress)
	return err
}

func cephBack(ctx context.Context, c *harness.Cluster) error {
	_, err := harness.Sh(ctx, c.Node(1), "ip route del blackhole "+lab.LabAddress)
	return err
}

// waitsFor has Ceph accept no writes for longer than the kernel's limit for a request. The service
// waits, and continues with the same mapping. Nothing that it wrote is missing, though each request
// failed once (I8). The case runs in maintenance mode, because a front-end that hangs may be
// restarted otherwise.
func waitsFor(ctx context.Context, c *harness.Cluster, bad, repair func(context.Context, *harness.Cluster) error) error {
	n, epoch, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, n, "maintenance", "on", "--for", "30m"); err != nil {
		return err
	}
	before, err := machines.Mapping(ctx, n)
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	err = bad(ctx, c)
	if err == nil {
		err = harness.Pass(ctx, beyondRequest)
	}
	if err := errors.Join(err, repair(ctx, c)); err != nil {
		return err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return fmt.Errorf("it does not continue: %w", err)
	}
	if ways, err := harness.Sh(ctx, n, "dmsetup status --target multipath"); err != nil || !strings.Contains(ways, " F 1 ") {
		return errors.Join(err, fmt.Errorf("no request failed, so this shows nothing: %s", ways))
	}
	if _, err := c.Keepone(ctx, n, "maintenance", "off"); err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, machines.FormLimit); err != nil {
		return err
	}
	after, err := machines.Mapping(ctx, n)
	if err == nil && after != before {
		err = fmt.Errorf("the mapping was %s, is %s", before, after)
	}
	client.Stop()
	verdict, verifyErr := client.Verify(ctx)
	return errors.Join(err, verifyErr, harness.NothingLost(verdict), c.StaysAt(ctx, n, epoch))
}

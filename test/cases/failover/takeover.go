package failover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// stoppedHolder suspends every process of the holder, waits for the failover, and resumes the old
// holder. Its writes in progress must fail, and no byte of them may reach the image (I6).
func stoppedHolder(ctx context.Context, c *harness.Cluster) error {
	late, err := c.WriteLate(ctx)
	if err != nil {
		return err
	}
	t, err := c.FailOver(ctx, harness.TakeoverBound, harness.Hang)
	if err != nil {
		return err
	}
	if err := errors.Join(harness.NothingLost(t.Verdict), harness.Explained(t, "storage")); err != nil {
		return err
	}
	before, err := c.ReadRecords(ctx, c.Address)
	if err != nil {
		return err
	}
	if err := t.From.Continue(ctx); err != nil {
		return err
	}
	// The resumed node must stop its container, and the service must stay where it is.
	if err := errors.Join(late.Refused(ctx, t.To), c.AwaitContained(ctx, t.From), c.SameRecords(ctx, before, t.To)); err != nil {
		return err
	}
	// It is a KVM host too, so it has to reach the next holder.
	return errors.Join(c.NothingLate(ctx), harness.Await(ctx, 10*time.Second, "an answer of the front-end to "+t.From.Name, func() error {
		_, err := t.From.Exec(ctx, "busybox", "ping", "-c1", "-W1", c.Address)
		return err
	}))
}

// ipv6Failover loses the holder while a client has its old address in the neighbour cache. The new
// holder's unsolicited neighbour advertisement corrects it without a query.
func ipv6Failover(ctx context.Context, c *harness.Cluster) error {
	mac, err := c.Neighbour(c.Address)
	if err != nil || mac == nil {
		return errors.Join(fmt.Errorf("%s answered and is no neighbour", c.Address), err)
	}
	wrong := net.HardwareAddr{2, 0, 0, 0, 0, 0x99}
	if err := c.ExpectTakeover(ctx, "bmc-off", func(ctx context.Context, n *lab.Node) error {
		return errors.Join(n.PowerCut(ctx), c.SetNeighbour(c.Address, wrong))
	}); err != nil {
		return err
	}
	now, err := c.Neighbour(c.Address)
	if err == nil && now.String() != mac.String() {
		err = fmt.Errorf("the client sends to %s, the service is at %s", now, mac)
	}
	holder, _, err2 := c.Holder(ctx, c.AnyUp())
	if err := errors.Join(err, err2); err != nil {
		return err
	}
	return c.Inside(ctx, holder, "/bin/sh", "-c", "ip -6 route | busybox grep -q '^default via "+harness.Gateway6+" '")
}

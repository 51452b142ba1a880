package demo

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// demoSwitchTime is several leases long.
const demoSwitchTime = 10 * time.Second

// tellSwitchReboot blocks all ports for a while, and fails if anything restarts. It is the demo's last act, because keepone
// is more patient with a silent host for minutes afterwards.
func tellSwitchReboot(ctx context.Context, t harness.Narrator, all troupe, r *demoResult) error {
	c := all.keepones()
	if err := c.Recover(ctx); err != nil {
		return err
	}
	holder, client, err := c.BusyHolder(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	t.Say("rebooting the switch: for %.0f s no node reaches another node, a BMC or Ceph", demoSwitchTime.Seconds())
	began := time.Now()
	h, err := cloud.HarmOf(ctx, c.Nodes(), holder, func() error {
		return harness.InTurn(
			func() error {
				return harness.Each(c.Nodes(), func(n *lab.Node) error { return cloud.BlockPorts(ctx, n, demoSwitchTime) })
			},
			func() error { _, err := client.AwaitAck(ctx, time.Now(), harness.TakeoverBound); return err },
			func() error {
				return errors.Join(c.AwaitOnline(ctx, harness.FormLimit), c.AwaitRunning(ctx, harness.FormLimit))
			},
		)
	})
	if h != (cloud.Harm{}) {
		err = errors.Join(fmt.Errorf("%w: the switch has rebooted: %s", lab.ErrBroken, h), err)
	}
	if err != nil {
		return err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	if err := errors.Join(err, harness.NothingLost(verdict)); err != nil {
		return err
	}
	r.SwitchPauseSeconds = client.GapAround(began).Length().Seconds()
	t.Say("nothing has restarted: the same process answers on %s after a pause of %.1f s, and no node was powered off", holder.Name, r.SwitchPauseSeconds)
	return nil
}

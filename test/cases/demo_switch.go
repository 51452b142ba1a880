package cases

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// demoSwitchTime is several leases long.
const demoSwitchTime = 10 * time.Second

// tellSwitchReboot blocks all ports for a while, and fails if anything restarts. It is the demo's last act, because keepone
// is more patient with a silent host for minutes afterwards.
func tellSwitchReboot(ctx context.Context, t teller, all troupe, r *demoResult) error {
	c, isAlone := all.(*cluster)
	if !isAlone {
		t.say("the switch is not rebooted, because Pacemaker stops its resources when corosync loses its quorum")
		return nil
	}
	if err := c.recover(ctx); err != nil {
		return err
	}
	holder, client, err := c.busyHolder(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	t.say("rebooting the switch: for %.0f s no node reaches another node, a BMC or Ceph", demoSwitchTime.Seconds())
	began := time.Now()
	h, err := harmOf(ctx, c.Nodes(), holder, func() error {
		return steps(
			func() error {
				return each(c.Nodes(), func(n *lab.Node) error { return blockPorts(ctx, n, demoSwitchTime) })
			},
			func() error { _, err := client.AwaitAck(ctx, time.Now(), takeoverBound); return err },
			func() error { return errors.Join(c.awaitOnline(ctx, formLimit), c.awaitRunning(ctx, formLimit)) },
		)
	})
	if h != (harm{}) {
		err = errors.Join(fmt.Errorf("%w: the switch has rebooted: %s", lab.ErrBroken, h), err)
	}
	if err != nil {
		return err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	if err := errors.Join(err, nothingLost(verdict)); err != nil {
		return err
	}
	r.SwitchPauseSeconds = client.GapAround(began).Length().Seconds()
	t.say("nothing has restarted: the same process answers on %s after a pause of %.1f s, and no node was powered off", holder.Name, r.SwitchPauseSeconds)
	return nil
}

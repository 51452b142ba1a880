package cases

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("fence/switch-reboot", kind{edit: bmcAlone}, switchReboots)
}

// away is long enough for every lease to end and every node to count as down. A switch takes at
// least that long to reboot.
const away = 10 * time.Second

// switchReboots takes all links of all nodes down and up, first at once and then one after the
// other, the holder's last.
func switchReboots(ctx context.Context, c *cluster) error {
	for _, apart := range []time.Duration{0, 2500 * time.Millisecond} {
		powerOffs, err := c.switchReboot(ctx, apart)
		if err != nil {
			return fmt.Errorf("ports %s apart: %w", apart, err)
		}
		if powerOffs > 0 {
			return fmt.Errorf("ports %s apart: %d power-offs", apart, powerOffs)
		}
	}
	return nil
}

// switchReboot cuts the network of all nodes for a while, with a client at work, and returns the
// number of power-off orders. The front-end must come back without help, with all acknowledged
// records.
func (c *cluster) switchReboot(ctx context.Context, apart time.Duration) (powerOffs int, err error) {
	holder, client, err := c.busyHolder(ctx)
	if err != nil {
		return 0, err
	}
	defer client.Stop()
	before := c.offOrders()
	for _, n := range c.Nodes() {
		err = errors.Join(err, n.Isolate(ctx, lab.AllLinks, lab.BothWays))
	}
	if err != nil {
		return 0, err
	}
	if err := pass(ctx, away); err != nil {
		return 0, err
	}
	for _, n := range append(c.others(holder), holder) {
		if err := errors.Join(n.Heal(ctx), pass(ctx, apart)); err != nil {
			return 0, err
		}
	}
	healed := time.Now()
	if _, err := client.AwaitAck(ctx, healed, takeoverBound); err != nil {
		return 0, fmt.Errorf("the front-end did not come back: %w", err)
	}
	c.Logf("ports %s apart: answers %.1f s after the last", apart, time.Since(healed).Seconds())
	client.Stop()
	v, err := client.Verify(ctx)
	return c.offOrders() - before, errors.Join(err, nothingLost(v), c.awaitOnline(ctx, formLimit), c.awaitRunning(ctx, formLimit))
}

// offOrders counts the power-off orders of all BMCs.
func (c *cluster) offOrders() int {
	all := 0
	for _, n := range c.Nodes() {
		all += n.BMC().OffOrders()
	}
	return all
}

// measureSwitchReboot counts power-off orders. There must be none.
func measureSwitchReboot(ctx context.Context, c *cluster) (sample, error) {
	if err := c.awaitSettled(ctx); err != nil {
		return sample{}, err
	}
	powerOffs, err := c.switchReboot(ctx, time.Second)
	if err == nil && powerOffs > 0 {
		err = fmt.Errorf("%d power-offs", powerOffs)
	}
	return sample{Value: float64(powerOffs)}, err
}

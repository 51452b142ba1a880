package harness

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// Away is long enough for every lease to end and every node to count as down. A switch takes at
// least that long to reboot.
const Away = 10 * time.Second

// SwitchReboot cuts the network of all nodes for a while, with a client at work, and returns the
// number of power-off orders. The front-end must come back without help, with all acknowledged
// records.
func (c *Cluster) SwitchReboot(ctx context.Context, apart time.Duration) (powerOffs int, err error) {
	holder, client, err := c.BusyHolder(ctx)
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
	if err := Pass(ctx, Away); err != nil {
		return 0, err
	}
	for _, n := range append(c.Others(holder), holder) {
		if err := errors.Join(n.Heal(ctx), Pass(ctx, apart)); err != nil {
			return 0, err
		}
	}
	healed := time.Now()
	if _, err := client.AwaitAck(ctx, healed, TakeoverBound); err != nil {
		return 0, fmt.Errorf("the front-end did not come back: %w", err)
	}
	c.Logf("ports %s apart: answers %.1f s after the last", apart, time.Since(healed).Seconds())
	client.Stop()
	v, err := client.Verify(ctx)
	return c.offOrders() - before, errors.Join(err, NothingLost(v), c.AwaitOnline(ctx, FormLimit), c.AwaitRunning(ctx, FormLimit))
}

// offOrders counts the power-off orders of all BMCs.
func (c *Cluster) offOrders() int {
	all := 0
	for _, n := range c.Nodes() {
		all += n.BMC().OffOrders()
	}
	return all
}

// MeasureSwitchReboot counts power-off orders. There must be none.
func MeasureSwitchReboot(ctx context.Context, c *Cluster) (Sample, error) {
	if err := c.AwaitSettled(ctx); err != nil {
		return Sample{}, err
	}
	powerOffs, err := c.SwitchReboot(ctx, time.Second)
	if err == nil && powerOffs > 0 {
		err = fmt.Errorf("%d power-offs", powerOffs)
	}
	return Sample{Value: float64(powerOffs)}, err
}

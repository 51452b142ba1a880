package failover

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// In these cases the kernel of a paused old holder has the service's MAC and IP addresses.

func clientsFindTheNewHolder(lose func(context.Context, *lab.Node) error) func(context.Context, *harness.Cluster) error {
	return func(ctx context.Context, c *harness.Cluster) error {
		t, err := c.FailOver(ctx, harness.TakeoverBound, lose)
		if err != nil {
			return err
		}
		mac, err := c.Neighbour(c.Address)
		if err != nil {
			return err
		}
		return harness.InTurn(
			func() error { return t.From.Heal(ctx) },
			func() error { return expectConnections(ctx, c) },
			func() error { return expectSwitchCorrected(ctx, mac, t) },
			func() error { return errors.Join(t.From.Continue(ctx), c.AwaitContained(ctx, t.From)) },
		)
	}
}

// expectConnections opens many connections to the front-end. A few may fail, because the old kernel also sends frames
// without being queried.
func expectConnections(ctx context.Context, c *harness.Cluster) error {
	const (
		calls     = 600
		tolerated = calls / 25
		interval  = 37 * time.Millisecond // not in step with the probes
	)
	var calling sync.WaitGroup
	var failed atomic.Int32
	for range calls {
		calling.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			if _, err := lab.CallOned(ctx, c.Address, harness.Session, "one.system.version"); err != nil {
				failed.Add(1)
			}
		})
		_ = harness.Pass(ctx, interval) // the remaining calls fail at once
	}
	calling.Wait()
	c.Printf("%d of %d new connections failed", failed.Load(), calls)
	if failed.Load() > tolerated {
		return fmt.Errorf("%d of %d new connections failed, expected at most %d", failed.Load(), calls, tolerated)
	}
	return nil
}

// expectSwitchCorrected moves the MAC address to the old holder's port, as a frame from there does, and waits until the
// switch has learned the new holder's port again.
func expectSwitchCorrected(ctx context.Context, mac net.HardwareAddr, t harness.Takeover) error {
	for range 5 {
		if err := t.From.AttractTraffic(mac); err != nil {
			return err
		}
		if err := harness.Await(ctx, 2*time.Second, "an announcement of "+t.To.Name, func() error { return t.To.GetsTraffic(mac) }); err != nil {
			return err
		}
	}
	return nil
}

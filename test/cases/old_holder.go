package cases

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

// In these cases the kernel of a paused old holder has the service's MAC and IP addresses.
func init() {
	add("old-holder/paused", kind{}, clientsFindTheNewHolder(hang))
	add("old-holder/port-opens-late", kind{}, clientsFindTheNewHolder(func(ctx context.Context, n *lab.Node) error {
		return errors.Join(n.Pause(ctx), n.Isolate(ctx, lab.AllLinks, lab.BothWays))
	}))
}

func clientsFindTheNewHolder(lose func(context.Context, *lab.Node) error) func(context.Context, *cluster) error {
	return func(ctx context.Context, c *cluster) error {
		t, err := c.failOver(ctx, takeoverBound, lose)
		if err != nil {
			return err
		}
		mac, err := c.Neighbour(c.address)
		if err != nil {
			return err
		}
		return steps(
			func() error { return t.From.Heal(ctx) },
			func() error { return c.expectConnections(ctx) },
			func() error { return expectSwitchCorrected(ctx, mac, t) },
			func() error { return errors.Join(t.From.Continue(ctx), c.awaitContained(ctx, t.From)) },
		)
	}
}

// expectConnections opens many connections to the front-end. A few may fail, because the old kernel also sends frames
// without being queried.
func (c *cluster) expectConnections(ctx context.Context) error {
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
			if _, err := lab.CallOned(ctx, c.address, session, "one.system.version"); err != nil {
				failed.Add(1)
			}
		})
		_ = pass(ctx, interval) // the remaining calls fail at once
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
func expectSwitchCorrected(ctx context.Context, mac net.HardwareAddr, t takeover) error {
	for range 5 {
		if err := t.From.AttractTraffic(mac); err != nil {
			return err
		}
		if err := await(ctx, 2*time.Second, "an announcement of "+t.To.Name, func() error { return t.To.GetsTraffic(mac) }); err != nil {
			return err
		}
	}
	return nil
}

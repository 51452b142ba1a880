package failover

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// checkLink returns an error unless the container's link is up and its address is pinned to it, or neither.
func checkLink(ctx context.Context, n *lab.Node, wantUp bool) error {
	return harness.Await(ctx, 5*time.Second, "the container's link on "+n.Name, func() error {
		out, err := harness.Sh(ctx, n, "ip -o link show ko-"+harness.Service+" && bridge fdb show dev ko-"+harness.Service)
		isUp, isPinned := strings.Contains(out, ",UP"), strings.Contains(out, "static")
		if err == nil && (isUp != wantUp || isPinned != wantUp) {
			err = fmt.Errorf("up %t, pinned %t: %s", isUp, isPinned, out)
		}
		return err
	})
}

// pauseContinues takes the network of all nodes away, with a client at work, and kills the holder's guard meanwhile.
// The same container continues afterwards, and the status and the history report the pause.
func pauseContinues(ctx context.Context, c *harness.Cluster) error {
	holder, epoch, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	before, err := harness.ContainerInit(holder)
	if err != nil {
		return err
	}
	client, written, err := c.Writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	var paused time.Time
	var length time.Duration
	return harness.InTurn(
		func() error { return harness.AwaitMark(ctx, holder, "pausable") },
		func() error {
			return harness.Each(c.Nodes(), func(n *lab.Node) error { return harness.LoseLinks(ctx, n) })
		},
		func() error { return haltedByLease(ctx, c, holder, time.Now()) },
		func() error {
			paused = time.Now()
			return errors.Join(checkLink(ctx, holder, false), saysPaused(ctx, c, holder))
		},
		func() error {
			return errors.Join(holder.Kill(ctx, lab.Guard), harness.Pass(ctx, harness.Away), saysPaused(ctx, c, holder))
		},
		func() error { return harness.Each(c.Nodes(), func(n *lab.Node) error { return n.Heal(ctx) }) },
		func() error {
			err := harness.AwaitMark(ctx, holder, "resumed")
			length = time.Since(paused)
			return err
		},
		written,
		func() error { return errors.Join(checkLink(ctx, holder, true), pauseTold(ctx, c, length)) },
		func() error { return errors.Join(c.StaysAt(ctx, holder, epoch), harness.SameInit(holder, before)) },
	)
}

// saysPaused returns an error unless the status of a holder without a leader says that the service is paused.
func saysPaused(ctx context.Context, c *harness.Cluster, holder *lab.Node) error {
	return harness.Await(ctx, statusBound, "a status that says that the service is paused", func() error {
		out, err := c.Keepone(ctx, holder, "status", "--all")
		if err == nil {
			return fmt.Errorf("status without quorum ended with 0: %s", out)
		}
		return harness.Contains("status of "+holder.Name, out, []string{"is paused on " + holder.Name})
	})
}

// pauseTold checks that the history has the pause with its length.
func pauseTold(ctx context.Context, c *harness.Cluster, length time.Duration) error {
	if err := c.Told(ctx, "outage", "paused for"); err != nil {
		return err
	}
	e, err := c.LastEvent(ctx, c.AnyUp(), "outage")
	if err != nil {
		return err
	}
	const slack = 1.5 // seconds, for noticing the pause and its end on a busy machine
	if total := e.Phases["total"]; math.Abs(total-length.Seconds()) > slack {
		return fmt.Errorf("the history says that the pause took %.1f s, it was %.1f s", total, length.Seconds())
	}
	return c.Explains(ctx, c.AnyUp(), "outage", "paused for")
}

// pauseOnMachines takes the network of all machines away while the front-end writes through the kernel's client. That
// lasts longer than the lease and the watchdog together, and than the kernel's timeout of a request. No machine is
// reset, and the same container continues.
func pauseOnMachines(ctx context.Context, c *harness.Cluster) error {
	const switchAway = 90 * time.Second
	holder, epoch, err := c.Holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	// The record has the boot ID, the kind of the mapping, and the init with its start time.
	const readRecord = "cat /run/keepone/services/" + harness.Service + "/record.json"
	before, err := harness.Sh(ctx, holder, readRecord)
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	acknowledges := func() error {
		_, err := client.AwaitAck(ctx, time.Now(), machines.TakeoverLimit)
		return err
	}
	return harness.InTurn(
		func() error { return harness.Contains("the record", before, []string{`"krbd"`}) },
		func() error {
			return errors.Join(machines.AwaitWatchdog(ctx, c, holder), harness.AwaitMark(ctx, holder, "pausable"))
		},
		acknowledges,
		func() error {
			return harness.Each(c.Nodes(), func(n *lab.Node) error { return harness.LoseLinks(ctx, n) })
		},
		func() error { return c.PassOnNodes(ctx, switchAway) },
		func() error { return harness.Each(c.Nodes(), func(n *lab.Node) error { return n.Heal(ctx) }) },
		acknowledges,
		func() error {
			return errors.Join(harness.AwaitMark(ctx, holder, "resumed"), c.AwaitRunning(ctx, machines.FormLimit))
		},
		func() error {
			after, err := harness.Sh(ctx, holder, readRecord)
			if err == nil && after != before {
				err = fmt.Errorf("the service was restarted: %s", after)
			}
			return errors.Join(err, c.StaysAt(ctx, holder, epoch))
		},
		func() error {
			client.Stop()
			verdict, err := client.Verify(ctx)
			return errors.Join(err, harness.NothingLost(verdict))
		},
	)
}

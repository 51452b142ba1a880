package cases

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("i5/pause-continues", kind{}, pauseContinues)
	addVM("pause", vmThree, pauseOnMachines)
}

const marksFile = "/run/keepone/services/" + service + "/marks"

// currentMarks prints the marks of the newest run, without its epoch and number.
const currentMarks = `run=$(tail -n 1 ` + marksFile + ` | cut -d' ' -f1,2); grep "^$run " ` + marksFile + ` | cut -d' ' -f3`

// awaitMark waits until the newest run on a node has a mark.
func awaitMark(ctx context.Context, n *lab.Node, mark string) error {
	return await(ctx, 10*time.Second, "the mark "+mark+" on "+n.Name, func() error {
		out, err := sh(ctx, n, currentMarks)
		return errors.Join(err, contains("the marks", out, []string{mark}))
	})
}

// checkLink returns an error unless the container's link is up and its address is pinned to it, or neither.
func checkLink(ctx context.Context, n *lab.Node, wantUp bool) error {
	return await(ctx, 5*time.Second, "the container's link on "+n.Name, func() error {
		out, err := sh(ctx, n, "ip -o link show ko-"+service+" && bridge fdb show dev ko-"+service)
		isUp, isPinned := strings.Contains(out, ",UP"), strings.Contains(out, "static")
		if err == nil && (isUp != wantUp || isPinned != wantUp) {
			err = fmt.Errorf("up %t, pinned %t: %s", isUp, isPinned, out)
		}
		return err
	})
}

// pauseContinues takes the network of all nodes away, with a client at work, and kills the holder's guard meanwhile.
// The same container continues afterwards, and the status and the history report the pause.
func pauseContinues(ctx context.Context, c *cluster) error {
	holder, epoch, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	before, err := containerInit(holder)
	if err != nil {
		return err
	}
	client, written, err := c.writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	var paused time.Time
	var length time.Duration
	return inTurn(
		func() error { return awaitMark(ctx, holder, "pausable") },
		func() error { return each(c.Nodes(), func(n *lab.Node) error { return loseLinks(ctx, n) }) },
		func() error { return c.haltedByLease(ctx, holder, time.Now()) },
		func() error {
			paused = time.Now()
			return errors.Join(checkLink(ctx, holder, false), c.saysPaused(ctx, holder))
		},
		func() error {
			return errors.Join(holder.Kill(ctx, lab.Guard), pass(ctx, away), c.saysPaused(ctx, holder))
		},
		func() error { return each(c.Nodes(), func(n *lab.Node) error { return n.Heal(ctx) }) },
		func() error {
			err := awaitMark(ctx, holder, "resumed")
			length = time.Since(paused)
			return err
		},
		written,
		func() error { return errors.Join(checkLink(ctx, holder, true), c.pauseTold(ctx, length)) },
		func() error { return errors.Join(c.staysAt(ctx, holder, epoch), sameInit(holder, before)) },
	)
}

func sameInit(n *lab.Node, before int) error {
	after, err := containerInit(n)
	if err == nil && after != before {
		err = fmt.Errorf("the container on %s was restarted", n.Name)
	}
	return err
}

// saysPaused returns an error unless the status of a holder without a leader says that the service is paused.
func (c *cluster) saysPaused(ctx context.Context, holder *lab.Node) error {
	return await(ctx, statusBound, "a status that says that the service is paused", func() error {
		out, err := c.keepone(ctx, holder, "status", "--all")
		if err == nil {
			return fmt.Errorf("status without quorum ended with 0: %s", out)
		}
		return contains("status of "+holder.Name, out, []string{"is paused on " + holder.Name})
	})
}

// pauseTold checks that the history has the pause with its length.
func (c *cluster) pauseTold(ctx context.Context, length time.Duration) error {
	if err := c.told(ctx, "outage", "paused for"); err != nil {
		return err
	}
	e, err := c.lastEvent(ctx, c.anyUp(), "outage")
	if err != nil {
		return err
	}
	const slack = 1.5 // seconds, for noticing the pause and its end on a busy machine
	if total := e.Phases["total"]; math.Abs(total-length.Seconds()) > slack {
		return fmt.Errorf("the history says that the pause took %.1f s, it was %.1f s", total, length.Seconds())
	}
	return c.explains(ctx, c.anyUp(), "outage", "paused for")
}

// pauseOnMachines takes the network of all machines away while the front-end writes through the kernel's client. That
// lasts longer than the lease and the watchdog together, and than the kernel's timeout of a request. No machine is
// reset, and the same container continues.
func pauseOnMachines(ctx context.Context, c *cluster) error {
	const switchAway = 90 * time.Second
	holder, epoch, err := c.holder(ctx, c.Node(1))
	if err != nil {
		return err
	}
	// The record has the boot ID, the kind of the mapping, and the init with its start time.
	const readRecord = "cat /run/keepone/services/" + service + "/record.json"
	before, err := sh(ctx, holder, readRecord)
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.address)
	defer client.Stop()
	acknowledges := func() error {
		_, err := client.AwaitAck(ctx, time.Now(), vmTakeover)
		return err
	}
	return inTurn(
		func() error { return contains("the record", before, []string{`"krbd"`}) },
		func() error { return errors.Join(c.awaitWatchdog(ctx, holder), awaitMark(ctx, holder, "pausable")) },
		acknowledges,
		func() error { return each(c.Nodes(), func(n *lab.Node) error { return loseLinks(ctx, n) }) },
		func() error { return pass(ctx, switchAway) },
		func() error { return each(c.Nodes(), func(n *lab.Node) error { return n.Heal(ctx) }) },
		acknowledges,
		func() error { return errors.Join(awaitMark(ctx, holder, "resumed"), c.awaitRunning(ctx, vmFormLimit)) },
		func() error {
			after, err := sh(ctx, holder, readRecord)
			if err == nil && after != before {
				err = fmt.Errorf("the service was restarted: %s", after)
			}
			return errors.Join(err, c.staysAt(ctx, holder, epoch))
		},
		func() error {
			client.Stop()
			verdict, err := client.Verify(ctx)
			return errors.Join(err, nothingLost(verdict))
		},
	)
}

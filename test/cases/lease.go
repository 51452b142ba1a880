package cases

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("quorum-lost-and-back", kind{}, quorumLost)
	add("i5/lease-end-contained", kind{}, leaseEnd)
	add("i5/guard-killed", kind{}, guardKilled)
}

// quorumLost stops the daemons of all other nodes for longer than a lease. The holder stops the
// service. When the daemons are back, the service runs again with all acknowledged records.
func quorumLost(ctx context.Context, c *cluster) error {
	holder, epoch, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	client, written, err := c.writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	others := slices.DeleteFunc(slices.Clone(c.Nodes()), func(n *lab.Node) bool { return n == holder })
	if err := each(others, func(n *lab.Node) error { return n.Stop(ctx, lab.Daemon) }); err != nil {
		return err
	}
	if err := c.containedByLease(ctx, holder, time.Now()); err != nil {
		return err
	}
	stopped := time.Now()
	if err := c.saysStopped(ctx, holder); err != nil {
		return err
	}
	out, err := c.keepone(ctx, holder, "status")
	if err == nil || !strings.Contains(strings.ToLower(out), "quorum") {
		return fmt.Errorf("status without quorum does not say so: %s", out)
	}
	if err := each(others, func(n *lab.Node) error { return n.Start(ctx, lab.Daemon) }); err != nil {
		return err
	}
	if err := c.awaitAnew(ctx, takeoverBound, epoch); err != nil {
		return err
	}
	return errors.Join(c.outageTold(ctx, stopped), written())
}

// awaitContained waits until a node that was suspended has no process of the service.
func (c *cluster) awaitContained(ctx context.Context, n *lab.Node) error {
	return await(ctx, 8*time.Second, "containment on "+n.Name, func() error {
		if populated(n) {
			return errors.New("the cgroup is populated")
		}
		return nil
	})
}

const (
	lease = 3 * time.Second // the default
	// busyMachine is the allowance for a busy machine: the guard, its restart and the kill need
	// processor time too. On a quiet machine it takes 0.1 s. The leader itself adds 0.3 s to the
	// lease.
	busyMachine = 800 * time.Millisecond
)

// containedByLease checks that a node stops its service when its lease ends (I5). No heartbeat
// after cut is acknowledged, so nothing of the service may run one lease later. It must not stop
// much earlier either: then the guard would have lost its state.
func (c *cluster) containedByLease(ctx context.Context, n *lab.Node, cut time.Time) error {
	for populated(n) {
		if time.Since(cut) > 3*lease {
			break
		}
		if err := pass(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
	took := time.Since(cut)
	c.Logf("%s: contained %s after the last heartbeat that could be acknowledged", n.Name, took)
	if took < lease/2 || took > lease+busyMachine {
		return fmt.Errorf("%s was contained %s after the last heartbeat that could be acknowledged, expected %s and at most %s more", n.Name, took, lease, busyMachine)
	}
	return nil
}

// cutLinks isolates a node, and returns when that is done.
func cutLinks(ctx context.Context, n *lab.Node) (time.Time, error) {
	err := errors.Join(n.Isolate(ctx, 0, lab.BothWays), n.Isolate(ctx, 1, lab.BothWays))
	return time.Now(), err
}

// leaseEnd isolates the holder while its daemon is stopped: the guard alone must stop the service
// (I5).
func leaseEnd(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	if err := holder.Stop(ctx, lab.Daemon); err != nil {
		return err
	}
	cut, err := cutLinks(ctx, holder)
	if err != nil {
		return err
	}
	if err := c.containedByLease(ctx, holder, cut); err != nil {
		return err
	}
	_, err = c.awaitHolder(ctx, takeoverBound, holder)
	return err
}

// guardKilled kills the guard in a healthy cluster, which has no effect. Then it isolates the node
// and kills the guard repeatedly, the last time just before the end of the lease. Each new guard
// must know the deadline and keep it (I5).
func guardKilled(ctx context.Context, c *cluster) error {
	if err := c.undisturbed(ctx, 4*time.Second, func(ctx context.Context, n *lab.Node) error { return n.Kill(ctx, lab.Guard) }); err != nil {
		return err
	}
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	cut, err := cutLinks(ctx, holder)
	if err != nil {
		return err
	}
	for last := false; !last && populated(holder); {
		left := lease - 50*time.Millisecond - time.Since(cut)
		last = left <= 0
		if err := errors.Join(holder.Kill(ctx, lab.Guard), pass(ctx, min(left, 400*time.Millisecond))); err != nil {
			return err
		}
	}
	return c.containedByLease(ctx, holder, cut)
}

// statusBound is how soon status must be right.
const statusBound = 2 * time.Second

// saysStopped returns an error unless the status of a holder without a leader says that its guard
// stopped the service.
func (c *cluster) saysStopped(ctx context.Context, holder *lab.Node) error {
	return await(ctx, statusBound, "a status that says that the guard stopped the service", func() error {
		out, err := c.keepone(ctx, holder, "status", "--all")
		if err == nil {
			return fmt.Errorf("status without quorum ended with 0: %s", out)
		}
		return contains("status of "+holder.Name, out, []string{"no leader renewed its lease"})
	})
}

// outageTold checks that the history says how long users waited since the service was stopped.
func (c *cluster) outageTold(ctx context.Context, stopped time.Time) error {
	waited := time.Since(stopped)
	if err := c.told(ctx, "outage", "users waited"); err != nil {
		return err
	}
	e, err := c.lastEvent(ctx, c.anyUp(), "outage")
	if err != nil {
		return err
	}
	const slack = 1.5 // seconds, for reading the status on a busy machine
	if total := e.Phases["total"]; math.Abs(total-waited.Seconds()) > slack {
		err = fmt.Errorf("the history says that users waited %.1f s, it was %.1f s: %v", total, waited.Seconds(), e.Phases)
	}
	return errors.Join(err, c.explains(ctx, c.anyUp(), "started", "Users waited"))
}

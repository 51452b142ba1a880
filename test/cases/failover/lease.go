package failover

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// quorumLost stops the daemons of all other nodes for several leases. The guards consent, so clients notice nothing.
func quorumLost(ctx context.Context, c *harness.Cluster) error {
	return c.Undisturbed(ctx, time.Second, func(ctx context.Context, holder *lab.Node) error {
		return harness.InTurn(
			func() error { return harness.AwaitMark(ctx, holder, "pausable") },
			func() error {
				return harness.Each(c.Others(holder), func(n *lab.Node) error { return n.Stop(ctx, lab.Daemon) })
			},
			func() error { return harness.Pass(ctx, 3*lease) },
			func() error {
				out, err := c.Keepone(ctx, holder, "status")
				if err == nil || !strings.Contains(strings.ToLower(out), "quorum") {
					return fmt.Errorf("status without quorum does not say so: %s", out)
				}
				c.Logf("%s", out)
				return nil
			},
			func() error {
				return harness.Each(c.Others(holder), func(n *lab.Node) error { return n.Start(ctx, lab.Daemon) })
			},
			func() error { return c.AwaitOnline(ctx, harness.FormLimit) },
		)
	})
}

// executes reports whether a process of the service can run on a node now.
func executes(n *lab.Node) bool {
	path, err := n.LivePath("/sys/fs/cgroup/keepone/" + harness.Service + "/run/cgroup.freeze")
	if err != nil {
		return harness.Populated(n)
	}
	frozen, _ := os.ReadFile(path) // a cgroup that can't be read is not frozen
	return string(frozen) != "1\n" && harness.Populated(n)
}

const (
	lease = 3 * time.Second // the default
	// busyMachine is the allowance for a busy machine: the guard, its restart and the kill need
	// processor time too. On a quiet machine it takes 0.1 s. The leader itself adds 0.3 s to the
	// lease.
	busyMachine = 800 * time.Millisecond
)

// haltedByLease checks that a node pauses or kills its service when its lease ends (I5). No heartbeat
// after cut is acknowledged, so nothing of the service may run one lease later. It must not stop
// much earlier either: then the guard would have lost its state.
func haltedByLease(ctx context.Context, c *harness.Cluster, n *lab.Node, cut time.Time) error {
	for executes(n) {
		if time.Since(cut) > 3*lease {
			break
		}
		if err := harness.Pass(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
	took := time.Since(cut)
	c.Logf("%s: halted %s after the last heartbeat that could be acknowledged", n.Name, took)
	if took < lease/2 || took > lease+busyMachine {
		return fmt.Errorf("%s was halted %s after the last heartbeat that could be acknowledged, expected %s and at most %s more", n.Name, took, lease, busyMachine)
	}
	return nil
}

// cutLinks isolates a node, and returns when that is done.
func cutLinks(ctx context.Context, n *lab.Node) (time.Time, error) {
	err := errors.Join(n.Isolate(ctx, 0, lab.BothWays), n.Isolate(ctx, 1, lab.BothWays))
	return time.Now(), err
}

// leaseEnd isolates the holder while its daemon is stopped: the guard alone must pause the service, and kill
// it when it hears that the service has moved (I5).
func leaseEnd(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	if err := errors.Join(harness.AwaitMark(ctx, holder, "pausable"), holder.Stop(ctx, lab.Daemon)); err != nil {
		return err
	}
	cut, err := cutLinks(ctx, holder)
	if err != nil {
		return err
	}
	if err := errors.Join(haltedByLease(ctx, c, holder, cut), checkLink(ctx, holder, false)); err != nil {
		return err
	}
	if _, err := c.AwaitHolder(ctx, harness.TakeoverBound, holder); err != nil {
		return err
	}
	if err := errors.Join(holder.Heal(ctx), c.AwaitContained(ctx, holder)); err != nil {
		return err
	}
	marks, err := harness.Sh(ctx, holder, harness.CurrentMarks)
	if err == nil && strings.Contains(marks, "resumed") {
		err = fmt.Errorf("the old container has continued: %s", marks)
	}
	return err
}

// guardKilled kills the guard in a healthy cluster, which has no effect. Then it isolates the node
// and kills the guard repeatedly, the last time just before the end of the lease. Each new guard
// must know the deadline and keep it (I5).
func guardKilled(ctx context.Context, c *harness.Cluster) error {
	if err := c.Undisturbed(ctx, 4*time.Second, func(ctx context.Context, n *lab.Node) error { return n.Kill(ctx, lab.Guard) }); err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	cut, err := cutLinks(ctx, holder)
	if err != nil {
		return err
	}
	for last := false; !last && executes(holder); {
		left := lease - 50*time.Millisecond - time.Since(cut)
		last = left <= 0
		if err := errors.Join(holder.Kill(ctx, lab.Guard), harness.Pass(ctx, min(left, 400*time.Millisecond))); err != nil {
			return err
		}
	}
	return haltedByLease(ctx, c, holder, cut)
}

// statusBound is how soon status must be right.
const statusBound = 2 * time.Second

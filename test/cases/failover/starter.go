package failover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// pausedStarter suspends every process of a node while it starts the service, as soon as a file of
// the new activation exists: before the mapping, or after it and before the client's address is
// committed. Another node must take over, and the resumed node must do nothing.
func pausedStarter(ctx context.Context, c *harness.Cluster, file string) error {
	starter, epoch, err := startAndCatch(ctx, c, file)
	if err != nil {
		return err
	}
	if err := starter.Pause(ctx); err != nil {
		return err
	}
	to, err := c.AwaitHolder(ctx, harness.TakeoverBound, starter)
	if err != nil {
		return err
	}
	if _, now, err := c.Holder(ctx, to); err != nil || now <= epoch+1 {
		return errors.Join(err, fmt.Errorf("taken over at epoch %d, expected above %d", now, epoch+1))
	}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	if _, err := client.AwaitAck(ctx, time.Now(), 10*time.Second); err != nil {
		return err
	}
	if err := starter.Continue(ctx); err != nil {
		return err
	}
	if err := c.AwaitContained(ctx, starter); err != nil {
		return err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), 5*time.Second); err != nil {
		return fmt.Errorf("what woke disturbed the new holder: %w", err)
	}
	client.Stop()
	v, err := client.Verify(ctx)
	if err != nil {
		return err
	}
	now, _, err := c.Holder(ctx, to)
	if err == nil && now != to {
		err = fmt.Errorf("the service went on to %s", now.Name)
	}
	return errors.Join(err, harness.NothingLost(v), c.NothingLate(ctx))
}

// startAndCatch stops the service and starts it again. It returns the starting node as soon as a
// file of the new activation exists, and the epoch before.
func startAndCatch(ctx context.Context, c *harness.Cluster, file string) (*lab.Node, uint64, error) {
	_, epoch, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return nil, 0, err
	}
	if _, err := c.Keepone(ctx, c.AnyUp(), "service", "stop", harness.Service, "--yes"); err != nil {
		return nil, 0, err
	}
	caught := make(chan *lab.Node, len(c.Nodes()))
	ctx2, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	for _, n := range c.Nodes() {
		seen := watchStart(ctx2, c, n, file)
		go func() {
			if <-seen == nil {
				caught <- n
			}
		}()
	}
	if _, err := c.Keepone(ctx, c.AnyUp(), "service", "start", harness.Service, "--no-wait"); err != nil {
		return nil, 0, err
	}
	select {
	case n := <-caught:
		return n, epoch, nil
	case <-ctx2.Done():
		return nil, 0, fmt.Errorf("no new %s on any node", file)
	}
}

// watchStart reports when a file of a new activation exists.
func watchStart(ctx context.Context, c *harness.Cluster, n *lab.Node, file string) <-chan error {
	done := make(chan error, 1)
	live, err := n.LivePath(filepath.Join("/run/keepone/services", harness.Service))
	if err != nil {
		done <- err
		return done
	}
	old, _ := os.ReadFile(filepath.Join(live, file))
	go func() {
		deadline := time.Now().Add(15 * time.Second)
		for time.Now().Before(deadline) && ctx.Err() == nil {
			text, err := os.ReadFile(filepath.Join(live, file))
			if err == nil && string(text) != string(old) && complete(text) {
				done <- nil
				return
			}
			time.Sleep(time.Millisecond)
		}
		done <- fmt.Errorf("no new %s on %s", file, n.Name)
	}()
	return done
}

// complete reports whether there is a record, or a mapper that knows its client's address.
func complete(text []byte) bool {
	var m struct {
		Epoch   uint64
		Address string
	}
	return json.Unmarshal(text, &m) == nil && (m.Epoch > 0 || m.Address != "")
}

// stopsHere has an operator stop the service on a node with that node's means alone. It must end
// within the limit, with exit code 0 and the right output, and nothing of the service may run
// afterwards (I7).
func stopsHere(ctx context.Context, c *harness.Cluster, n *lab.Node, bound time.Duration, words ...string) error {
	began := time.Now()
	out, err := c.Keepone(ctx, n, "service", "stop", harness.Service, "--local", "--yes")
	runs, took := harness.Populated(n), time.Since(began)
	c.Logf("local stop took %s", took)
	if runs {
		err = errors.Join(err, fmt.Errorf("something of the service runs on %s after the stop: %s", n.Name, out))
	}
	if took > bound {
		err = errors.Join(err, fmt.Errorf("the stop took %s, expected %s at most", took, bound))
	}
	return errors.Join(err, harness.Contains("the stop", out, words))
}

// stopPausedStarter suspends the starter alone, then stops the service on that node. The stop must
// not wait for the starter, which must never continue (I7).
func stopPausedStarter(ctx context.Context, c *harness.Cluster) error {
	starter, _, err := startAndCatch(ctx, c, "record.json")
	if err != nil {
		return err
	}
	if _, err := starter.Exec(ctx, "sh", "-c", "for p in $(cat /sys/fs/cgroup/keepone/one/run/cgroup.procs); do kill -STOP $p; done"); err != nil {
		return err
	}
	if err := starter.Stop(ctx, lab.Daemon); err != nil {
		return err
	}
	if err := stopsHere(ctx, c, starter, 5*time.Second, "Done: "); err != nil {
		return err
	}
	out, err := starter.Exec(ctx, "sh", "-c", "grep -c ' /var/lib/keepone/volumes/one ' /proc/mounts || true")
	if err == nil && strings.TrimSpace(out) != "0" {
		return fmt.Errorf("mounts left on %s: %s", starter.Name, out)
	}
	return nil
}

package install

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// imageLocked has a client outside the cluster lock the image and hang. No node starts the service
// until an operator claims the image. After that the client can no longer write.
func imageLocked(ctx context.Context, c *harness.Cluster) error {
	_, written, err := c.Writing(ctx)
	if err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, c.Node(2), "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	stranger, err := lockByStranger(ctx, c)
	if err != nil {
		return err
	}
	words := []string{"is locked by " + lab.LabAddress, "keepone volume claim " + harness.Service}
	if err := c.AwaitSaid(ctx, harness.SaidBound, c.Node(2), harness.Look, words...); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, c.Node(2), "service", "start", harness.Service, "--no-wait"); err != nil {
		return err
	}
	if err := c.AwaitSaid(ctx, harness.SaidBound, c.Node(2), harness.Look, append(words, `"state": "blocked"`)...); err != nil {
		return err
	}
	if err := c.Told(ctx, "blocked", words...); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, c.Node(2), "volume", "claim", harness.Service, "--yes"); err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, harness.TakeoverBound); err != nil {
		return err
	}
	if err := stranger.Process.Signal(syscall.SIGCONT); err != nil {
		return fmt.Errorf("wake stranger: %w", err)
	}
	if err := stranger.Wait(); err == nil {
		return errors.New("the other client could still write after it was cut off")
	}
	return written()
}

// lockByStranger makes a client at the lab's own address take the image's lock, and suspends it
// there. It writes single bytes to the file system's boot block, which is not used.
func lockByStranger(ctx context.Context, c *harness.Cluster) (*exec.Cmd, error) {
	conf := filepath.Join(c.Work, "ceph", "ceph.conf")
	cmd := exec.CommandContext(ctx, "rbd", "-c", conf, "bench", harness.Image, "--io-type", "write", "--io-pattern", "seq",
		"--io-threads", "1", "--io-size", "1", "--io-total", "1000", "--rbd-cache=false", "--rbd-qos-iops-limit=20") // not finished before it is suspended
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start stranger: %w", err)
	}
	err := harness.Await(ctx, 10*time.Second, "the stranger's lock", func() error {
		out, err := c.RBD(ctx, "lock", "ls", harness.Image)
		if err == nil && !strings.Contains(out, lab.LabAddress) {
			err = errors.New("it has none")
		}
		return err
	})
	if err != nil {
		_ = cmd.Process.Kill()
		return nil, errors.Join(err, cmd.Wait())
	}
	return cmd, cmd.Process.Signal(syscall.SIGSTOP)
}

// bmcSwapped exchanges the addresses of two BMCs. The power reading of the wrong machine proves
// nothing, so the failover needs the storage proof. All BMCs have the same user and password;
// otherwise the login alone would fail.
func bmcSwapped(ctx context.Context, l *lab.Lab) error {
	for _, n := range l.Nodes() {
		n.BMC().User, n.BMC().Password = "oper", "operpw"
	}
	c, err := harness.Form(ctx, l)
	if err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	other := c.AnyUp(holder)
	holder.BMC().Swap(other.BMC())
	const swapped = "not this node's: check for swapped BMC addresses"
	if err := c.AwaitSaid(ctx, harness.SaidBound, other, harness.Doctor, swapped); err != nil {
		return err
	}
	if err := errors.Join(c.AwaitSaid(ctx, harness.SaidBound, other, harness.Look, swapped), c.Told(ctx, "problem", swapped)); err != nil {
		return err
	}
	if err := c.ExpectTakeover(ctx, "storage", harness.PowerCut); err != nil {
		return err
	}
	if !other.IsUp() {
		return fmt.Errorf("%s was powered off in place of %s", other.Name, holder.Name)
	}
	return nil
}

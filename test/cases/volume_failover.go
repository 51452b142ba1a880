package cases

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("volume/failover-during", kind{long: true}, failoverDuring)
	add("volume/restore-cut", kind{long: true}, restoreCut)
}

// failoverDuring cuts the holder's power in the middle of a rehearsal, a drill of a restore and a drain.
// The other long operations have cases of their own: volume/rollback-cut, backup-cut, restore-cut, grow,
// upgrade-lost and adopt-cut.
func failoverDuring(ctx context.Context, c *cluster) error {
	if err := c.backUp(ctx, c.anyUp(), "has a full backup", "--init"); err != nil {
		return err
	}
	for _, step := range []struct {
		name  string
		begin func(context.Context, *cluster, *lab.Node) error
	}{
		{"rehearsal", func(ctx context.Context, c *cluster, holder *lab.Node) error {
			_, err := c.endless(ctx, c.anyUp(holder))
			return err
		}},
		{"drill of a restore", func(ctx context.Context, c *cluster, holder *lab.Node) error {
			_, err := c.beginDrill(ctx, c.anyUp(holder))
			return err
		}},
		{"drain", func(ctx context.Context, c *cluster, holder *lab.Node) error {
			_, err := c.keepone(ctx, c.anyUp(holder), "drain", holder.Name, "--no-wait")
			return err
		}},
	} {
		c.Logf("== %s", step.name)
		t, err := c.failOver(ctx, takeoverBound, func(ctx context.Context, holder *lab.Node) error {
			return errors.Join(step.begin(ctx, c, holder), holder.PowerCut(ctx))
		})
		if err := errors.Join(err, nothingLost(t.Verdict)); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		if err := errors.Join(t.From.PowerOn(ctx), c.awaitOnline(ctx, formLimit)); err != nil {
			return err
		}
	}
	return nil
}

// restoreCut cuts the power of the node that restores the volume. No node starts the incomplete volume.
// The same command on another node replaces it, and all records of the backup are there.
func restoreCut(ctx context.Context, c *cluster) error {
	client, written, err := c.writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	first, second := c.Node(1), c.Node(2)
	if err := errors.Join(written(), c.backUp(ctx, first, "has a full backup", "--init")); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, first, "service", "stop", service, "--yes"); err != nil {
		return err
	}
	for _, args := range [][]string{{"snap", "purge", "--no-progress", image}, {"rm", "--no-progress", image}} {
		if _, err := c.RBD(ctx, args...); err != nil {
			return err
		}
	}
	restore := []string{"volume", "restore", service, "--from", backupFolder}
	r, err := c.start(ctx, first, restore...)
	if err != nil {
		return err
	}
	if err := c.suspendRestore(ctx, first); err != nil {
		return errors.Join(err, fmt.Errorf("it said: %s", r.Output()))
	}
	if err := errors.Join(first.PowerCut(ctx), c.awaitSaid(ctx, takeoverBound, second, look, `"fenced"`)); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, second, "service", "start", service, "--no-wait"); err != nil {
		return err
	}
	// Ceph lists the client of the lost node for half a minute.
	if err := c.awaitSaid(ctx, rehearseBound, second, look, "image rbd/one is incomplete", "keepone volume restore one"); err != nil {
		return err
	}
	if _, err := c.keepone(ctx, second, restore...); err != nil {
		return err
	}
	if err := c.awaitRunning(ctx, takeoverBound); err != nil {
		return err
	}
	v, err := client.Verify(ctx)
	return errors.Join(err, nothingLost(v))
}

// suspendRestore suspends the process that restores a volume when it has begun to fill the image. It lets
// the process run for a moment at a time, because the whole restore takes less than a second.
func (c *cluster) suspendRestore(ctx context.Context, n *lab.Node) error {
	ctx, cancel := context.WithTimeout(ctx, rehearseBound)
	defer cancel()
	helper := 0
	for helper == 0 && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
		helper = processOf(n, "keeponed\x00helper\x00volume")
	}
	for ctx.Err() == nil {
		if err := syscall.Kill(helper, syscall.SIGSTOP); err != nil {
			return fmt.Errorf("suspend the restore: %w", err)
		}
		if _, err := c.RBD(ctx, "image-meta", "get", image, "keepone.making"); err == nil {
			return nil
		}
		if err := syscall.Kill(helper, syscall.SIGCONT); err != nil {
			return fmt.Errorf("continue the restore: %w", err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return errors.New("the restore has not begun to fill the image")
}

package volume

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// oneSnapshot returns an error unless the image has the snapshot of the newest backup alone.
func oneSnapshot(ctx context.Context, c *harness.Cluster) error {
	names, err := c.Snapshots(ctx, c.AnyUp())
	if err == nil && (!strings.HasPrefix(names, "backup-") || strings.Contains(names, ",")) {
		err = fmt.Errorf("the snapshots are %q: expected that of the newest backup", names)
	}
	return err
}

// backupSchedule has the first backup made by schedule, on a node that is not the holder.
func backupSchedule(ctx context.Context, c *harness.Cluster) error {
	if err := c.AwaitSaid(ctx, harness.FormLimit, c.AnyUp(), harness.Look, `"to": "`+harness.BackupFolder+`"`, `"late": false`, `"failure": ""`, `"time": "20`); err != nil {
		return err
	}
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	made, err := filepath.Glob(c.Shared("keepone/" + harness.Service + "/*.json"))
	if err != nil || len(made) != 1 {
		return errors.Join(err, fmt.Errorf("there are %d backups", len(made)))
	}
	s, err := c.Status(ctx, holder)
	if err != nil {
		return err
	}
	if err := harness.AwaitLogged(ctx, harness.SaidBound, c.Named(s.Leader), lab.Daemon, "scheduled backup finished"); err != nil {
		return err
	}
	if harness.AwaitLogged(ctx, time.Second, c.Named(s.Leader), lab.Daemon, "scheduled backup finished", "node="+holder.Name+" ") == nil {
		return errors.New("the holder made the backup")
	}
	if err := c.EncryptBackups(ctx, holder); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, holder, "drill", "restore", harness.Service); err != nil { // from the place in the document
		return err
	}
	return oneSnapshot(ctx, c)
}

// backupCut cuts the holder's power during a backup, and kills another backup. The first continues on
// its node. Neither leaves a snapshot.
func backupCut(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	from := c.AnyUp(holder)
	if err := c.BackUp(ctx, from, "contains a full backup", "--init"); err != nil {
		return err
	}
	_, written, err := c.Writing(ctx)
	if err != nil {
		return err
	}
	if err := duringBackup(ctx, c, from, func(helper int) error {
		err := holder.PowerCut(ctx)
		if err == nil {
			_, err = c.AwaitHolder(ctx, harness.TakeoverBound, holder)
		}
		return errors.Join(err, syscall.Kill(helper, syscall.SIGCONT))
	}); err != nil {
		return err
	}
	if err := errors.Join(written(), oneSnapshot(ctx, c)); err != nil {
		return err
	}
	killed := duringBackup(ctx, c, from, func(helper int) error { return syscall.Kill(helper, syscall.SIGKILL) })
	if killed == nil {
		return errors.New("a backup whose process was killed is said to be done")
	}
	if err := oneSnapshot(ctx, c); err != nil {
		return err
	}
	return errors.Join(c.BackUp(ctx, from, "contains the changes since the last backup"), oneSnapshot(ctx, c))
}

// duringBackup makes a backup, and does something while its process is suspended and reads the image.
func duringBackup(ctx context.Context, c *harness.Cluster, n *lab.Node, do func(helper int) error) error {
	ctx, cancel := context.WithTimeout(ctx, harness.FormLimit)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := c.Keepone(ctx, n, "volume", "backup", harness.Service, "--to", harness.BackupFolder, "--full")
		ended <- err
	}()
	for ctx.Err() == nil {
		if begun, _ := filepath.Glob(c.Shared("keepone/" + harness.Service + "/*.partial")); len(begun) > 0 {
			break
		}
		time.Sleep(time.Millisecond)
	}
	helper := processOf(n, "keeponed\x00helper\x00backup\x00")
	if helper == 0 {
		return errors.Join(errors.New("no backup was found"), <-ended)
	}
	if err := syscall.Kill(helper, syscall.SIGSTOP); err != nil {
		return fmt.Errorf("suspend the backup: %w", err)
	}
	if err := do(helper); err != nil {
		return err
	}
	return <-ended
}

// restoreBound is for a restore on a busy machine. Ceph lists the client of a lost node for half a minute.
const restoreBound = 90 * time.Second

// restoreCut cuts the power of the node that restores the volume. No node starts the incomplete volume.
// The same command on another node replaces it, and all records of the backup are there.
func restoreCut(ctx context.Context, c *harness.Cluster) error {
	client, written, err := c.Writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	first, second := c.Node(1), c.Node(2)
	if err := errors.Join(written(), c.BackUp(ctx, first, "contains a full backup", "--init")); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, first, "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	for _, args := range [][]string{{"snap", "purge", "--no-progress", harness.Image}, {"rm", "--no-progress", harness.Image}} {
		if _, err := c.RBD(ctx, args...); err != nil {
			return err
		}
	}
	restore := []string{"volume", "restore", harness.Service, "--from", harness.BackupFolder}
	r, err := c.Start(ctx, first, restore...)
	if err != nil {
		return err
	}
	if err := suspendRestore(ctx, c, first); err != nil {
		return errors.Join(err, fmt.Errorf("it said: %s", r.Output()))
	}
	if err := errors.Join(first.PowerCut(ctx), c.AwaitSaid(ctx, harness.TakeoverBound, second, harness.Look, `"fenced"`)); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, second, "service", "start", harness.Service, "--no-wait"); err != nil {
		return err
	}
	// Ceph lists the client of the lost node for half a minute.
	if err := c.AwaitSaid(ctx, restoreBound, second, harness.Look, "image rbd/one is incomplete", "keepone volume restore one"); err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, second, restore...); err != nil {
		return err
	}
	if err := c.AwaitRunning(ctx, harness.TakeoverBound); err != nil {
		return err
	}
	v, err := client.Verify(ctx)
	return errors.Join(err, harness.NothingLost(v))
}

// suspendRestore suspends the process that restores a volume when it has begun to fill the image. It lets
// the process run for a moment at a time, because the whole restore takes less than a second.
func suspendRestore(ctx context.Context, c *harness.Cluster, n *lab.Node) error {
	ctx, cancel := context.WithTimeout(ctx, restoreBound)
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
		if _, err := c.RBD(ctx, "image-meta", "get", harness.Image, "keepone.making"); err == nil {
			return nil
		}
		if err := syscall.Kill(helper, syscall.SIGCONT); err != nil {
			return fmt.Errorf("continue the restore: %w", err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	return errors.New("the restore has not begun to fill the image")
}

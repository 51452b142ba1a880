package cases

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	add("volume/backup-cut", kind{}, backupCut)
	add("volume/backup-schedule", kind{edit: scheduleBackups}, backupSchedule)
	add("volume/restore-cut", kind{}, restoreCut)
}

// backupFolder is on a share that all nodes have mounted.
const backupFolder = lab.SharedFolder + "/keepone"

func (c *cluster) backUp(ctx context.Context, n *lab.Node, want string, args ...string) error {
	out, err := c.keepone(ctx, n, append([]string{"volume", "backup", service, "--to", backupFolder}, args...)...)
	if err != nil {
		return err
	}
	return contains("the backup", out, []string{want, "It was read back"})
}

// oneSnapshot returns an error unless the image has the snapshot of the newest backup alone.
func (c *cluster) oneSnapshot(ctx context.Context) error {
	names, err := c.snapshots(ctx, c.anyUp())
	if err == nil && (!strings.HasPrefix(names, "backup-") || strings.Contains(names, ",")) {
		err = fmt.Errorf("the snapshots are %q: expected that of the newest backup", names)
	}
	return err
}

// scheduleBackups adds a schedule to the cluster document, and prepares its directory.
func scheduleBackups(c *cluster) {
	c.document = strings.Replace(c.document, "[service.volume]", "[service.backup]\nto = \""+backupFolder+"\"\nevery = \"1h\"\n\n[service.volume]", 1)
	if _, err := backup.Prepare(c.Shared("keepone")); err != nil {
		c.Logf("prepare the directory for backups: %v", err) // the case then fails
	}
}

// backupSchedule has the first backup made by schedule, on a node that is not the holder.
func backupSchedule(ctx context.Context, c *cluster) error {
	if err := c.awaitSaid(ctx, formLimit, c.anyUp(), look, `"to": "`+backupFolder+`"`, `"late": false`, `"failure": ""`, `"time": "20`); err != nil {
		return err
	}
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	made, err := filepath.Glob(c.Shared("keepone/" + service + "/*.json"))
	if err != nil || len(made) != 1 {
		return errors.Join(err, fmt.Errorf("there are %d backups", len(made)))
	}
	s, err := c.status(ctx, holder)
	if err != nil {
		return err
	}
	if err := awaitLogged(ctx, saidBound, c.named(s.Leader), lab.Daemon, "scheduled backup finished"); err != nil {
		return err
	}
	if awaitLogged(ctx, time.Second, c.named(s.Leader), lab.Daemon, "scheduled backup finished", "node="+holder.Name+" ") == nil {
		return errors.New("the holder made the backup")
	}
	if _, err := c.keepone(ctx, holder, "drill", "restore", service); err != nil { // from the place in the document
		return err
	}
	return c.oneSnapshot(ctx)
}

// backupCut cuts the holder's power during a backup, and kills another backup. The first continues on
// its node. Neither leaves a snapshot.
func backupCut(ctx context.Context, c *cluster) error {
	holder, _, err := c.holder(ctx, c.anyUp())
	if err != nil {
		return err
	}
	from := c.anyUp(holder)
	if err := c.backUp(ctx, from, "contains a full backup", "--init"); err != nil {
		return err
	}
	_, written, err := c.writing(ctx)
	if err != nil {
		return err
	}
	if err := c.duringBackup(ctx, from, func(helper int) error {
		err := holder.PowerCut(ctx)
		if err == nil {
			_, err = c.awaitHolder(ctx, takeoverBound, holder)
		}
		return errors.Join(err, syscall.Kill(helper, syscall.SIGCONT))
	}); err != nil {
		return err
	}
	if err := errors.Join(written(), c.oneSnapshot(ctx)); err != nil {
		return err
	}
	killed := c.duringBackup(ctx, from, func(helper int) error { return syscall.Kill(helper, syscall.SIGKILL) })
	if killed == nil {
		return errors.New("a backup whose process was killed is said to be done")
	}
	if err := c.oneSnapshot(ctx); err != nil {
		return err
	}
	return errors.Join(c.backUp(ctx, from, "contains the changes since the last backup"), c.oneSnapshot(ctx))
}

// duringBackup makes a backup, and does something while its process is suspended and reads the image.
func (c *cluster) duringBackup(ctx context.Context, n *lab.Node, do func(helper int) error) error {
	ctx, cancel := context.WithTimeout(ctx, formLimit)
	defer cancel()
	ended := make(chan error, 1)
	go func() {
		_, err := c.keepone(ctx, n, "volume", "backup", service, "--to", backupFolder, "--full")
		ended <- err
	}()
	for ctx.Err() == nil {
		if begun, _ := filepath.Glob(c.Shared("keepone/" + service + "/*.partial")); len(begun) > 0 {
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
func restoreCut(ctx context.Context, c *cluster) error {
	client, written, err := c.writing(ctx)
	if err != nil {
		return err
	}
	defer client.Stop()
	first, second := c.Node(1), c.Node(2)
	if err := errors.Join(written(), c.backUp(ctx, first, "contains a full backup", "--init")); err != nil {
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
	if err := c.awaitSaid(ctx, restoreBound, second, look, "image rbd/one is incomplete", "keepone volume restore one"); err != nil {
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

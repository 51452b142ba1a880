//go:build cgo

package jobs

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/driver/restic"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/cephcli"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/backup/place"
	"github.com/keepone-ha/keepone/pkg/volume/progress"
)

// stallTimeout cancels an export that has received no data for this long, so that the next backup can begin.
const stallTimeout = 30 * time.Minute

// runBackup executes one BackupJob and prints a BackupNews line for each step.
func runBackup(ctx context.Context, stdin io.Reader, stdout io.Writer) error {
	signal.Ignore(unix.SIGHUP, unix.SIGPIPE) // the daemon may end before the job
	in, out := bufio.NewReader(stdin), json.NewEncoder(stdout)
	h := backupHelper{in: in, watchdog: newWatchdog()}
	h.say = func(news volume.BackupNews) {
		h.watchdog.feed()
		_ = out.Encode(news)
	}
	if err := helper.ReadOrder(in, &h.job); err != nil {
		return err
	}
	var err error
	if h.job.Place.IsDirectory() && !h.job.Encrypt {
		err = h.watchdog.run(func() error { return h.run(ctx) })
	} else {
		err = h.run(ctx)
	}
	switch {
	case errors.Is(err, errHung): // the next backup removes the snapshot
		text := fmt.Sprintf("the backup to %s has made no progress for %s: check that its share responds on this node", h.job.Place, hangTimeout)
		return json.NewEncoder(stdout).Encode(volume.BackupNews{Failure: &fault.Failure{Code: fault.CodeBackupTarget, Message: text}})
	case err != nil:
		last := volume.BackupNews{Failure: fault.AsFailure(err), Health: h.health}
		if h.taken != "" {
			last.Remove = []string{h.taken}
		}
		h.say(last)
	}
	return nil
}

type backupHelper struct {
	job    volume.BackupJob
	in     *bufio.Reader
	say    func(volume.BackupNews)
	taken  string         // snapshot that the daemon has taken for a backup that is not complete
	health *backup.Health // after the verification

	watchdog watchdog
}

func (h *backupHelper) step(format string, args ...any) {
	h.say(volume.BackupNews{Step: fmt.Sprintf(format, args...)})
}

// run makes one backup. The directory is locked meanwhile, for other nodes too.
func (h *backupHelper) run(ctx context.Context) error {
	job := h.job
	if job.PrepareOnly {
		prepared, err := h.prepare(ctx)
		if err != nil {
			return h.explain(err)
		}
		h.say(volume.BackupNews{Prepared: &prepared})
		return nil
	}
	source, err := backendFor(job.Volume).openBackupSource(job)
	if err != nil {
		return err
	}
	defer source.close()
	dir, err := h.open(ctx)
	if err == nil {
		_, err = h.ownBackups(ctx, dir) // before Lock, which would remove the owner's unfinished backup
	}
	if err != nil {
		return h.explain(err)
	}
	release, err := source.lock(ctx, dir.Ident())
	if err != nil {
		return err
	}
	defer release()
	unlock, err := dir.Lock(ctx, job.Service)
	if err != nil {
		return h.explain(err)
	}
	defer unlock()
	list, err := h.ownBackups(ctx, dir)
	if err != nil {
		return h.explain(err)
	}
	snapshots, err := source.snapshots(ctx)
	if err != nil {
		return err
	}
	policy := place.Policy(job.Place, backup.Policy{FullAfter: job.FullAfter, Keep: job.Keep})
	if !job.Volume.HasSnapshots() { // each backup is a full one
		policy.FullAfter = 0
	}
	if job.TidyOnly {
		h.say(volume.BackupNews{Remove: list.Next(dir.Ident(), snapshots, policy).Unused})
		return nil
	}
	list = h.verify(ctx, dir, list, source, snapshots)
	h.health = new(list.Health())
	plan := list.Next(dir.Ident(), snapshots, policy)
	if job.Full && plan.Base != "" {
		plan.Base, plan.Why = "", "as requested"
	}
	done, err := h.write(ctx, dir, list, plan, source)
	if err != nil {
		return err
	}
	file := done.File
	if job.Place.IsDirectory() {
		file = filepath.Join(job.Place.To, string(job.Service), file)
	}
	if policy.AllComplete {
		done.Base = ""
	}
	list = append(list, done)
	h.say(volume.BackupNews{
		Done:   &volume.BackupDone{Full: plan.Base == "", Time: done.Time, Bytes: done.Size, File: file},
		Remove: backup.Unused(dir.Ident(), append(snapshots, plan.Snapshot), plan.Snapshot),
		Health: new(list.Health()),
	})
	h.expire(ctx, dir, list.Expired(policy))
	return nil
}

// cephClient returns the client for Ceph's programs.
func cephClient(c storage.Ceph) cephcli.Client {
	return cephcli.Client{Conf: c.Conf, Keyring: c.Keyring, User: c.User, MonitorsFile: c.Monitors}
}

// write requests the snapshot from the daemon, and writes the backup.
func (h *backupHelper) write(ctx context.Context, dir backup.Store, list backup.List, plan backup.Plan, source backupSource) (backup.Backup, error) {
	job := h.job
	if !job.Volume.HasSnapshots() {
		plan.Why = "it has no snapshots"
	}
	if plan.Base == "" {
		h.step("back up the whole volume: %s", plan.Why)
	} else {
		h.step("back up what has changed since backup %d", plan.Number-1)
	}
	answer := volume.BackupGo{Taken: time.Now()}
	if job.Volume.HasSnapshots() {
		h.say(volume.BackupNews{Take: plan.Snapshot, Remove: plan.Unused})
		if err := helper.ReadOrder(h.in, &answer); err != nil {
			return backup.Backup{}, fmt.Errorf("wait for the snapshot: %w", err)
		}
		h.taken = plan.Snapshot
	}
	ctx, report, stop := h.watch(ctx, "the volume")
	defer stop()
	identity, err := h.ownVolume(ctx, dir, list, plan, source)
	if err != nil {
		return backup.Backup{}, h.explain(err)
	}
	written, err := dir.Write(ctx, backup.Backup{
		Service: job.Service, Number: plan.Number, Time: answer.Taken, Snapshot: plan.Snapshot, Base: plan.Base, Image: job.Volume.Name(),
		Document: h.document(), Cluster: job.Cluster, Volume: identity,
	}, func(ctx context.Context, w io.Writer) error {
		err := source.export(ctx, plan, w)
		if err != nil && ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	}, report)
	if err != nil {
		return written, h.explain(err)
	}
	h.taken = ""
	return written, nil
}

// watch returns a function that reports progress, and a context that is canceled when there is none for stallTimeout.
func (h *backupHelper) watch(ctx context.Context, source string) (watched context.Context, report func(backup.Progress), stop func()) {
	watched, cancel := context.WithCancelCause(ctx)
	stalled := time.AfterFunc(stallTimeout, func() { cancel(fmt.Errorf("no data came from %s for %s", source, stallTimeout)) })
	meter := progress.NewMeter()
	report = func(p backup.Progress) {
		stalled.Reset(stallTimeout)
		h.watchdog.feed()
		rate, isDue := meter.Count(p.Bytes)
		if !isDue {
			return
		}
		if p.Checks {
			h.step("%s read back, %s", terminal.Size(p.Bytes), rate)
		} else {
			h.step("%s written, at %s of the volume, %s", terminal.Size(p.Bytes), terminal.Size(p.Position), rate)
		}
	}
	return watched, report, func() {
		stalled.Stop()
		cancel(nil)
	}
}

// document returns the cluster document, or "" if it does not fit into a manifest.
func (h *backupHelper) document() string {
	encoded, _ := json.Marshal(h.job.Document) // a string can be encoded
	if len(encoded) > backup.MaxDocument {
		h.step("the cluster document exceeds %s, so the backup lacks it: save `keepone config show --document` yourself", terminal.Size(backup.MaxDocument))
		return ""
	}
	return h.job.Document
}

// expire removes old backups. A failure does not affect the new backup.
func (h *backupHelper) expire(ctx context.Context, dir backup.Store, expired []backup.Backup) {
	if err := dir.Remove(ctx, expired); err != nil {
		h.step("old backups are not removed: %s", place.Explain(h.job.Place, err))
	}
}

// explain returns the Failure for an error of the directory. Errors of Ceph stay as they are.
func (h *backupHelper) explain(err error) error {
	var failure *fault.Failure
	if errors.As(err, &failure) || errors.Is(err, cephcli.ErrDenied) || errors.Is(err, cephcli.ErrSilent) {
		return err
	}
	text := place.Explain(h.job.Place, err)
	if errors.Is(err, backup.ErrNotPrepared) || errors.Is(err, restic.ErrNone) {
		text += ". Prepare a new destination with --init"
	}
	if errors.Is(err, backup.ErrForeign) {
		text = fmt.Sprintf("%s is not used, because %v. Choose another destination. If this one should continue with the present cluster and volume, "+
			"run `keepone volume backup %s --claim` with it once", h.job.Place, err, h.job.Service)
	}
	return &fault.Failure{Code: fault.CodeBackupTarget, Message: text}
}

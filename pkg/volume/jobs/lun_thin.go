//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/blockfs"
	"github.com/keepone-ha/keepone/pkg/storage/lun"
	"github.com/keepone-ha/keepone/pkg/storage/rollback"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/progress"
	"github.com/keepone-ha/keepone/pkg/volume/rehearsal"
)

// withLUN calls do with this node's lock of the LUN.
func withLUN(ctx context.Context, spec core.VolumeSpec, do func(*lun.Unit) error) error {
	u, err := lun.Open(ctx, spec)
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, undoTimeout)
	defer cancel()
	unlock, err := u.Lock(limited)
	if err != nil {
		return err
	}
	defer unlock()
	return do(u)
}

// useThin is lun.Unit.Use for a complete volume.
func useThin(ctx context.Context, u *lun.Unit, epoch core.Epoch) (lun.Thin, error) {
	h, err := u.Volume(ctx)
	if err != nil {
		return lun.Thin{}, err
	}
	return u.Use(ctx, h, epoch)
}

// snapshots executes a volume.SnapshotJob. The file system is not frozen, because LVM needs longer than a freeze
// may last. It takes the snapshot at one moment, so that it is like the volume after a power cut.
func (j lunJob) snapshots(ctx context.Context) (*volume.Snapshots, error) {
	order := *j.Snapshot
	h, err := j.unit.Volume(ctx)
	if err != nil {
		return nil, err
	}
	if order == (volume.SnapshotJob{}) {
		all, err := j.unit.Snapshots(ctx, h)
		return &volume.Snapshots{All: all}, err
	}
	use := j.unit.Use
	if order.Take == "" && order.Remove == "" {
		use = j.unit.UseForOrder
	}
	thin, err := use(ctx, h, j.Epoch)
	if err != nil {
		return nil, err
	}
	did := &volume.Snapshots{}
	switch {
	case order.Take != "" && order.Freeze == nil:
		_, err = thin.Take(ctx, order.Take)
	case order.Take != "":
		if err = writeBack(ctx, *order.Freeze); err == nil {
			did.Frozen, err = thin.Take(ctx, order.Take)
		}
	case order.Remove != "":
		err = thin.Remove(ctx, order.Remove)
	default:
		err = rollback.Order(ctx, thin, order.RollBack, order.Saved)
	}
	if err == nil {
		did.All, err = thin.Snapshots(ctx)
	}
	return did, errors.Join(err, thin.End(ctx))
}

func writeBack(ctx context.Context, of volume.Freeze) error {
	record, err := release.Load(of.Run, of.Service)
	if err == nil {
		err = release.WriteBack(ctx, of.Run, record)
	}
	if errors.Is(err, release.ErrNotMounted) {
		return nil
	}
	return err
}

// growThin gives the pool the whole LUN, and the volume its new size.
func (j lunJob) growThin(ctx context.Context, h lun.Header) (_ *volume.Grown, err error) {
	grown, err := j.sizes(h.ThinSize)
	if err != nil {
		return nil, err
	}
	larger, err := j.unit.NewThin(grown.Size)
	if err != nil {
		return nil, err
	}
	if j.Grow.Run != "" {
		j.Epoch = 0
	}
	thin, err := j.unit.Use(ctx, h, j.Epoch)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, thin.End(ctx)) }()
	if h, err = j.unit.Volume(ctx); err != nil { // with the epoch of now
		return nil, err
	}
	h.Size, h.ThinSize = larger.Size, max(h.ThinSize, grown.Size)
	j.step("grow the thin pool to %d MiB, and the volume from %d to %d MiB", h.Size>>20, grown.Was>>20, grown.Size>>20)
	if err := j.setSize(ctx, h); err != nil {
		return nil, err
	}
	device, err := thin.Grow(ctx, h)
	if err != nil || j.Grow.Run == "" {
		return grown, err
	}
	return grown, j.growHere(ctx, grown, func(string) (string, error) { return device, nil })
}

// onThin calls do with the volume group that the service uses on this node.
func (r clone) onThin(ctx context.Context, do func(lun.Thin) error) error {
	return withLUN(ctx, r.Volume.Spec, func(u *lun.Unit) error {
		thin, err := useThin(ctx, u, 0)
		if err != nil {
			return err
		}
		return do(thin)
	})
}

// removeClone leaves the clone to the next holder if the service has left this node.
func (lunBackend) removeClone(ctx context.Context, r clone) error {
	err := r.onThin(ctx, func(thin lun.Thin) error { return thin.DropClone(ctx) })
	if fault.HasCode(err, fault.CodeBusy, fault.CodeSnapshot) {
		return nil
	}
	return err
}

// runClone uses the thin pool of the service, which runs on this node.
func (lunBackend) runClone(ctx context.Context, r clone, v storage.Volume) (err error) {
	var device string
	if r.Drill != nil {
		device, r.restored, err = r.restoreIntoThin(ctx)
	} else {
		r.step("clone snapshot %s", r.Snapshot)
		err = r.onThin(ctx, func(thin lun.Thin) (err error) { device, err = thin.Clone(ctx, r.Snapshot); return err })
	}
	if err == nil {
		err = blockfs.Check(ctx, device, v.Spec.FS)
	}
	if err != nil {
		return err
	}
	return mounted(ctx, device, v.RunDir, v.Spec.FS, r.step, func(mount string) error { return r.use(ctx, mount) })
}

func (r clone) restoreIntoThin(ctx context.Context) (device string, _ *rehearsal.Restored, err error) {
	began := time.Now()
	from, chain, err := r.newestBackup(ctx, r.Volume.Ceph)
	if err != nil {
		return "", nil, err
	}
	last := chain[len(chain)-1]
	r.step("restore the backup of %s, a volume of %s", last.Time.UTC().Format(time.RFC3339), terminal.Size(last.ImageSize))
	err = r.onThin(ctx, func(thin lun.Thin) (err error) {
		device, err = thin.EmptyClone(ctx, sizeOf(chain), largest(chain))
		return err
	})
	if err == nil {
		err = restoreInto(ctx, device, cancelableSource{from}, chain, r.step)
	}
	if errors.Is(err, backup.ErrDamaged) {
		err = &fault.Failure{Code: fault.CodeBackupBad, Message: err.Error()}
	}
	return device, &rehearsal.Restored{Backup: last.Time, Took: time.Since(began), Ended: time.Now()}, err
}

// sizeOf returns the size of a device for the backups.
func sizeOf(chain []backup.Backup) (size uint64) {
	for _, b := range chain {
		size = max(size, (b.ImageSize+lun.Area-1)&^(lun.Area-1))
	}
	return size
}

// restoreInto writes the backups to a device that has only zeros.
func restoreInto(ctx context.Context, device string, from backup.Source, chain []backup.Backup, step func(string, ...any)) error {
	f, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("open the volume: %w", err)
	}
	meter := progress.NewMeter()
	return errors.Join(backup.Restore(ctx, from, chain, &deviceImage{File: f}, func(b backup.Backup, p backup.Progress) {
		if rate, isDue := meter.Count(p.Bytes); isDue {
			step("%s of %s restored, %s", terminal.Size(p.Bytes), terminal.Size(b.Size), rate)
		}
	}), withWriteReports(device, step, f.Sync), f.Close())
}

//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/backup/place"
	"github.com/keepone-ha/keepone/pkg/volume/progress"
)

// restoreVolume creates the image from a chain of backups. Until the restore is complete, it is marked as
// incomplete, so that no node starts it. After a failure there is no image.
func restoreVolume(ctx context.Context, v storage.Volume, order backup.Wanted, awaitGo func() error, step func(string, ...any)) error {
	dir, chain, err := findBackups(ctx, v.Ceph, order)
	if err != nil {
		return err
	}
	control, err := rbd.Control(v.Ceph)
	if err != nil {
		return err
	}
	defer control.Close()
	err = makeImage(ctx, control, v.Spec, step)
	if fault.HasCode(err, fault.CodeImageExists) {
		return &fault.Failure{Code: fault.CodeImageExists, Message: fmt.Sprintf(
			"image %s exists already. To replace it, first run `rbd --id %[2]s rename %[1]s %[1]s-old`", v.Spec.Name(), v.Ceph.User)}
	}
	if err != nil {
		return err
	}
	err = checkUse(ctx, control, v.Spec)
	if err == nil {
		err = awaitGo()
	}
	if err == nil {
		last := chain[len(chain)-1]
		step("restore image %s of %s from the backup of %s", v.Spec.Name(), terminal.Size(last.ImageSize), last.Time.Format(time.RFC3339))
		err = fillFromBackups(ctx, v, dir, chain, step)
	}
	if err != nil {
		err = errors.Join(err, removeImage(ctx, control, v.Spec))
	}
	return err
}

// listBackups returns all backups of the service.
func listBackups(ctx context.Context, own storage.Ceph, order backup.Wanted) (backup.Source, backup.List, error) {
	dir, err := place.Open(ctx, order.From, cephClient(own))
	if err != nil {
		return dir, nil, &fault.Failure{Code: fault.CodeBackupTarget, Message: place.Explain(order.From, err)}
	}
	list, err := dir.List(ctx, order.Service)
	if err != nil {
		return dir, nil, &fault.Failure{Code: fault.CodeBackupTarget, Message: place.Explain(order.From, err)}
	}
	return dir, list, nil
}

// findBackups returns the backups to restore, the full one first.
func findBackups(ctx context.Context, own storage.Ceph, order backup.Wanted) (backup.Source, []backup.Backup, error) {
	dir, list, err := listBackups(ctx, own, order)
	if err != nil {
		return dir, nil, err
	}
	chain, err := list.At(order.At)
	if err != nil {
		return dir, nil, &fault.Failure{Code: fault.CodeBackupTarget, Message: fmt.Sprintf(
			"restore %s from %s: %v; `keepone volume backup list --to %[2]s` lists the backups", order.Service, order.From, err)}
	}
	return dir, chain, nil
}

func fillFromBackups(ctx context.Context, v storage.Volume, dir backup.Source, chain []backup.Backup, step func(string, ...any)) error {
	data, err := rbd.Data(v.Ceph)
	if err != nil {
		return err
	}
	holder, err := data.Hold(v.Spec)
	if err != nil {
		return err
	}
	err = takeover.Acquire(ctx, holder, 0, func(context.Context) error { return nil })
	if err == nil {
		err = holder.Begin(chain[0].ImageSize)
	}
	if err == nil {
		image, meter := &restoredImage{Holder: holder}, progress.NewMeter()
		err = backup.Restore(ctx, dir, chain, image, func(b backup.Backup, p backup.Progress) {
			if rate, isDue := meter.Count(p.Bytes); isDue {
				i := slices.IndexFunc(chain, func(other backup.Backup) bool { return other.Number == b.Number })
				step("%s of %s restored, file %d of %d, %s", terminal.Size(p.Bytes), terminal.Size(b.Size), i+1, len(chain), rate)
			}
		})
		err = errors.Join(err, image.settle())
	}
	if err == nil {
		err = holder.Flush()
	}
	if err == nil {
		err = holder.Finish()
	}
	return errors.Join(err, holder.Close())
}

// writesAtOnce is the number of concurrent writes to Ceph during a restore.
const writesAtOnce = 16

// restoredImage writes to several places of the image at once. The changes of one backup do not
// overlap, and each new backup begins with Resize.
type restoredImage struct {
	*rbd.Holder
	running sync.WaitGroup
	slots   chan struct{}

	mu  sync.Mutex
	err error
}

// settle returns when all writes have finished, with the first error.
func (r *restoredImage) settle() error {
	r.running.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

func (r *restoredImage) begin(change func() error) error {
	r.mu.Lock()
	err := r.err
	if r.slots == nil {
		r.slots = make(chan struct{}, writesAtOnce)
	}
	r.mu.Unlock()
	if err != nil {
		return err
	}
	r.slots <- struct{}{}
	r.running.Go(func() {
		defer func() { <-r.slots }()
		if err := change(); err != nil {
			r.mu.Lock()
			defer r.mu.Unlock()
			if r.err == nil {
				r.err = fmt.Errorf("write to the image: %w", err)
			}
		}
	})
	return nil
}

// Resize implements backup.Image.
func (r *restoredImage) Resize(size uint64) error {
	if err := r.settle(); err != nil {
		return err
	}
	return r.Holder.Resize(size)
}

// WriteAt implements backup.Image.
func (r *restoredImage) WriteAt(p []byte, off int64) (int, error) {
	p = slices.Clone(p)
	return len(p), r.begin(func() error {
		_, err := r.Holder.WriteAt(p, off)
		return err
	})
}

// Zero implements backup.Image.
func (r *restoredImage) Zero(off, length int64) error {
	return r.begin(func() error { return r.Holder.Zero(off, length) })
}

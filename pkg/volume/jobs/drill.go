//go:build cgo

package jobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/rehearsal"
)

// restoreNewest restores the newest backup into an image of the rehearsal. It does not fall back to an older
// backup if that is damaged. Whatever remains after an error is removed like a clone.
func (r clone) restoreNewest(ctx context.Context, control *rbd.Conn, v storage.Volume) (*rehearsal.Restored, error) {
	began := time.Now()
	from, chain, err := r.newestBackup(ctx, v.Ceph)
	if err != nil {
		return nil, err
	}
	last := chain[len(chain)-1]
	r.step("restore the backup of %s, a volume of %s", last.Time.UTC().Format(time.RFC3339), terminal.Size(last.ImageSize))
	img, err := control.CreateTemporary(r.Volume.Spec, r.Clone)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(img.HasRoomFor(largest(chain)), img.Close()); err != nil {
		return nil, err
	}
	err = fillFromBackups(ctx, v, cancelableSource{from}, chain, r.step)
	if errors.Is(err, backup.ErrDamaged) {
		err = &fault.Failure{Code: fault.CodeBackupBad, Message: err.Error()}
	}
	if err != nil {
		return nil, err
	}
	return &rehearsal.Restored{Backup: last.Time, Took: time.Since(began), Ended: time.Now()}, nil
}

// newestBackup returns the newest backup, and before it those that it is based on.
func (r clone) newestBackup(ctx context.Context, own storage.Ceph) (backup.Source, []backup.Backup, error) {
	from, list, err := listBackups(ctx, own, *r.Drill)
	if err != nil {
		return nil, nil, err
	}
	if len(list) == 0 {
		return nil, nil, &fault.Failure{Code: fault.CodeBackupBad, Message: fmt.Sprintf("%s contains no backup of %s", r.Drill.From, r.Drill.Service)}
	}
	chain, err := list.Chain(len(list) - 1)
	if err != nil {
		return nil, nil, &fault.Failure{Code: fault.CodeBackupBad, Message: fmt.Sprintf("the newest backup can't be used: %v", err)}
	}
	return from, chain, nil
}

// largest returns the most space that a restored chain can take.
func largest(chain []backup.Backup) uint64 {
	var written uint64
	for _, b := range chain {
		written += b.Size
	}
	return min(written, chain[len(chain)-1].ImageSize)
}

// cancelableSource returns files whose reads fail when ctx is done, so that the caller can cancel a restore.
type cancelableSource struct{ backup.Source }

// Read implements backup.Source.
func (s cancelableSource) Read(ctx context.Context, b backup.Backup) (io.ReadCloser, error) {
	file, err := s.Source.Read(ctx, b)
	return cancelableFile{file, ctx}, err
}

type cancelableFile struct {
	io.ReadCloser
	ctx context.Context //nolint:containedctx // that of the restore
}

// Read implements io.Reader.
func (f cancelableFile) Read(p []byte) (int, error) {
	if f.ctx.Err() != nil {
		return 0, context.Cause(f.ctx)
	}
	return f.ReadCloser.Read(p)
}

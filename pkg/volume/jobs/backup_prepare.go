//go:build cgo

package jobs

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/backup/place"
)

// open opens the job's destination, and prepares it first if the job says so.
func (h *backupHelper) open(ctx context.Context) (backup.Store, error) {
	client := cephClient(h.job.Ceph)
	if h.job.Prepare {
		return place.Prepare(ctx, h.job.Place, client, h.job.Service)
	}
	return place.Open(ctx, h.job.Place, client)
}

// prepare executes a PrepareOnly job.
func (h *backupHelper) prepare(ctx context.Context) (volume.Prepared, error) {
	job := h.job
	store, err := h.open(ctx)
	isPlain := errors.Is(err, backup.ErrNotEncrypted) && job.MayBePlain
	if err != nil && !isPlain {
		return volume.Prepared{}, err
	}
	isUnused := isPlain && job.Prepare && hasNoBackups(ctx, job.Place.To)
	if !job.Encrypt && !isUnused {
		dir, _ := store.(backup.Directory) // other destinations have no key
		return volume.Prepared{Key: dir.Key()}, nil
	}
	err = backup.Encrypt(ctx, job.Place.To, job.Place.Key, func(b backup.Backup) {
		h.step("encrypt backup %d of %s, %s", b.Number, b.Service, terminal.Size(b.Size))
	})
	if err != nil {
		return volume.Prepared{}, err
	}
	dir, err := backup.Open(job.Place.To, job.Place.Key)
	if err != nil {
		return volume.Prepared{}, err
	}
	left, err := dir.PlainFiles()
	for _, path := range left {
		h.step("%s is not encrypted, and belongs to no backup: remove it", path)
	}
	return volume.Prepared{Key: dir.Key()}, err
}

func hasNoBackups(ctx context.Context, path string) bool {
	dir, err := backup.Browse(path)
	if err != nil {
		return false
	}
	lists, err := dir.All(ctx)
	return err == nil && len(lists) == 0
}

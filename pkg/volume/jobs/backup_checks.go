//go:build cgo

package jobs

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
	"github.com/keepone-ha/keepone/pkg/volume/backup/place"
)

// ownBackups returns the service's backups, or ErrForeign if they belong to another cluster.
func (h *backupHelper) ownBackups(ctx context.Context, dir backup.Store) (backup.List, error) {
	list, err := dir.List(ctx, h.job.Service)
	if err != nil || h.job.Claim {
		return list, err
	}
	return list, list.CheckCluster(h.job.Cluster)
}

// ownVolume returns the identity of the volume, or ErrForeign if the backups belong to another one. The plan's snapshot exists.
func (h *backupHelper) ownVolume(ctx context.Context, dir backup.Store, list backup.List, plan backup.Plan, source backupSource) (string, error) {
	if plan.Base != "" && list[len(list)-1].Volume != "" { // only that volume has the base snapshot
		return list[len(list)-1].Volume, nil
	}
	volume, err := backup.Identify(ctx, wholeSnapshot(source, plan.Snapshot))
	if err != nil || h.job.Claim {
		return volume, err
	}
	return volume, list.CheckVolume(ctx, dir, volume)
}

func wholeSnapshot(source backupSource, snapshot string) backup.Export {
	return func(ctx context.Context, w io.Writer) error {
		return source.export(ctx, backup.Plan{Snapshot: snapshot}, w)
	}
}

// verify reads the backups that are due again, and returns the list with the results. snapshots are those of the volume.
func (h *backupHelper) verify(ctx context.Context, dir backup.Store, list backup.List, source backupSource, snapshots []string) backup.List {
	ctx, progress, stop := h.watch(ctx, "the destination")
	defer stop()
	return backup.Verifier{
		Store: dir, Now: time.Now(), All: h.job.Verify,
		Original: func(b backup.Backup) backup.Export {
			if !slices.Contains(snapshots, b.Snapshot) {
				return nil
			}
			return wholeSnapshot(source, b.Snapshot)
		},
		Begin: func(b backup.Backup) { h.step("verify backup %d, %s", b.Number, terminal.Size(b.Size)) },
		Progress: func(p backup.Progress) {
			p.Checks = true
			progress(p)
		},
		Failed: func(b backup.Backup, err error) {
			h.step("the verification of backup %d is incomplete: %s", b.Number, place.Explain(h.job.Place, err))
		},
	}.Run(ctx, list)
}

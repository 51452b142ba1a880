//go:build cgo

package jobs

import (
	"bufio"
	"context"
	"io"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// backend contains all that differs between the kinds of storage.
type backend interface {
	// runJob executes a volume job, and returns its result in the fields of the last line. in is the rest of
	// the helper's input.
	runJob(ctx context.Context, job volume.Job, in *bufio.Reader, report jobReporter) (volume.JobProgress, error)
	// openBackupSource prepares to read the volume. The caller must close the source.
	openBackupSource(job volume.BackupJob) (backupSource, error)
	// runClone clones the snapshot or restores the backup of a rehearsal, and keeps its container running
	// until ctx is done.
	runClone(ctx context.Context, r clone, v storage.Volume) error
	// removeClone removes the volume of a rehearsal, if there is one.
	removeClone(ctx context.Context, r clone) error
}

// backupSource is a volume from which a backup is read.
type backupSource interface {
	// lock excludes other backups of the volume to the same place.
	lock(ctx context.Context, place string) (unlock func(), err error)
	// snapshots returns the names of the volume's snapshots, as backups record them.
	snapshots(ctx context.Context) ([]string, error)
	// export writes the changes from plan.Base to plan.Snapshot, or the whole volume if there is no base.
	export(ctx context.Context, plan backup.Plan, w io.Writer) error
	close()
}

// backendFor returns the backend for the storage of a volume.
func backendFor(spec core.VolumeSpec) backend {
	if spec.LUN != "" {
		return lunBackend{}
	}
	return rbdBackend{}
}

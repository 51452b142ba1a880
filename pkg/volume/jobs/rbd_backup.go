//go:build cgo

package jobs

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/rbd"
	"github.com/keepone-ha/keepone/pkg/volume"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// rbdSource is the backupSource for an RBD image.
type rbdSource struct {
	job     volume.BackupJob
	control *rbd.Conn
}

func (rbdBackend) openBackupSource(job volume.BackupJob) (backupSource, error) {
	control, err := rbd.Control(job.Ceph)
	if err != nil {
		return nil, err
	}
	if err := checkImage(control, job.Volume); err != nil {
		control.Close()
		return nil, err
	}
	return rbdSource{job: job, control: control}, nil
}

// checkImage refuses an image that is not complete: its backup would replace good ones.
func checkImage(control *rbd.Conn, volume core.VolumeSpec) error {
	seen, err := control.Inspect(volume)
	if err == nil && (seen.Making != "" || seen.Size == 0) {
		err = &fault.Failure{Code: fault.CodeImageUnfinished, Message: fmt.Sprintf("image %s is incomplete: there is nothing to back up", volume.Name())}
	}
	return err
}

func (s rbdSource) lock(ctx context.Context, place string) (func(), error) {
	began := time.Now()
	for {
		unlock, err := s.control.LockBackups(s.job.Volume, place)
		// A TidyOnly job follows a killed backup, whose lock has to expire first.
		mayExpire := s.job.TidyOnly && fault.HasCode(err, fault.CodeBusy)
		if !mayExpire || time.Since(began) > 2*rbd.BackupLockFor {
			return unlock, err
		}
		if clock.Pause(ctx, time.Second) != nil {
			return nil, err
		}
	}
}

func (s rbdSource) snapshots(ctx context.Context) ([]string, error) {
	return cephClient(s.job.Ceph).Snapshots(ctx, s.job.Volume.Name())
}

func (s rbdSource) export(ctx context.Context, plan backup.Plan, w io.Writer) error {
	return cephClient(s.job.Ceph).ExportDiff(ctx, s.job.Volume.Name(), plan.Base, plan.Snapshot, w)
}

func (s rbdSource) close() { s.control.Close() }

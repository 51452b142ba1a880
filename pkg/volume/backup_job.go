package volume

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// BackupJob is the request for `keeponed helper backup`: back a volume up. It is a line of JSON on standard input,
// and each line of output is a BackupNews. A share that does not respond can hang only the helper.
type BackupJob struct {
	Ceph      storage.Ceph
	Volume    core.VolumeSpec
	Service   core.ServiceName
	Place     core.BackupPlace
	Prepare   bool // the place has no backups yet
	Full      bool // make a full backup in any case
	FullAfter int  // number of incremental backups after which the next one is full
	Keep      int  // number of full backups that are kept, with the incremental ones after each
	// Cluster is the cluster's ID. Without Claim, the job refuses a place with the backups of another cluster or volume.
	Cluster string
	Claim   bool `json:",omitempty"`
	Verify  bool `json:",omitempty"` // read all earlier backups again, not only those that are due
	// PrepareOnly makes no backup, and needs no volume. With Encrypt, it converts a plain directory.
	PrepareOnly bool `json:",omitempty"`
	Encrypt     bool `json:",omitempty"`
	MayBePlain  bool `json:",omitempty"` // PrepareOnly accepts a plain directory, although the place has a key
	// Document is the cluster document without passwords.
	Document string `json:",omitempty"`
	// TidyOnly makes no backup. It reports what an interrupted one has left.
	TidyOnly bool       `json:",omitempty"`
	Epoch    core.Epoch `json:",omitempty"` // at which it may take a LUN; 0 if a node holds the service
	// NodeNumber makes its key on a LUN unique in the cluster.
	NodeNumber int `json:",omitempty"`
}

// BackupNews is one line of a backup.
type BackupNews struct {
	Step string // for people
	// Remove lists the snapshots of the image that no backup needs.
	Remove []string `json:",omitempty"`
	// Take is the snapshot that the backup needs. The helper waits for a BackupGo.
	Take    string         `json:",omitempty"`
	Done    *BackupDone    `json:",omitempty"`
	Failure *fault.Failure `json:",omitempty"`
	// Health comes with Done, and with a Failure after the verification.
	Health *backup.Health `json:",omitempty"`
	// Prepared is the result of a PrepareOnly job.
	Prepared *Prepared `json:",omitempty"`
}

// BackupGo lets the helper continue: the snapshot is taken. Without it, the helper exits when standard input does.
type BackupGo struct {
	Taken time.Time
}

// RunBackup runs a backup, passes each line to each, and returns the job's Failure. It returns
// helper.ErrControl if the outcome is unknown. If each fails for a line with Take, the backup is canceled
// and RunBackup returns that error. Once the snapshot is taken, the backup outlives both ctx and this process.
func RunBackup(ctx context.Context, h helper.Helpers, job BackupJob, each func(BackupNews) error) error {
	child, err := helper.StartJob[BackupNews](ctx, h, "backup", job)
	if err != nil {
		return fmt.Errorf("start backup helper: %w", err)
	}
	defer child.Leave()
	var snapshotErr error
	err = child.Wait(ctx, func(news BackupNews) helper.Outcome {
		if snapshotErr != nil { // the helper only reports that its input was closed
			return helper.Outcome{}
		}
		err := each(news)
		switch {
		case news.Take == "":
		case err != nil:
			snapshotErr = err
			child.CloseInput()
		default:
			_ = child.Send(BackupGo{Taken: time.Now()}) // Wait notices if the helper has exited
		}
		return helper.Outcome{Done: news.Done != nil || news.Prepared != nil || job.TidyOnly, Failure: news.Failure}
	})
	switch {
	case errors.Is(err, helper.ErrInterrupted):
		return fmt.Errorf("wait for the backup, which continues: %w: %w", helper.ErrControl, ctx.Err())
	case snapshotErr != nil:
		return snapshotErr
	case errors.Is(err, helper.ErrControl):
		return fmt.Errorf("back up: %w", err)
	}
	return err
}

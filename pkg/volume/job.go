package volume

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/worker"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// Jobs runs the helper processes that work on volumes.
type Jobs struct {
	Ceph   worker.Ceph
	Mounts string // directory for mount points
	RunDir string
	Run    func(context.Context, Job, func(JobProgress)) error            // see RunJob
	BackUp func(context.Context, BackupJob, func(BackupNews) error) error // see RunBackup
	// WriteBack returns when all that a service on this node has written is in Ceph.
	WriteBack func(context.Context, core.ServiceName) error
}

// Job is the order for `keeponed helper volume`: create an image with a file system and a
// container's directory, take over one that another client has locked, let an adoption fill one, or
// grow one. It is JSON on standard input, and each line of output is a JobProgress.
type Job struct {
	Volume   worker.Volume
	Create   *CreateJob     `json:",omitempty"`
	Claim    *ClaimJob      `json:",omitempty"`
	Fill     *FillJob       `json:",omitempty"`
	Complete *CompleteJob   `json:",omitempty"`
	Restore  *backup.Wanted `json:",omitempty"`
	Grow     *GrowJob       `json:",omitempty"`
	Snapshot *SnapshotJob   `json:",omitempty"`
	Limit    time.Duration
	Epoch    core.Epoch `json:",omitempty"` // of its key on a LUN: the one after the newest grant
	// NodeNumber makes its key on a LUN unique in the cluster.
	NodeNumber int `json:",omitempty"`
}

// CreateJob creates the image. It fails if the image exists.
type CreateJob struct {
	Size   uint64     // bytes
	From   string     // a tarball (.tar, .tar.gz, .tar.xz, .tar.zst) or a directory with config and rootfs
	Debian *NewDebian `json:",omitempty"` // instead of From: a new container
}

// NewDebian describes a container that the job installs.
type NewDebian struct {
	Release  string // such as bookworm
	HostName string
}

// ClaimJob cuts off every other client that owns or watches the image. The operator has
// confirmed that this is right.
type ClaimJob struct {
	Epoch core.Epoch
}

// FillJob mounts the image of an adoption until standard input ends. It creates the image first,
// unless the same adoption has already begun to fill it.
type FillJob struct {
	Adoption string // identifies the adoption
	Size     uint64 // bytes
}

// CompleteJob marks the image that an adoption has filled as complete.
type CompleteJob struct {
	Adoption string
	// Undone marks it as incomplete instead, for good: the old front-end runs again.
	Undone bool `json:",omitempty"`
}

// JobProgress is one line of a volume job.
type JobProgress struct {
	Step    string // for people
	Mount   string `json:",omitempty"` // directory where the image is mounted for FillJob
	Grown   *Grown `json:",omitempty"` // with Done
	Done    bool
	Failure *worker.Failure `json:",omitempty"`
	// Snapshots is the result of SnapshotJob.
	Snapshots *Snapshots `json:",omitempty"`
}

// RunJob runs a volume job and reports each line. It returns the job's Failure. It returns
// worker.ErrControl if the helper ended without a result or ctx ended first: the outcome is unknown
// then. A job that has started has its own time limit and continues without ctx and this process,
// because an interruption would leave an incomplete image.
func RunJob(ctx context.Context, h worker.Helpers, job Job, each func(JobProgress)) error {
	helper, err := worker.Spawn[JobProgress](ctx, h, "volume")
	if err != nil {
		return fmt.Errorf("start volume helper: %w", err)
	}
	defer helper.Leave()
	_ = helper.Send(job) // an error means that it has ended, which its news show
	if job.Fill == nil { // for that job the end of the input is the order to unmount
		helper.CloseInput()
	}
	for done := false; ; {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the volume job, which continues: %w: %w", worker.ErrControl, ctx.Err())
		case p, more := <-helper.News():
			switch {
			case !more && err == nil && !done:
				return fmt.Errorf("make volume: %w", worker.ErrControl)
			case !more:
				return err
			case p.Failure != nil:
				err = p.Failure
			}
			done = done || p.Done
			each(p)
		}
	}
}

// BackupJob is the order for `keeponed helper backup`: back a volume up. It is a line of
// JSON on standard input, and each line of output is a BackupNews. A share that does not answer can
// hang only the helper.
type BackupJob struct {
	Ceph      worker.Ceph
	Volume    core.VolumeSpec
	Service   core.ServiceName
	Place     core.BackupPlace
	Prepare   bool // the place has no backups yet
	Full      bool // make a full backup in any case
	FullAfter int  // number of incremental backups after which the next one is full
	Keep      int  // number of full backups that are kept, with the incremental ones after each
	// TidyOnly makes no backup. It reports what an interrupted one has left.
	TidyOnly bool       `json:",omitempty"`
	Epoch    core.Epoch `json:",omitempty"` // at which it may take a LUN; 0: a node holds the service
	// NodeNumber makes its key on a LUN unique in the cluster.
	NodeNumber int `json:",omitempty"`
}

// BackupNews is one line of a backup.
type BackupNews struct {
	Step string // for people
	// Remove has snapshots of the image that no backup needs.
	Remove []string `json:",omitempty"`
	// Take is the snapshot that the backup needs. The helper waits for a BackupGo.
	Take    string          `json:",omitempty"`
	Done    *BackupDone     `json:",omitempty"`
	Failure *worker.Failure `json:",omitempty"`
}

// BackupGo lets the helper continue: the snapshot is taken. Without it, the helper ends when standard
// input does.
type BackupGo struct {
	Taken time.Time
}

// RunBackup runs a backup and reports each line. It returns the job's Failure. After worker.ErrControl
// the outcome is unknown. If each returns an error for a line with Take, the backup ends without a
// result, and RunBackup returns that error. A backup whose snapshot was taken continues without ctx and
// this process.
func RunBackup(ctx context.Context, h worker.Helpers, job BackupJob, each func(BackupNews) error) error {
	helper, err := worker.Spawn[BackupNews](ctx, h, "backup")
	if err != nil {
		return fmt.Errorf("start backup helper: %w", err)
	}
	defer helper.Leave()
	if err := helper.Send(job); err != nil {
		return fmt.Errorf("start backup helper: %w", err)
	}
	var notTaken error
	for done := false; ; {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for the backup, which continues: %w: %w", worker.ErrControl, ctx.Err())
		case news, more := <-helper.News():
			switch {
			case !more && notTaken == nil && err == nil && !done:
				return fmt.Errorf("back up: %w", worker.ErrControl)
			case !more:
				return cmp.Or(notTaken, err)
			case notTaken != nil:
				continue
			case news.Failure != nil:
				err = news.Failure
			}
			done = done || news.Done != nil || job.TidyOnly
			said := each(news)
			if news.Take == "" {
				continue
			}
			if notTaken = said; notTaken != nil {
				helper.CloseInput() // it ends
				continue
			}
			_ = helper.Send(BackupGo{Taken: time.Now()}) // an error means that it has ended
		}
	}
}

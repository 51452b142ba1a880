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

// Jobs runs the helper processes that work on volumes.
type Jobs struct {
	Ceph   storage.Ceph
	Mounts string // directory for mount points
	RunDir string
	Run    func(context.Context, Job, func(JobProgress)) error            // see RunJob
	BackUp func(context.Context, BackupJob, func(BackupNews) error) error // see RunBackup
	// List reads the backups at a destination.
	List func(context.Context, ListJob) (BackupList, error)
	// WriteBack returns when all that a service on this node has written is in Ceph.
	WriteBack func(context.Context, core.ServiceName) error
}

// Job is the request for `keeponed helper volume`: create an image with a file system and a container's directory,
// take over one that another client has locked, let an adoption fill one, or grow one. It is JSON on standard
// input, and each line of output is a JobProgress.
type Job struct {
	Volume   storage.Volume
	Create   *CreateJob     `json:",omitempty"`
	Claim    *ClaimJob      `json:",omitempty"`
	Fill     *FillJob       `json:",omitempty"`
	Complete *CompleteJob   `json:",omitempty"`
	Restore  *backup.Wanted `json:",omitempty"`
	Export   *ExportJob     `json:",omitempty"`
	Grow     *GrowJob       `json:",omitempty"`
	Snapshot *SnapshotJob   `json:",omitempty"`
	Limit    time.Duration  // timeout of the whole job; 0: none
	// StallLimit is how long the job may make no progress; 0: for any time.
	StallLimit time.Duration `json:",omitempty"`
	Epoch      core.Epoch    `json:",omitempty"` // of its key on a LUN: the one after the newest grant
	// NodeNumber makes its key on a LUN unique in the cluster.
	NodeNumber int `json:",omitempty"`
	// BeforeChange is called when a restore or a claim has passed its checks. The job waits for it, and is canceled
	// if it fails.
	BeforeChange func(context.Context) error `json:"-"`
}

// JobGo lets a job continue after a line with Checked. Without it, the job fails when standard input is closed.
type JobGo struct{}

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

// FillJob mounts the image of an adoption until standard input is closed. It creates the image first, unless the
// same adoption has already begun to fill it.
type FillJob struct {
	Adoption string // identifies the adoption
	Size     uint64 // bytes
}

// CompleteJob marks the image that an adoption has filled as complete.
type CompleteJob struct {
	Adoption string
	// Undone marks it as incomplete instead, permanently, because the old front-end runs again.
	Undone bool `json:",omitempty"`
	// Left does the same because the container runs without keepone.
	Left *Copy `json:",omitempty"`
}

// JobProgress is one line of a volume job.
type JobProgress struct {
	Step    string // for people
	Mount   string `json:",omitempty"` // directory where the image is mounted for FillJob
	Checked bool   `json:",omitempty"` // the job waits for a JobGo
	Grown   *Grown `json:",omitempty"` // with Done
	Done    bool
	Failure *fault.Failure `json:",omitempty"`
	// Snapshots is the result of SnapshotJob.
	Snapshots *Snapshots `json:",omitempty"`
}

// RunJob runs a volume job, passes each line to each, and returns the job's Failure. It returns
// helper.ErrControl if the outcome is unknown, because the helper exited without a result or ctx was done
// first. The job has its own timeout and outlives both ctx and this process, because an interruption
// would leave an incomplete image.
func RunJob(ctx context.Context, h helper.Helpers, job Job, each func(JobProgress)) error {
	child, err := helper.StartJob[JobProgress](ctx, h, "volume", job)
	if err != nil {
		return fmt.Errorf("start volume helper: %w", err)
	}
	defer child.Leave()
	var denied error
	err = child.Wait(ctx, func(p JobProgress) helper.Outcome {
		if p.Checked && job.BeforeChange != nil {
			denied = job.BeforeChange(ctx)
		}
		if denied != nil {
			child.CloseInput()
		} else if p.Checked {
			_ = child.Send(JobGo{}) // Wait notices if the helper has exited
		}
		each(p)
		return helper.Outcome{Done: p.Done, Failure: p.Failure}
	})
	switch {
	case denied != nil:
		return denied
	case errors.Is(err, helper.ErrInterrupted):
		return fmt.Errorf("wait for the volume job, which continues: %w: %w", helper.ErrControl, ctx.Err())
	case errors.Is(err, helper.ErrControl):
		return fmt.Errorf("create volume: %w", err)
	}
	return err
}

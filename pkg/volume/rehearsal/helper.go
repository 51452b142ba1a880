package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// Job is the request for `keeponed helper rehearse`: JSON on its standard input. The helper clones a snapshot,
// starts the container in the clone, and prints a News for each step. Each later line of input makes it restart
// the container. At the end of the input it removes everything.
type Job struct {
	Volume    storage.Volume // that of the service. RunDir is the rehearsal's own directory
	Snapshot  string         // empty: only remove what an earlier rehearsal left
	Clone     string         // name of the clone's image, in the pool of the volume
	HostName  string         // of the container, if its config has none
	Cgroup    string         // absolute path of the container's cgroup
	Scope     string         // instead of Cgroup if systemd allows it; empty if no systemd
	StopLimit time.Duration

	// Drill restores the newest backup into the image instead of cloning a snapshot.
	Drill *backup.Wanted `json:",omitempty"`
	Copy  *CopyJob       `json:",omitempty"`
}

// News is one line of a rehearsal.
type News struct {
	Step    string         `json:",omitempty"` // for people
	Clone   *CloneRun      `json:",omitempty"` // the container has started, or is copied
	Done    bool           `json:",omitempty"` // nothing is left
	Failure *fault.Failure `json:",omitempty"` // why the clone does not run, or in the last line why something is left
}

// CloneRun is a running container of a rehearsal.
type CloneRun struct {
	Dir     string // the mounted clone, as LXC's tools take it: PATH/NAME
	InitPID int
	// Restored is set if the clone was restored from a backup.
	Restored *Restored `json:",omitempty"`
}

// Restored describes the backup that a drill has restored.
type Restored struct {
	Backup time.Time // when the backup was made
	Took   time.Duration
	Ended  time.Time
}

// process is a running `helper rehearse`. It implements Clone.
type process struct {
	job helper.Job[News]
	say func(string)
}

// StartHelper starts the helper process of a rehearsal. The caller must call End.
func StartHelper(ctx context.Context, h helper.Helpers, job Job, say func(string)) (Clone, error) {
	started, err := helper.StartJob[News](ctx, h, "rehearse", job)
	if err != nil {
		return nil, fmt.Errorf("start rehearsal: %w", err)
	}
	return &process{job: started, say: say}, nil
}

// cleanupTimeout is how long the helper may take to remove the clone. It includes the half minute for
// which Ceph still lists a dead client of the clone.
const cleanupTimeout = 2 * time.Minute

// Started waits until the container has started, or is copied.
func (p *process) Started(ctx context.Context) (CloneRun, error) {
	last, err := p.job.Next(ctx, func(n News) helper.Outcome {
		if n.Step != "" {
			p.say(n.Step)
		}
		return helper.Outcome{Done: n.Clone != nil, Failure: n.Failure}
	})
	switch {
	case errors.Is(err, helper.ErrInterrupted):
		return CloneRun{}, fmt.Errorf("wait for the clone: %w", context.Cause(ctx))
	case errors.Is(err, helper.ErrControl):
		return CloneRun{}, fmt.Errorf("start clone: %w", err)
	case err != nil:
		return CloneRun{}, err
	}
	return *last.Clone, nil
}

// Restart restarts the container, and waits until it has started.
func (p *process) Restart(ctx context.Context) (CloneRun, error) {
	if err := p.job.Send("restart"); err != nil {
		return CloneRun{}, fmt.Errorf("restart clone: %w", err)
	}
	return p.Started(ctx)
}

// End removes the clone, and returns nil if nothing is left of it. A helper that hangs is killed.
func (p *process) End() error {
	p.job.CloseInput()
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	err := p.job.Wait(ctx, func(n News) helper.Outcome {
		return helper.Outcome{Done: n.Done, Failure: n.Failure}
	})
	switch {
	case errors.Is(err, helper.ErrInterrupted):
		p.job.Kill()
		return fmt.Errorf("remove clone: %w", helper.ErrControl)
	case errors.Is(err, helper.ErrControl):
		return fmt.Errorf("remove clone: %w", err)
	}
	return err
}

package rehearsal

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/node/worker"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// Job is the order for `keeponed helper rehearse`: JSON on its standard input. The helper
// clones a snapshot, starts the container in the clone, and prints a News for each step.
// Each later line of input makes it restart the container. At the end of the input it removes
// everything.
type Job struct {
	Volume    worker.Volume // that of the service. RunDir is the rehearsal's own directory
	Snapshot  string        // empty: only remove what an earlier rehearsal left
	Clone     string        // name of the clone's image, in the pool of the volume
	HostName  string        // of the container, if its config has none
	Cgroup    string        // absolute path of the container's cgroup
	Scope     string        // instead of Cgroup if systemd allows it; empty: no systemd
	StopLimit time.Duration

	// Drill restores the newest backup into the image instead of cloning a snapshot.
	Drill *backup.Wanted `json:",omitempty"`
}

// News is one line of a rehearsal.
type News struct {
	Step    string          `json:",omitempty"` // for people
	Clone   *CloneRun       `json:",omitempty"` // the container has started
	Done    bool            `json:",omitempty"` // nothing is left
	Failure *worker.Failure `json:",omitempty"` // why the clone does not run, or in the last line why something is left
}

// CloneRun is a running container of a rehearsal.
type CloneRun struct {
	Dir     string // the mounted clone, as LXC's tools take it: PATH/NAME
	InitPID int
	// Restored is set if the clone was restored from a backup.
	Restored *Restored `json:",omitempty"`
}

// Restored tells of the backup that a drill has restored.
type Restored struct {
	Backup time.Time // when the backup was made
	Took   time.Duration
	Ended  time.Time
}

// process is a running `helper rehearse`. It implements Clone.
type process struct {
	helper *worker.Process[News]
	say    func(string)
}

// StartHelper starts the helper. The caller must call End.
func StartHelper(ctx context.Context, h worker.Helpers, job Job, say func(string)) (Clone, error) {
	helper, err := worker.Spawn[News](ctx, h, "rehearse")
	if err != nil {
		return nil, fmt.Errorf("start rehearsal: %w", err)
	}
	_ = helper.Send(job) // an error means that it has ended, which Started and End report
	return &process{helper, say}, nil
}

// rehearseEnd bounds the helper's clean-up. Ceph lists a dead client of the clone for half a
// minute.
const rehearseEnd = 2 * time.Minute

// Started waits until the container has started.
func (r *process) Started(ctx context.Context) (CloneRun, error) {
	for {
		select {
		case <-ctx.Done():
			return CloneRun{}, fmt.Errorf("wait for the clone: %w", context.Cause(ctx))
		case n, more := <-r.helper.News():
			switch {
			case !more:
				return CloneRun{}, fmt.Errorf("start clone: %w", worker.ErrControl)
			case n.Failure != nil:
				return CloneRun{}, n.Failure
			case n.Clone != nil:
				return *n.Clone, nil
			case n.Step != "":
				r.say(n.Step)
			}
		}
	}
}

// Restart restarts the container.
func (r *process) Restart(ctx context.Context) (CloneRun, error) {
	if err := r.helper.Send("restart"); err != nil {
		return CloneRun{}, fmt.Errorf("restart clone: %w", err)
	}
	return r.Started(ctx)
}

// End removes the clone. It returns nil if nothing is left.
func (r *process) End() error {
	r.helper.CloseInput()
	limit := time.NewTimer(rehearseEnd)
	defer limit.Stop()
	var failed error
	for done := false; ; {
		select {
		case <-limit.C:
			r.helper.Kill()
			return fmt.Errorf("remove clone: %w", worker.ErrControl)
		case n, more := <-r.helper.News():
			switch {
			case !more && !done && failed == nil:
				return fmt.Errorf("remove clone: %w", worker.ErrControl)
			case !more:
				return failed
			case n.Failure != nil:
				failed = n.Failure
			}
			if n.Done {
				done, failed = true, nil
			}
		}
	}
}

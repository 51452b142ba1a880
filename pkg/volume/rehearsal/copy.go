package rehearsal

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// CopyJob copies the files of a clone to this node, instead of starting its container.
type CopyJob struct {
	Dir        string
	Began      time.Time     // before the snapshot was taken
	StallLimit time.Duration // how long the copy may make no progress
}

// Copy copies the files of a new snapshot. Its contexts and errors are those of Run.
func (r *Runner) Copy(ctx, daemon context.Context, service core.ServiceSpec, job CopyJob, say func(string)) (left, err error) {
	const newSnapshot = ""
	return r.withSnapshot(ctx, daemon, service, newSnapshot, say, func(snapshot string) (left, err error) {
		order := r.order(service, snapshot)
		order.Copy = &job
		clone, err := r.Start(ctx, order, say)
		if err != nil {
			return nil, err
		}
		_, err = clone.Started(ctx)
		say("remove the clone")
		return end(daemon, clone), err
	})
}

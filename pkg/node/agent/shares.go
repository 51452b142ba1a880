package agent

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// Shares writes back the shares of services.
type Shares interface {
	// Track is called repeatedly while a container runs. It does not wait for a share.
	Track(r release.Record, shares []core.ShareSpec)
	// WriteBack returns nil if the kernel has nothing left to write to the shares for the record's grant. It returns when
	// ctx is done.
	WriteBack(ctx context.Context, r release.Record, shares []core.ShareSpec) error
	// Forget is called when the node has no grant for the service.
	Forget(core.ServiceName)
}

// shareWriteBackTimeout is how long one attempt waits for the shares. The kernel continues afterwards. The leader fences a
// holder that has not reported 20 s after the container's own timeout.
const shareWriteBackTimeout = 5 * time.Second

var errProcessesRemain = errors.New("killed processes have not exited, and may be waiting for a share")

// writableShares returns the shares to which the service can write according to the current cluster document.
func (r *runner) writableShares() []core.ShareSpec {
	state := r.cfg.Replica.State()
	spec := state.Spec.Service(r.name)
	if spec == nil || r.cfg.Shares == nil {
		return nil
	}
	return spec.WritableShares()
}

// trackShares prepares the write-back of the shares of a running container.
func (r *runner) trackShares(record release.Record) {
	if shares := r.writableShares(); len(shares) > 0 {
		r.cfg.Shares.Track(record, shares)
	}
}

// writeBackShares returns nil if nothing that a stopped service has written under the grant can still reach a share (I3).
func (r *runner) writeBackShares(ctx context.Context, g core.Grant) error {
	shares := r.writableShares()
	if len(shares) == 0 || g.SharesWritten {
		return nil
	}
	here, err := r.cfg.Node.Inspect(r.name)
	if err != nil {
		return err
	}
	record := here.Record
	switch {
	case record == nil || record.Epoch != g.Epoch:
		return nil
	case here.Facts.HasProcesses:
		return errProcessesRemain
	case record.Init.PID == 0 && record.Run <= 1: // no container has run
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, shareWriteBackTimeout)
	defer cancel()
	return r.cfg.Shares.WriteBack(ctx, *record, shares)
}

// reportSharesWritten completes the report of a contained service once its shares are written back.
func (r *runner) reportSharesWritten(ctx context.Context, state core.State, g core.Grant) {
	if g.Phase == core.PhaseContained && !state.HasStoppedWriting(r.name) && r.writeBackShares(ctx, g) == nil {
		r.report(ctx, core.Contained{Service: r.name, Epoch: g.Epoch, BootID: g.BootID, SharesWritten: true})
	}
}

package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
)

// adoptedStart is a run that an earlier daemon has started, and that has not passed a probe yet.
type adoptedStart struct {
	epoch core.Epoch
	run   int
	since time.Time // its first failed probe under this daemon
}

// codeNoResponse marks a start whose container runs, but has not passed its probes in time. No helper reports it.
const codeNoResponse fault.Code = "no-response"

func startLimitFailure(spec core.ServiceSpec, lastProbe error) *fault.Failure {
	message := fmt.Sprintf("does not respond within its start limit of %s: %v", spec.StartLimit, lastProbe)
	return &fault.Failure{Code: codeNoResponse, Message: message}
}

// isAdoptedStartLate reports whether an adopted run has failed its probes for a whole start timeout under
// Pacemaker. Without Pacemaker the leader checks that timeout.
func (r *runner) isAdoptedStartLate(ctx context.Context, grant core.Grant, spec core.ServiceSpec) bool {
	if r.adopted.epoch != grant.Epoch || r.adopted.run != grant.Run {
		r.adopted = adoptedStart{epoch: grant.Epoch, run: grant.Run, since: clock.Now(ctx)}
	}
	state := r.cfg.Replica.State()
	if state.Spec.Manager != core.ManagerPacemaker || state.Maintenance.On || ctx.Err() != nil {
		return false
	}
	return r.wanted(state, grant) && clock.Since(ctx, r.adopted.since) >= spec.StartLimit
}

// failAdoptedStart does what the earlier daemon would have done at the start timeout.
func (r *runner) failAdoptedStart(ctx context.Context, state core.State, grant core.Grant, failure *fault.Failure) time.Duration {
	if grant.Staged {
		return r.reportFailedRestart(ctx, state, grant, failure)
	}
	return r.stopAfter(ctx, state, grant, failure)
}

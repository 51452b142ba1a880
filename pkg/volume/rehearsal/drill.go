package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/volume/backup"
)

// Drilled is the result of a restore drill that was executed.
type Drilled struct {
	Backup  time.Time     // when the backup was made; zero if it was not restored
	Restore time.Duration // that it took
	Start   time.Duration // until it had booted and the probes passed, or failed for too long
	Failure string        // empty if the restored service passed its probes
	NoProbe bool          // the service has no probe that it had to pass
}

// Drill restores the newest backup of a service into an image of its own, and starts it like a clone
// in a rehearsal. An error means that the drill did not take place. ctx, daemon and left are as in
// Run.
func (r *Runner) Drill(ctx, daemon context.Context, service core.ServiceSpec, from core.BackupPlace, say func(string)) (result Drilled, left, err error) {
	if !r.begin(service.Name) {
		return result, nil, ErrBusy
	}
	defer r.end(service.Name)
	if err := r.cleanUp(ctx, service.Name); err != nil {
		return result, nil, fmt.Errorf("remove what an earlier rehearsal left: %w", err)
	}
	n := note{Volume: service.Volume}
	if err := r.write(service.Name, n); err != nil {
		return result, nil, err
	}
	result, left, err = r.inRestored(ctx, daemon, service, from, say)
	if daemon.Err() == nil && left == nil {
		left = r.forget(daemon, service.Name, n)
	}
	return result, left, err
}

// inRestored restores and starts the service, and removes it again.
func (r *Runner) inRestored(ctx, daemon context.Context, service core.ServiceSpec, from core.BackupPlace, say func(string)) (result Drilled, left, err error) {
	const noSnapshot = ""
	order := r.order(service, noSnapshot)
	order.Drill = &backup.Wanted{From: from, Service: service.Name}
	clone, err := r.Start(ctx, order, say)
	if err != nil {
		return result, nil, err
	}
	defer func() {
		say("remove the restored volume")
		left = end(daemon, clone)
	}()
	run, err := clone.Started(ctx)
	var failure *fault.Failure
	if errors.As(err, &failure) && ctx.Err() == nil && !preventsDrill(failure.Code) {
		result.Failure = failure.Message
		return result, nil, nil
	}
	if err != nil {
		return result, nil, err
	}
	if run.Restored == nil {
		return result, nil, errors.New("the helper did not restore a backup")
	}
	result.Backup, result.Restore = run.Restored.Backup, run.Restored.Took
	result.NoProbe = noProbe(service)
	say("the restored service has started; waiting until it has booted" + andProbes(service))
	unhealthy, err := r.awaitHealthy(ctx, service, run, say)
	result.Start = time.Since(run.Restored.Ended)
	if unhealthy == nil && err == nil {
		unhealthy, err = r.newFault(ctx, run, nil)
	}
	if unhealthy != nil {
		result.Failure = fmt.Sprintf("the restored service does not work without a network: %v", unhealthy)
	}
	return result, nil, err
}

// preventsDrill reports whether a failure is unrelated to the backup.
func preventsDrill(code fault.Code) bool {
	switch code {
	case fault.CodeBackupTarget, fault.CodeVolumeFull, fault.CodeImageExists, fault.CodeCephAway, fault.CodeCephConfig, fault.CodeNoCap:
		return true
	}
	return false
}

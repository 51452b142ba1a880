package power

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// This file finishes a `keepone service upgrade` that a shutdown or the loss of its node has interrupted.

const (
	// undoWindow is how long after the beginning of a shutdown a running service may be rolled back. A cancelled
	// shutdown can wait for the charge for hours, and a rollback would undo what users have done meanwhile.
	undoWindow = 15 * time.Minute
	// failedStarts is how many starts of an upgraded service must fail before the upgrade counts as failed.
	failedStarts = 2
)

// upgrade is the unfinished upgrade of a service.
type upgrade struct {
	volume.UnfinishedUpgrade
	service core.ServiceName
	changed core.Time // of its row
	written time.Time // the wall clock at that change
}

// unfinishedUpgrades returns the upgrades in the order of their services.
func unfinishedUpgrades(state *core.State) []upgrade {
	rows := volume.UnfinishedUpgrades.All(state)
	var all []upgrade
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		all = append(all, upgrade{UnfinishedUpgrade: rows[name].Value, service: core.ServiceName(name), changed: rows[name].At, written: rows[name].Wall})
	}
	return all
}

// upgradeRunBy describes an upgrade that a node is running, or returns "". Without that node the upgrade fails.
func upgradeRunBy(state *core.State, node core.NodeName) string {
	for _, name := range state.ServiceNames() {
		for _, o := range state.RunningOperations(name) {
			if o.Kind == core.OperationUpgrade && o.Node == node {
				return o.String()
			}
		}
	}
	return ""
}

// rollbacks returns the rollbacks that were requested since the upgrade began. I8: the last change of the row is no measure,
// because a node that was paused can change the row after the leader has rolled back. Consecutive commands can have the same time.
func (u upgrade) rollbacks(state *core.State) []core.Request {
	began := cmp.Or(u.Began, u.changed)
	var all []core.Request
	for _, r := range state.Requests {
		if r.Kind == core.RequestRollback && r.Service == u.service && r.At >= began {
			all = append(all, r)
		}
	}
	return all
}

// isRolledBack reports whether a rollback has succeeded since the upgrade began.
func (u upgrade) isRolledBack(state *core.State) bool {
	return slices.ContainsFunc(u.rollbacks(state), func(r core.Request) bool { return r.State == core.RequestDone })
}

// failsToStart reports whether the service has failed repeatedly since the upgrade.
func (u upgrade) failsToStart(svc core.Service) bool {
	failures := 0
	for _, f := range svc.Failures {
		if f.At > u.changed {
			failures++
		}
	}
	return failures >= failedStarts
}

func (u upgrade) wayBack() string {
	return fmt.Sprintf("To return to the state before the upgrade: `keepone volume rollback %s --to %s`", u.service, u.Snapshot)
}

// finishUpgrades is the part of the step start-services that precedes the starts. It is done when the next service in
// the shutdown's list may be started as usual. If a rollback is still refused when the step times out, its service stays
// stopped, and the report says why.
func (s *Controller) finishUpgrades(ctx context.Context, p poll) step.Result {
	upgrades := unfinishedUpgrades(p.state)
	// A rollback may take long, so the other services start first.
	for at, name := range p.shutdown.Services {
		isUpgraded := slices.ContainsFunc(upgrades, func(u upgrade) bool { return u.service == name })
		if !isUpgraded && p.state.Services[name].Stopped {
			p.shutdown.Services = slices.Concat([]core.ServiceName{name}, p.shutdown.Services[:at], p.shutdown.Services[at+1:])
			return step.Done()
		}
	}
	for _, u := range upgrades {
		if result := s.finishUpgrade(ctx, p, u); !result.IsDone() {
			return result
		}
	}
	return step.Done()
}

// finishUpgrade takes the next step for one upgrade.
func (s *Controller) finishUpgrade(ctx context.Context, p poll, u upgrade) step.Result {
	svc := p.state.Services[u.service]
	isRunning := !svc.Stopped && svc.Grant != nil && svc.Grant.Phase == core.PhaseRunning
	interrupted := fmt.Sprintf("The shutdown interrupted an upgrade of %s", u.service)
	switch {
	case p.state.RollsBack(u.service):
		// The rollback starts the service. If it is stopped again, an operator has done that.
		p.shutdown.Services = slices.DeleteFunc(p.shutdown.Services, func(name core.ServiceName) bool { return name == u.service })
		return step.Wait("the interrupted upgrade of %s is being rolled back", u.service)
	case svc.Stopped && !slices.Contains(p.shutdown.Services, u.service):
		return step.Done() // an operator has stopped it
	case u.IsAttended(p.state, u.service) && svc.Stopped:
		return step.Wait("the interrupted upgrade of %s has not exited yet", u.service)
	case u.IsAttended(p.state, u.service):
		return step.Done() // the shutdown was cancelled in time
	case u.isRolledBack(p.state):
		return s.closeUpgrade(ctx, p, u, fmt.Sprintf("%s, which is rolled back to snapshot %s", interrupted, u.Snapshot))
	case svc.Rollback.Unfinished():
		return s.closeUpgrade(ctx, p, u, fmt.Sprintf("%s during its rollback, which the start completes", interrupted))
	case u.Applied && isRunning:
		return s.closeUpgrade(ctx, p, u, fmt.Sprintf("%s after its command had succeeded. %s", interrupted, u.wayBack()))
	case u.Applied && (svc.Stopped || !u.failsToStart(svc)):
		return step.Done() // I8: this start is the restart of the upgrade
	case !u.AutoRollback, isRunning && clock.Since(ctx, p.shutdown.Began) > undoWindow:
		return s.closeUpgrade(ctx, p, u, fmt.Sprintf("%s, which is not rolled back, so %s may be half upgraded. %s", interrupted, u.service, u.wayBack()))
	}
	request := volume.RollbackRequest{Service: u.service, To: u.Snapshot, NoWait: true}
	if _, err := step.Call[volume.RolledBack](ctx, s.Daemon, volume.MethodRollback, request); err != nil {
		return step.Wait("%s is half upgraded, and its rollback to snapshot %s fails: %s", u.service, u.Snapshot, step.Reason(err))
	}
	return step.Wait("the interrupted upgrade of %s is being rolled back", u.service)
}

// closeUpgrade adds the outcome of an upgrade to the report of the shutdown, and then to the history.
func (s *Controller) closeUpgrade(ctx context.Context, p poll, u upgrade, outcome string) step.Result {
	if !slices.Contains(p.shutdown.Notes, outcome) {
		p.shutdown.Notes = append(p.shutdown.Notes, outcome)
		return step.Record()
	}
	return step.WaitFor(s.removeUpgrade(ctx, p.state, u, outcome))
}

// removeUpgrade removes the row of an upgrade. A reason that is not empty is added to the history.
func (s *Controller) removeUpgrade(ctx context.Context, state *core.State, u upgrade, reason string) error {
	remove := volume.UnfinishedUpgrades.Remove(state, string(u.service))
	if reason != "" {
		remove.EventKind = core.EventVolume
		remove.Service = u.service
		remove.Reason = reason
	}
	return s.Commit(ctx, remove)
}

// abandonedUpgrades returns the upgrades that neither their node nor a shutdown will finish.
func abandonedUpgrades(state *core.State) []upgrade {
	upgrades := unfinishedUpgrades(state)
	if len(upgrades) == 0 || plan.CurrentPower(state).Order != nil {
		return nil
	}
	return slices.DeleteFunc(upgrades, func(u upgrade) bool { return u.IsAttended(state, u.service) || state.RollsBack(u.service) })
}

func hasAbandonedUpgrade(state *core.State) bool { return len(abandonedUpgrades(state)) > 0 }

// awaitsTakeOver reports whether the leader has to roll back an abandoned upgrade. I8: it does so only once, only soon after
// the failure, and not while an operator is at work, because a rollback also undoes what users have done since.
func (u upgrade) awaitsTakeOver(state *core.State, now time.Time) bool {
	hasFailedUnnoticed := u.AutoRollback && !u.Applied && !u.Reported
	wasTried := len(u.rollbacks(state)) > 0
	isLeftToOperator := state.Maintenance.On || state.Services[u.service].Stopped
	window := undoWindow
	if !u.TakenOver {
		window += volume.CommandTimeout
	}
	isDue := hasFailedUnnoticed && !wasTried && !isLeftToOperator
	return isDue && now.Sub(u.written) < window
}

// takeOver takes the next step to roll back an abandoned upgrade. The next round repeats a step that fails.
func (s *Controller) takeOver(ctx context.Context, state *core.State, u upgrade) {
	if u.TakenOver {
		request := volume.RollbackRequest{Service: u.service, To: u.Snapshot, NoWait: true}
		_, _ = step.Call[volume.RolledBack](ctx, s.Daemon, volume.MethodRollback, request) // it is refused during a failover
		return
	}
	u.TakenOver = true
	put, err := volume.UnfinishedUpgrades.Put(state, string(u.service), u.UnfinishedUpgrade)
	if err != nil {
		return
	}
	put.EventKind = core.EventVolume
	put.Service = u.service
	put.Reason = fmt.Sprintf("an upgrade of %s was interrupted with the node that ran it, so keepone rolls back to snapshot %s", u.service, u.Snapshot)
	_ = s.Commit(ctx, put)
}

// forgetUpgrades rolls abandoned upgrades back, and removes their rows. I8: otherwise a later shutdown would roll a service
// back that has been in use since.
func (s *Controller) forgetUpgrades(ctx context.Context, state *core.State) {
	if !s.Leads() {
		return
	}
	for _, u := range abandonedUpgrades(state) {
		if u.awaitsTakeOver(state, clock.Now(ctx)) {
			s.takeOver(ctx, state, u)
			continue
		}
		reason := ""
		switch {
		case u.Reported || u.isRolledBack(state):
		case u.Applied:
			reason = fmt.Sprintf("the command of an upgrade of %s has succeeded, but its node has not confirmed the restart. %s", u.service, u.wayBack())
		default:
			reason = fmt.Sprintf("an upgrade of %s was interrupted, and is not rolled back. %s", u.service, u.wayBack())
		}
		_ = s.removeUpgrade(ctx, state, u, reason) // the next round repeats it
	}
}

package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/pacemaker/setup"
)

// This file contains the requests that disable a resource, and may enable it again. They undo only their own change, and
// not that of an administrator who has disabled the resource meanwhile.

// stopOrder is a stop that a request has ordered from Pacemaker.
type stopOrder struct {
	resource      string
	isProvisional bool // see crm.StopProvisionally
	wasDisabled   bool // before the request
}

// planStop returns how a resource of the service is stopped. It reads the status again, because the checks of a request
// take seconds.
func (r request) planStop(ctx context.Context, resource string) (stopOrder, error) {
	status, err := r.crm.ReadStatus(ctx)
	if err != nil {
		return stopOrder{}, err
	}
	primitive := resource
	if resource != setup.Container(r.Service) {
		primitive = setup.Volume(r.Service) // it inherits the target-role of its clone
	}
	wasDisabled := slices.ContainsFunc(status.Resources, func(found crm.Resource) bool { return found.ID == primitive && found.IsDisabled() })
	isUnderstood := r.Server.Cluster.State().Level >= core.LevelSafeDefaults // by the status of every member
	return stopOrder{resource: resource, isProvisional: isUnderstood && !wasDisabled, wasDisabled: wasDisabled}, nil
}

func (r request) disable(ctx context.Context, order stopOrder) error {
	switch {
	case !order.isProvisional:
		return r.crm.Enable(ctx, order.resource, false)
	case r.Kind == core.RequestStop:
		return r.crm.StopProvisionally(ctx, order.resource, crm.ProvisionalRole)
	}
	return r.crm.StopProvisionally(ctx, order.resource, crm.TemporaryRole)
}

// withdraw enables the resource again, even if this daemon is exiting. staysDisabled reports that somebody else has disabled
// the service since the order.
func (r request) withdraw(ctx context.Context, order stopOrder) (staysDisabled bool, err error) {
	ctx = context.WithoutCancel(ctx)
	if !order.isProvisional {
		return false, r.crm.Enable(ctx, order.resource, true)
	}
	if err := r.crm.WithdrawStop(ctx, order.resource); err != nil {
		return false, err
	}
	status, err := r.crm.ReadStatus(ctx)
	if err != nil {
		r.Progress.Say(fmt.Sprintf("the stop is withdrawn, but somebody else may have disabled %s: %v", r.Service, err))
		return false, nil
	}
	return slices.ContainsFunc(status.Resources, func(found crm.Resource) bool {
		return slices.Contains(resourcesOf(r.Service), found.ID) && found.IsDisabled() && !found.IsStoppedProvisionally()
	}), nil
}

// disabledMeanwhile returns the response to a request that has yielded to an administrator.
func (r request) disabledMeanwhile(consequence string) api.Answer {
	text := fmt.Sprintf("somebody has disabled %s in Pacemaker meanwhile, so %s: `keepone service start %[1]s` enables it", r.Service, consequence)
	return api.Answer{State: core.RequestFailed, Text: text}
}

// refuseDuringStop refuses a request that would undo the stop of somebody else.
func (r request) refuseDuringStop() error {
	return rpc.Refuse("%s is disabled in Pacemaker, and is about to stop: `keepone service start %[1]s` enables it", r.Service)
}

// stop disables the service's resource, and waits until no node holds the service.
func (r request) stop(ctx context.Context) (api.Answer, error) {
	status, err := r.crm.ReadStatus(ctx)
	if err != nil {
		return api.Answer{}, err
	}
	resource, err := resourceOf(status, r.Service)
	if err != nil {
		return api.Answer{}, err
	}
	if err := r.checkStop(ctx, resource); err != nil {
		return api.Answer{}, err
	}
	order, err := r.planStop(ctx, resource.Resource)
	if err != nil {
		return api.Answer{}, err
	}
	r.Progress.Say("Pacemaker: disable " + order.resource)
	if err := r.disable(ctx, order); err != nil {
		return api.Answer{}, err
	}
	return r.finish(ctx, func(ctx context.Context, r request) (api.Answer, error) { return r.finishStop(ctx, order) })
}

// finishStop withdraws a stop that Pacemaker has not begun by the timeout, because that would take the service down whenever
// its obstacle is removed. A resource that was disabled before the request stays so.
func (r request) finishStop(ctx context.Context, order stopOrder) (api.Answer, error) {
	answer, err := r.awaitRelease(ctx)
	if err != nil || order.wasDisabled {
		return answer, err
	}
	if r.wasIgnored(answer) {
		staysDisabled, err := r.withdraw(ctx, order)
		switch {
		case err != nil:
			return api.Answer{}, fmt.Errorf("withdraw the stop of %s, which Pacemaker may still carry out: %w", r.Service, err)
		case staysDisabled:
			return r.disabledMeanwhile("Pacemaker will still stop it, although it has not begun yet"), nil
		}
		return r.withdrawn(), nil
	}
	if order.isProvisional {
		_ = r.crm.ConfirmStop(ctx, order.resource) // the resource stays disabled either way
	}
	return answer, nil
}

func (r request) awaitRelease(ctx context.Context) (api.Answer, error) {
	isReleased := func(s core.State) bool { return s.Services[r.Service].Grant == nil }
	return r.await(ctx, fmt.Sprintf("%s is stopped and its volume is released", r.Service), isReleased)
}

// wasIgnored reports whether the wait for a stop has timed out while the service still runs.
func (r request) wasIgnored(stopped api.Answer) bool {
	return stopped.State == core.RequestFailed && r.running(r.Server.Cluster.State())
}

func (r request) withdrawn() api.Answer {
	text := fmt.Sprintf("Pacemaker has not begun to stop %s, so the request is withdrawn: `crm_mon -1` shows what it waits for", r.Service)
	return api.Answer{State: core.RequestFailed, Text: text}
}

// restart stops and starts the container. The volume stays on the node if it is a resource of its
// own.
func (r request) restart(ctx context.Context, state core.State) (api.Answer, error) {
	if !r.running(state) {
		return api.Answer{}, rpc.Refuse("%s is not running, so there is nothing to restart", r.Service)
	}
	if _, err := r.startable(ctx); err != nil {
		return api.Answer{}, err
	}
	container := setup.Container(r.Service)
	if err := r.checkStop(ctx, crm.Role{Resource: container}); err != nil {
		return api.Answer{}, err
	}
	order, err := r.planStop(ctx, container)
	if err != nil {
		return api.Answer{}, err
	}
	if order.wasDisabled {
		return api.Answer{}, r.refuseDuringStop()
	}
	r.Progress.Say("Pacemaker: stop and start " + container)
	if err := r.disable(context.WithoutCancel(ctx), order); err != nil {
		_, undone := r.withdraw(ctx, order) // Pacemaker may have disabled it in spite of the error
		return api.Answer{}, errors.Join(err, undone)
	}
	return r.finish(ctx, func(ctx context.Context, r request) (api.Answer, error) {
		answer, err := r.await(ctx, "stopped", func(s core.State) bool { return !r.running(s) })
		staysDisabled, undone := r.withdraw(ctx, order)
		switch {
		case undone != nil:
			return api.Answer{}, undone
		case staysDisabled:
			return r.disabledMeanwhile("it does not start again"), nil
		case err != nil || answer.State != core.RequestDone:
			return answer, err
		}
		return r.await(ctx, fmt.Sprintf("%s responds again", r.Service), r.running)
	})
}

// rollBack stops and starts the service through Pacemaker, also one that was stopped before. The request in State makes the
// next holder roll the volume back.
func (r request) rollBack(ctx context.Context) (api.Answer, error) {
	resource, err := r.startable(ctx)
	if err == nil {
		err = r.checkStop(ctx, resource) // a committed rollback would happen at some later start
	}
	if err != nil {
		return api.Answer{}, err
	}
	order, err := r.planStop(ctx, resource.Resource)
	if err != nil {
		return api.Answer{}, err
	}
	if order.wasDisabled && r.Server.Cluster.State().Services[r.Service].Grant != nil {
		return api.Answer{}, r.refuseDuringStop()
	}
	if err := r.Commit(ctx, r.Kind); err != nil {
		return api.Answer{}, err
	}
	return r.finish(ctx, func(ctx context.Context, r request) (api.Answer, error) { return r.finishRollback(ctx, order) })
}

func (r request) finishRollback(ctx context.Context, order stopOrder) (api.Answer, error) {
	r.Progress.Say("Pacemaker: disable " + order.resource)
	var stopped api.Answer
	err := r.disable(ctx, order)
	if err == nil {
		stopped, err = r.awaitRelease(ctx)
	}
	r.Progress.Say("Pacemaker: enable " + order.resource)
	staysDisabled, undone := r.withdraw(ctx, order)
	switch {
	case undone != nil:
		return api.Answer{}, undone
	case err != nil:
		return api.Answer{}, err
	case staysDisabled:
		return r.disabledMeanwhile("it does not start again to finish the rollback"), nil
	case r.wasIgnored(stopped):
		return r.withdrawn(), nil
	case stopped.State != core.RequestDone:
		return stopped, nil
	}
	return r.Follow(ctx)
}

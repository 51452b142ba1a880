package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

const (
	// transitionSlack is added to a service's own timeouts, because Pacemaker's transitions take time, and a fence
	// may come first.
	transitionSlack = 90 * time.Second
	// moveLifetime is the lifetime of a move's constraint, in case this daemon exits before it can clear the
	// constraint.
	moveLifetime = 10 * time.Minute
	// fenceTimeout races two attempts to fence a node, with the stonith-timeout of the setup.
	fenceTimeout = 2 * time.Minute
	// modeTimeout is how long a request for maintenance waits for Pacemaker's maintenance-mode.
	modeTimeout = 15 * time.Second
	modeEvery   = 500 * time.Millisecond
)

// Orders changes Pacemaker's resources and nodes.
type Orders interface {
	ReadStatus(context.Context) (crm.Status, error)
	// Move adds a constraint that puts a resource on a node. The constraint expires after some time.
	Move(ctx context.Context, r crm.Role, node core.NodeName, ends time.Duration) error
	// Clear removes the constraint of Move.
	Clear(ctx context.Context, r crm.Role, node core.NodeName) error
	// Enable lets a resource run, or stops it until it is enabled again.
	Enable(ctx context.Context, resource string, on bool) error
	// StopProvisionally stops a resource. WithdrawStop undoes that, and ConfirmStop makes it a stop like that of Enable. Both
	// change nothing if somebody has enabled or disabled the resource since.
	StopProvisionally(ctx context.Context, resource, role string) error
	WithdrawStop(ctx context.Context, resource string) error
	ConfirmStop(ctx context.Context, resource string) error
	Standby(ctx context.Context, node core.NodeName, on bool) error
}

// Requests returns the requests.Server.Manager that has Pacemaker carry out operators' requests. It does not ask
// Pacemaker's scheduler first, as a daemon does.
func Requests(orders Orders) func(context.Context, requests.Request) (api.Answer, error) {
	return checkedRequests(orders, nil)
}

func checkedRequests(orders Orders, findObstacle obstacleFinder) func(context.Context, requests.Request) (api.Answer, error) {
	return func(ctx context.Context, r requests.Request) (api.Answer, error) {
		return request{Request: r, crm: orders, findObstacle: findObstacle}.withPacemaker(ctx)
	}
}

// request is an operator's request where Pacemaker manages the cluster.
type request struct {
	requests.Request
	crm          Orders
	findObstacle obstacleFinder // may be nil
}

// withPacemaker carries out a request where Pacemaker manages the cluster.
//
//	switchover, stop, start, restart: Pacemaker does it. It would undo what keepone does behind its back.
//	drain, undrain, maintenance:      keepone commits the request first, so that a refused one changes
//	                                  nothing. Then Pacemaker does the same.
//	stop and start of a shutdown:     keepone does it, while Pacemaker is in maintenance-mode. The CIB keeps what
//	                                  operators have enabled, and a low battery does not wait for corosync.
//	fence and others:                 keepone does it, as without Pacemaker.
func (r request) withPacemaker(ctx context.Context) (api.Answer, error) {
	isStopOrStart := r.Kind == core.RequestStop || r.Kind == core.RequestStart
	if isStopOrStart && history.PlanOf(r.By) == history.PlanPower {
		return r.CommitAndFollow(ctx)
	}
	state := r.Server.Cluster.State()
	switch r.Kind {
	case core.RequestSwitchover, core.RequestStop, core.RequestStart, core.RequestRestart:
		if state.Maintenance.On {
			return api.Answer{}, rpc.Refuse("maintenance mode is on, so Pacemaker does not change %s: run `keepone maintenance off` first", r.Service)
		}
		if state.Spec.Service(r.Service) == nil {
			return api.Answer{}, requests.NoService(r.Service)
		}
	}
	if err := r.checkExcluded(state); err != nil {
		return api.Answer{}, err
	}
	switch r.Kind {
	case core.RequestSwitchover:
		return r.switchover(ctx, state)
	case core.RequestStop:
		return r.stop(ctx)
	case core.RequestStart:
		if state.RollsBack(r.Service) && state.Services[r.Service].Grant != nil { // the start would undo the stop that the rollback needs
			return api.Answer{}, rpc.Refuse("%s is being rolled back, and starts after that", r.Service)
		}
		return r.start(ctx, state)
	case core.RequestRestart:
		return r.restart(ctx, state)
	case core.RequestRollback:
		return r.rollBack(ctx)
	case core.RequestFailover:
		return api.Answer{}, rpc.Refuse("Pacemaker manages %s: fence its holder with `keepone fence NODE`, then Pacemaker starts it on another node", r.Service)
	case core.RequestDrain:
		return r.drain(ctx, state)
	case core.RequestUndrain:
		return r.undrain(ctx, state)
	case core.RequestMaintenance:
		return r.maintenance(ctx)
	case core.RequestMaintenanceOff, core.RequestFence, core.RequestFenceConfirm:
	}
	return r.CommitAndFollow(ctx)
}

// checkExcluded refuses what Pacemaker would do at once although another operation excludes it. A drain
// is refused during an upgrade, because Pacemaker does not wait for the upgrade's command.
func (r request) checkExcluded(state core.State) error {
	var moved []core.ServiceName
	switch r.Kind {
	case core.RequestSwitchover, core.RequestRestart:
		moved = []core.ServiceName{r.Service}
	case core.RequestDrain:
		moved = requests.HeldBy(state, r.Node)
	}
	for _, service := range moved {
		o, excluded := state.Excluding(service, core.OperationMove, r.Within)
		if excluded && (r.Kind != core.RequestDrain || o.Kind == core.OperationUpgrade) {
			return rpc.Refuse("%v", core.ExcludedBy(o, core.OperationMove))
		}
	}
	return nil
}

// switchover moves a service to the node that the operator named, or to the best one:
//
//  1. Refuse what can't succeed.
//  2. Order the move. Pacemaker adds a constraint for it.
//  3. Wait until the service answers on the new node.
//  4. Clear the constraint, which would keep the service there.
func (r request) switchover(ctx context.Context, state core.State) (api.Answer, error) {
	g := state.Services[r.Service].Grant
	switch {
	case g == nil:
		return api.Answer{}, rpc.Refuse("%s is not running on any node, so it can't move: `crm_mon -1` shows what Pacemaker does with it", r.Service)
	case g.Node == r.Node:
		return api.Answer{}, rpc.Refuse("%s is already on %s", r.Service, g.Node)
	}
	wanted, err := r.destinations(ctx, state, g.Node)
	if err != nil {
		return api.Answer{}, err
	}
	resource, err := r.startable(ctx)
	if err != nil {
		return api.Answer{}, err
	}
	to, err := r.firstPossible(ctx, resource, wanted)
	if err != nil {
		return api.Answer{}, err
	}
	if hasWaited, err := r.Quiesce(ctx); hasWaited || err != nil {
		return r.again(ctx, err)
	}
	r.Progress.Say(fmt.Sprintf("Pacemaker: move %s from %s to %s", resource.Resource, g.Node, to))
	if err := r.crm.Move(context.WithoutCancel(ctx), resource, to, moveLifetime); err != nil {
		return api.Answer{}, err
	}
	return r.finish(ctx, func(ctx context.Context, r request) (api.Answer, error) {
		answer, err := r.await(ctx, fmt.Sprintf("%s responds on %s", r.Service, to), func(s core.State) bool {
			g := s.Services[r.Service].Grant
			return g != nil && g.Node == to && g.Phase == core.PhaseRunning
		})
		if err != nil { // this daemon is exiting, and the constraint expires after moveLifetime
			return answer, err
		}
		if err := r.crm.Clear(ctx, resource, to); err != nil {
			r.Progress.Say(fmt.Sprintf("the constraint of the move could not be cleared and keeps %s on %s for %s: %v", r.Service, to, moveLifetime, err))
		}
		return answer, nil
	})
}

// destinations returns the node that the operator named if it can take the service, or else all that can, the best first.
func (r request) destinations(ctx context.Context, state core.State, from core.NodeName) ([]core.NodeName, error) {
	seen := r.Server.SettledFacts(ctx)
	eligible := core.Eligibilities(state, seen.View, r.Server.Cluster.Now())[r.Service]
	if to := r.Node; to != "" {
		if !eligible[to].OK {
			return nil, rpc.Refuse("%s can't run %s: %s", to, r.Service, cmp.Or(eligible[to].Reason, "it is not a member of the cluster"))
		}
		return []core.NodeName{to}, nil
	}
	var names []core.NodeName
	for name, e := range eligible {
		if e.OK && name != from {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil, rpc.Refuse("no other node can run %s now, so it stays on %s: `keepone status` shows why", r.Service, from)
	}
	slices.SortFunc(names, func(a, b core.NodeName) int {
		return cmp.Or(cmp.Compare(eligible[b].Score, eligible[a].Score), cmp.Compare(a, b))
	})
	return names, nil
}

// start enables the service's resource, and waits until the service responds. If keepone itself keeps the service
// stopped, start lifts that first.
func (r request) start(ctx context.Context, state core.State) (api.Answer, error) {
	if err := r.checkStart(ctx); err != nil {
		return api.Answer{}, err
	}
	if state.Services[r.Service].Stopped {
		if err := r.Commit(ctx, r.Kind); err != nil {
			return api.Answer{}, err
		}
		if err := r.enable(context.WithoutCancel(ctx)); err != nil {
			return api.Answer{}, err
		}
		return r.Follow(ctx)
	}
	if err := r.enable(ctx); err != nil {
		return api.Answer{}, err
	}
	return r.await(ctx, fmt.Sprintf("%s responds", r.Service), r.running)
}

func (r request) enable(ctx context.Context) error {
	status, err := r.crm.ReadStatus(ctx)
	if err != nil {
		return err
	}
	resource, err := resourceOf(status, r.Service)
	if err != nil {
		return err
	}
	r.Progress.Say("Pacemaker: enable " + resource.Resource)
	return r.crm.Enable(ctx, resource.Resource, true)
}

func (r request) running(s core.State) bool {
	g := s.Services[r.Service].Grant
	return g != nil && g.Phase == core.PhaseRunning
}

// drain puts a node on standby, for keepone and for Pacemaker.
func (r request) drain(ctx context.Context, state core.State) (api.Answer, error) {
	if len(requests.HeldBy(state, r.Node)) > 0 { // Pacemaker would stop its services, so it must be able to start them elsewhere
		status, err := r.crm.ReadStatus(ctx)
		if err == nil {
			err = waitsForFence(status)
		}
		if err != nil {
			return api.Answer{}, err
		}
	}
	for _, service := range requests.HeldBy(state, r.Node) {
		if !r.hasOtherNode(ctx, state, service) {
			continue // keepone refuses the drain, and knows the reason better
		}
		if err := r.checkDrain(ctx, service); err != nil {
			return api.Answer{}, err
		}
	}
	if hasWaited, err := r.Quiesce(ctx); hasWaited || err != nil {
		return r.again(ctx, err)
	}
	return r.standby(ctx, true, state.Nodes[r.Node].Standby)
}

// again repeats the checks of a request after its wait, unless that has failed.
func (r request) again(ctx context.Context, failure error) (api.Answer, error) {
	if failure != nil {
		return api.Answer{}, failure
	}
	if err := requests.CheckShown(r.Server.Cluster.State(), r.Request.Request); err != nil {
		return api.Answer{}, err
	}
	return r.withPacemaker(ctx)
}

// hasOtherNode reports whether keepone would let a service run on another node than the one to be drained.
func (r request) hasOtherNode(ctx context.Context, state core.State, service core.ServiceName) bool {
	others, _ := core.Candidates(state, r.Server.SettledFacts(ctx).View, r.Server.Cluster.Now(), service, r.Node)
	return len(others) > 0
}

// undrain ends the standby of a node. An operator may have put it on standby with Pacemaker's tools
// only.
func (r request) undrain(ctx context.Context, state core.State) (api.Answer, error) {
	if state.Nodes[r.Node].Standby {
		return r.standby(ctx, false, true)
	}
	status, err := r.crm.ReadStatus(ctx)
	if err != nil {
		return api.Answer{}, err
	}
	if n := status.Node(string(r.Node)); n == nil || !n.Standby {
		return api.Answer{}, rpc.Refuse("node %q is not drained, and Pacemaker does not have it on standby", r.Node)
	}
	r.Progress.Say("Pacemaker: end standby of " + string(r.Node))
	err = r.crm.Standby(ctx, r.Node, false)
	return api.Answer{State: core.RequestDone, Text: string(r.Node) + " may run services again"}, err
}

// standby commits the request, and then tells Pacemaker. If Pacemaker refuses, it commits the
// opposite request: keepone and Pacemaker must agree. A node that was on standby before stays so.
func (r request) standby(ctx context.Context, on, was bool) (api.Answer, error) {
	if err := r.Commit(ctx, r.Kind); err != nil {
		return api.Answer{}, err
	}
	text, opposite := "Pacemaker: standby of "+string(r.Node), core.RequestUndrain
	if !on {
		text, opposite = "Pacemaker: end standby of "+string(r.Node), core.RequestDrain
	}
	r.Progress.Say(text)
	kept := context.WithoutCancel(ctx)
	err := r.crm.Standby(kept, r.Node, on)
	if err == nil {
		return r.Follow(ctx)
	}
	if was != on {
		err = errors.Join(err, r.Server.Commit(kept, core.AddRequest{RequestKind: opposite, Node: r.Node, By: r.By}))
	}
	return api.Answer{}, err
}

// maintenance commits the request. The leader then sets Pacemaker's maintenance-mode: see
// Maintenance.
func (r request) maintenance(ctx context.Context) (api.Answer, error) {
	if err := r.Commit(ctx, r.Kind); err != nil {
		return api.Answer{}, err
	}
	r.Progress.Say("Pacemaker: maintenance-mode")
	for began := clock.Now(ctx); ; {
		if seen := pacemaker.FactsOf.Of(r.Server.Facts(ctx).Extra); seen != nil && seen.Maintenance {
			break
		}
		if clock.Since(ctx, began) >= modeTimeout {
			r.Progress.Say("Pacemaker is not in maintenance-mode yet, so it may still move services; keepone continues to try: see `keepone status`")
			break
		}
		if clock.Pause(ctx, modeEvery) != nil {
			break
		}
	}
	return r.Follow(ctx)
}

// startable returns the service's resource. It refuses the request if Pacemaker would stop the
// service and could not start it.
func (r request) startable(ctx context.Context) (crm.Role, error) {
	status, err := r.statusAfterFences(ctx)
	if err != nil {
		return crm.Role{}, err
	}
	resource, err := resourceOf(status, r.Service)
	if err == nil {
		err = waitsForFence(status)
	}
	return resource, err
}

// statusAfterFences returns Pacemaker's status. For a step of an operation such as an upgrade it first waits for a pending
// fence, because an operator can repeat a request, but a refused step would leave the operation half done.
func (r request) statusAfterFences(ctx context.Context) (crm.Status, error) {
	for began := clock.Now(ctx); ; {
		status, err := r.crm.ReadStatus(ctx)
		isFencing := err == nil && waitsForFence(status) != nil
		if !isFencing || r.Within == "" || clock.Since(ctx, began) >= fenceTimeout {
			return status, err
		}
		r.Progress.Say("waiting until Pacemaker has fenced a node")
		if err := clock.Pause(ctx, followEvery); err != nil {
			return status, err
		}
	}
}

// finish completes a request that must not stay half done. It continues if the caller disconnects or does not
// wait.
func (r request) finish(ctx context.Context, rest func(context.Context, request) (api.Answer, error)) (api.Answer, error) {
	wait := ctx
	if r.NoWait {
		ended, cancel := clock.WithCancel(ctx)
		cancel()
		wait = ended
	}
	answer, err := requests.Detach(wait, r.Server, r.Progress.Say, func(ctx context.Context, say func(string)) (api.Answer, error) {
		own := r
		own.NoWait = false
		own.Progress = requests.ProgressTo(say)
		return rest(ctx, own)
	})
	if r.NoWait {
		return ordered(), nil
	}
	return answer, err
}

func ordered() api.Answer {
	return api.Answer{State: core.RequestDone, Text: "the request was passed to Pacemaker"}
}

// await watches State until done returns true. After a timeout Pacemaker still continues its work.
func (r request) await(ctx context.Context, text string, done func(core.State) bool) (api.Answer, error) {
	limit := transitionSlack
	state, changed := r.Server.Cluster.Watch()
	if spec := state.Spec.Service(r.Service); spec != nil {
		limit += spec.StopLimit + spec.StartLimit
	}
	for began := clock.Now(ctx); ; {
		switch {
		case done(state):
			return api.Answer{State: core.RequestDone, Text: text}, nil
		case r.NoWait:
			return ordered(), nil
		case clock.Since(ctx, began) >= limit:
			return api.Answer{State: core.RequestFailed, Text: fmt.Sprintf("not done within %s (%s); Pacemaker continues: `crm_mon -1` shows what it does",
				limit, requests.WhereIs(state, r.Service))}, nil
		}
		r.Progress.Say(requests.WhereIs(state, r.Service))
		if _, err := clock.Wait(ctx, requests.FollowEvery, changed); err != nil {
			return api.Answer{}, fmt.Errorf("left to Pacemaker, which continues: %w", err)
		}
		state, changed = r.Server.Cluster.Watch()
	}
}

package drain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file migrates the VMs that keepone has moved back to their hosts.

const (
	workReturnVMs = "opennebula-return-vms"
	// returnVMsTimeout limits `keepone vm return`, which can be repeated.
	returnVMsTimeout = 2 * time.Hour
)

func (s *Server) returnVMs(ctx context.Context, c requests.Caller, ask opennebula.ReturnRequest, send func(any) error) (opennebula.VMResults, error) {
	var err error
	if ask.Service, err = opennebula.ChooseFrontEnd(new(s.Cluster.State()), ask.Service); err != nil {
		return opennebula.VMResults{}, rpc.Refuse("%v", err)
	}
	return askEachHolder[opennebula.VMResults](ctx, s, c, ask.Service, returnVMsTimeout, workReturnVMs, ask, send)
}

// homecoming is one run of `keepone vm return`.
type homecoming struct {
	server  *Server
	client  *oned.Client
	service core.ServiceName
	say     func(string)

	waiting []int // have not been tried since the last VM arrived
	moving  map[int]restart.LiveTarget
	stuck   map[int]opennebula.VMResult // are tried again after an arrival, which may have made room
	results []opennebula.VMResult
}

func (s *Server) returnVMsHere(ctx context.Context, by string, ask opennebula.ReturnRequest, say func(string)) (opennebula.VMResults, error) {
	ctx, end := requests.CancelWithCaller(ctx)
	defer end()
	ctx, cancel := clock.WithTimeout(ctx, returnVMsTimeout)
	defer cancel()
	client, err := s.Client(ask.Service)
	if err != nil {
		return opennebula.VMResults{}, err
	}
	state := s.Cluster.State()
	h := homecoming{server: s, client: client, service: ask.Service, say: say, moving: map[int]restart.LiveTarget{}, stuck: map[int]opennebula.VMResult{}}
	if h.waiting, err = h.selectVMs(ctx, &state, ask.Host); err != nil {
		return opennebula.VMResults{}, err
	}
	for len(h.waiting)+len(h.moving) > 0 {
		if err := h.round(ctx); err != nil {
			return opennebula.VMResults{}, err
		}
	}
	all := opennebula.NewVMResults(ask.Service, slices.AppendSeq(h.results, maps.Values(h.stuck)))
	if moved := all.Count(opennebula.VMMigrated); moved > 0 {
		s.noteRepair(ctx, ask.Service, fmt.Sprintf("keepone vm return by %s: migrated %s back", by, phrase.Count(moved, "VM")))
	}
	return all, nil
}

// selectVMs returns the displaced VMs of one host, or of all if its name is empty.
func (h *homecoming) selectVMs(ctx context.Context, state *core.State, name string) ([]int, error) {
	if name != "" {
		hosts, err := h.client.Hosts(ctx)
		if err != nil {
			return nil, access.Unanswered(h.service, err)
		}
		var names []string
		for _, host := range hosts {
			names = append(names, host.Name)
		}
		if name, err = opennebula.HostNamed(state, names, name); err != nil {
			return nil, rpc.Refuse("%v", err)
		}
	}
	away := opennebula.DisplacedOf(state, h.service)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(away)), func(vm int) bool { return name != "" && away[vm].Home != name }), nil
}

// round starts the next migrations, and collects those that have finished.
func (h *homecoming) round(ctx context.Context) error {
	state := h.server.Cluster.State()
	if why := h.server.whyHandsOff(&state, h.service); why != "" {
		return rpc.Refuse("keepone migrates no VM back now, because %s", why)
	}
	if len(h.moving) < liveAtOnce && len(h.waiting) > 0 {
		if err := h.startNext(ctx, &state); err != nil {
			return err
		}
	}
	if len(h.moving) == 0 {
		return nil
	}
	if err := clock.Pause(ctx, vmsEvery); err != nil {
		return fmt.Errorf("OpenNebula finishes the migrations that have begun: %w", context.Cause(ctx))
	}
	for _, vm := range slices.Sorted(maps.Keys(h.moving)) {
		if err := h.collect(ctx, vm); err != nil {
			return err
		}
	}
	return nil
}

func (h *homecoming) startNext(ctx context.Context, state *core.State) error {
	next := h.waiting[:min(len(h.waiting), plannedAtOnce)]
	targets, err := restart.ReturnTargets(ctx, h.client, &state.Spec, opennebula.DisplacedOf(state, h.service), next)
	if err != nil {
		return access.Unanswered(h.service, err)
	}
	h.waiting = h.waiting[len(next):]
	var later, settled []int
	for _, vm := range next {
		target, isAway := targets[vm]
		delete(h.stuck, vm)
		switch {
		case !isAway:
			settled = append(settled, vm)
		case target.Reason != "":
			h.stuck[vm] = stays(vm, target, target.Reason)
		case len(h.moving) >= liveAtOnce:
			later = append(later, vm)
		default:
			h.start(ctx, vm, target)
		}
	}
	h.waiting = slices.Concat(later, h.waiting)
	return h.forget(ctx, settled...)
}

func stays(vm int, target restart.LiveTarget, reason string) opennebula.VMResult {
	return opennebula.VMResult{ID: vm, Name: target.Name, Result: opennebula.VMRefused, Host: target.From, Reason: reason}
}

func (h *homecoming) start(ctx context.Context, vm int, target restart.LiveTarget) {
	isSent, err := migrateIfRunning(ctx, h.client, vm, target)
	switch {
	case err != nil:
		h.results = append(h.results, stays(vm, target, err.Error()))
	case !isSent:
		h.stuck[vm] = stays(vm, target, "its state has just changed")
	default:
		h.moving[vm] = target
		h.say(fmt.Sprintf("migrating %s from %s to %s, and %d more after it", target.Name, target.From, target.HostName, len(h.waiting)))
	}
}

// collect records the result of a migration if it has finished.
func (h *homecoming) collect(ctx context.Context, vm int) error {
	target := h.moving[vm]
	isOver, hasArrived, err := migrationResult(ctx, h.client, vm, target)
	if err != nil {
		return access.Unanswered(h.service, err)
	}
	if !isOver {
		return nil
	}
	delete(h.moving, vm)
	if !hasArrived {
		h.results = append(h.results, stays(vm, target, fmt.Sprintf("its migration has failed, see `onevm show %d`", vm)))
		return nil
	}
	h.results = append(h.results, opennebula.VMResult{ID: vm, Name: target.Name, Result: opennebula.VMMigrated, Host: target.HostName})
	h.waiting = append(h.waiting, slices.Sorted(maps.Keys(h.stuck))...)
	clear(h.stuck)
	return h.forget(ctx, vm)
}

// migrationResult reports whether a live migration is over, and whether the VM is on its target.
func migrationResult(ctx context.Context, client *oned.Client, vm int, target restart.LiveTarget) (isOver, hasArrived bool, err error) {
	d, err := client.Details(ctx, vm)
	isOver = err == nil && vmstate.Of(d).Phase != vmstate.Migrating
	return isOver, isOver && d.Last().HostID == target.Host, err
}

func (h *homecoming) forget(ctx context.Context, vms ...int) error {
	return h.server.CommitChange(ctx, opennebula.ChangeDisplaced(h.service, func(all opennebula.Displacements) {
		for _, vm := range vms {
			delete(all, vm)
		}
	}))
}

// noteRepair adds an event to the history. What it reports has happened, so a failure is only logged.
func (s *Server) noteRepair(ctx context.Context, service core.ServiceName, text string) {
	event := core.AddEvent{EventKind: core.EventRepair, Service: service, Node: s.Node, Reason: core.Truncate(terminal.Printable(text), core.MaxText)}
	if err := s.Commit(ctx, event); err != nil {
		s.Log.Warn("add an event to the history", "service", string(service), "event", text, "err", err)
	}
}

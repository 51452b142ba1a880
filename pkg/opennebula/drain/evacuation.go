package drain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/phrase"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// The work of a front-end's holder for a drain.
const (
	workCountVMs   = "opennebula-count-guests"
	workMoveVMs    = "opennebula-move-guests"
	workEnableHost = "opennebula-enable-host"
)

const (
	// vmsTimeout is how long an undrain, or a drain without --guests, waits for OpenNebula.
	vmsTimeout = 4 * time.Second
	// vmsEvery is the interval between two checks of the VMs that have to leave a node.
	vmsEvery = 2 * time.Second
	// stuckTimeout is how long VMs may wait for a host that can take them. It is more than ACTION_TIMEOUT
	// of OpenNebula 7: for so long its scheduler moves no VM if one migration has failed.
	stuckTimeout = 7 * time.Minute
	// reachTimeout is how long the front-end may be away while VMs are migrated, for example because it
	// fails over.
	reachTimeout = 2 * time.Minute
)

// vmOrder names a front-end, and the node that the work is about.
type vmOrder struct {
	Service core.ServiceName
	Node    core.NodeName
	For     time.Duration
	Except  []int `json:",omitempty"` // VMs that stay
}

// vmCount is the number of VMs that OpenNebula runs on a node.
type vmCount struct {
	Running int
	Names   string `json:",omitempty"` // of the first ones
}

// remark tells the operator of a drain how many VMs stay on the node, and enables the host after an
// undrain. It is one of requests.Server.Remarks.
func (s *Server) remark(ctx context.Context, c requests.Caller, ask api.Request) func(error) string {
	switch ask.Kind {
	case core.RequestDrain:
		count := s.countVMs(ctx, c, ask.Node)
		return func(error) string { return count() }
	case core.RequestUndrain:
		return func(err error) string {
			if err != nil {
				return ""
			}
			text, _ := s.enableHost(ctx, c, ask.Node)
			return text
		}
	}
	return nil
}

// countVMs starts a query for the number of VMs that OpenNebula runs on a node. The returned function waits briefly, and
// returns the result as a sentence. A drain does not depend on it.
func (s *Server) countVMs(ctx context.Context, c requests.Caller, node core.NodeName) func() string {
	frontEnds := s.RunningFrontEnds()
	ctx, cancel := clock.WithTimeout(ctx, vmsTimeout)
	var mu sync.Mutex
	var asked clock.Group
	sum, silent := 0, false
	for service, holder := range frontEnds {
		asked.Go(ctx, func(ctx context.Context) {
			count, err := requests.Ask[vmCount](ctx, s.Server, c, holder, workCountVMs, vmOrder{Service: service, Node: node}, func(string) {})
			mu.Lock()
			defer mu.Unlock()
			sum, silent = sum+count.Running, silent || err != nil
		})
	}
	return func() string {
		defer cancel()
		asked.Wait() // ctx cancels the query
		if silent {
			return "OpenNebula has not reported how many virtual machines run there"
		}
		if sum == 0 {
			return ""
		}
		return fmt.Sprintf("OpenNebula still runs %s there, which `keepone drain %s --guests` migrates", phrase.Count(sum, "virtual machine"), node)
	}
}

// moveVMs makes every front-end migrate its VMs from a node. It stops when its caller disconnects.
func (s *Server) moveVMs(ctx context.Context, c requests.Caller, ask opennebula.MoveRequest, send func(any) error) (opennebula.VMsMoved, error) {
	state := s.Cluster.State()
	if _, member := state.Nodes[ask.Node]; !member {
		return opennebula.VMsMoved{}, rpc.Refuse("node %q is not a member: `keepone node list` shows them", ask.Node)
	}
	frontEnds := s.RunningFrontEnds()
	if len(frontEnds) == 0 {
		return opennebula.VMsMoved{}, rpc.Refuse("no service with an opennebula probe runs now, so keepone can't migrate the virtual machines. Without --guests, they stay on the node")
	}
	var all opennebula.VMsMoved
	for service := range frontEnds {
		order := vmOrder{Service: service, Node: ask.Node, For: ask.For, Except: ask.Except}
		moved, err := askEachHolder[opennebula.VMsMoved](ctx, s, c, service, ask.For, workMoveVMs, order, send)
		if err != nil {
			return all, err
		}
		all.Moved += moved.Moved
		for _, left := range moved.Left {
			left.Service = service
			all.Left = append(all.Left, left)
		}
	}
	return all, nil
}

// askEachHolder runs work that migrates VMs on the holder of a front-end. If that fails over meanwhile, its next holder continues.
func askEachHolder[Out any](ctx context.Context, s *Server, c requests.Caller, service core.ServiceName, timeout time.Duration, work string, order any, send func(any) error) (Out, error) {
	progress := requests.NewProgress(ctx, send)
	for began := clock.Now(ctx); ; {
		holder := s.RunningFrontEnds()[service]
		err := error(rpc.Refuse("%s is not running: see `keepone status`", service))
		var moved Out
		if holder == "" {
			progress.Say(fmt.Sprintf("waiting until %s runs again: the migration continues then", service))
		} else {
			moved, err = requests.AskCancellable[Out](ctx, s.Server, c, holder, work, order, send)
		}
		if err == nil || ctx.Err() != nil {
			return moved, err
		}
		// Only a failover of the front-end is a reason to try again.
		hasSameHolder := holder != "" && s.RunningFrontEnds()[service] == holder
		if hasSameHolder || clock.Since(ctx, began) > timeout {
			return moved, err
		}
		if err := clock.Pause(ctx, vmsEvery); err != nil {
			return moved, err
		}
	}
}

func (s *Server) countVMsHere(ctx context.Context, _ string, order vmOrder, _ func(string)) (vmCount, error) {
	ctx, cancel := clock.WithTimeout(ctx, vmsTimeout)
	defer cancel()
	client, err := s.Client(order.Service)
	if err != nil {
		return vmCount{}, err
	}
	e := evacuation{server: s, client: client, service: order.Service, node: order.Node, except: order.Except}
	leaving, err := e.listVMs(ctx)
	return vmCount{len(leaving), vmNames(leaving)}, err
}

// evacuation makes OpenNebula migrate the VMs of one node, and waits for the migrations.
type evacuation struct {
	server  *Server
	client  *oned.Client
	service core.ServiceName
	node    core.NodeName
	except  []int // VMs that stay
	host    oned.Host
	*evacuationRecord
}

// moveVMsHere disables the host first, so that OpenNebula places no VM on it. A VM whose host is not
// known to run is not moved: it could then run twice (I3).
func (s *Server) moveVMsHere(ctx context.Context, _ string, order vmOrder, say func(string)) (opennebula.VMsMoved, error) {
	ctx, end := requests.CancelWithCaller(ctx)
	defer end()
	client, err := s.Client(order.Service)
	if err != nil {
		return opennebula.VMsMoved{}, err
	}
	key := evacuationKey{order.Service, order.Node}
	s.undrains.cancel(key)
	e := evacuation{server: s, client: client, service: order.Service, node: order.Node, except: order.Except}
	leaving, err := e.listVMs(ctx)
	switch {
	case err != nil:
		return opennebula.VMsMoved{}, err
	case e.host.Name == "":
		say(fmt.Sprintf("%s has no host for %s", order.Service, order.Node))
		return opennebula.VMsMoved{}, nil
	case e.host.State.Failed() || s.Facts(ctx).View.Nodes[order.Node].Live != core.LiveOnline:
		return opennebula.VMsMoved{}, rpc.Refuse("%s is not online, or OpenNebula does not reach it, so its virtual machines can't be migrated. If it is lost: `keepone fence %[1]s`", order.Node)
	}
	e.evacuationRecord = s.evacuations.take(key, clock.Now(ctx))
	e.isOfPlan = s.IsPlanActive(new(s.Cluster.State()))
	defer func() { s.evacuations.keep(key, e.evacuationRecord, clock.Now(ctx)) }()
	if err := e.disable(ctx); err != nil {
		return opennebula.VMsMoved{}, err
	}
	return e.follow(ctx, leaving, order.For, say)
}

// disable disables the host. The mark comes first: `keepone undrain` enables only what a drain has
// disabled.
func (e *evacuation) disable(ctx context.Context) error {
	if e.host.State == oned.HostDisabled || e.host.State == oned.HostOffline {
		return nil
	}
	if err := e.client.MarkDrained(ctx, e.host.ID, true); err != nil {
		return err
	}
	return e.client.SetHost(ctx, e.host.ID, oned.DisableHost)
}

// leavingVM is a VM that needs the node.
type leavingVM struct {
	oned.VM
	moving bool // OpenNebula is migrating it
}

// listVMs returns the VMs that need the node: those that run there, and those whose migration from it has not finished.
func (e *evacuation) listVMs(ctx context.Context) ([]leavingVM, error) {
	host, known, err := e.server.HostOf(ctx, e.client, e.service, e.node)
	if err != nil || !known {
		return nil, err
	}
	e.host = host
	vms, err := e.client.VMs(ctx)
	if err != nil {
		return nil, access.Unanswered(e.service, err)
	}
	var leaving []leavingVM
	for _, vm := range vms {
		if vm.State != oned.StateActive || slices.Contains(e.except, vm.ID) {
			continue
		}
		state := oned.StateName(vm.State, vm.LCM)
		moving := strings.Contains(state, "MIGRATE")
		here := vm.HostID == host.ID && !moving || slices.Contains(host.VMs, vm.ID)
		if moving && !here { // its files may still be copied from its earlier host
			d, err := e.client.Details(ctx, vm.ID)
			if err != nil {
				return nil, access.Unanswered(e.service, err)
			}
			here = vm.HostID == host.ID || len(d.Placements) > 1 && d.Placements[len(d.Placements)-2].HostID == host.ID
		}
		if here {
			leaving = append(leaving, leavingVM{vm, moving && !strings.HasSuffix(state, "_FAILURE")})
		}
	}
	return leaving, nil
}

// follow waits until no VM needs the node, or until the rest can't move.
func (e *evacuation) follow(ctx context.Context, leaving []leavingVM, limit time.Duration, say func(string)) (opennebula.VMsMoved, error) {
	all := len(leaving)
	began := clock.Now(ctx)
	reached := began       // when the front-end last responded
	var took time.Duration // duration of the last check
	for round := 0; ; round++ {
		e.noteDisplaced(ctx, leaving)
		now := clock.Now(ctx)
		// A call that continues an earlier one gets its own time, in case the operator has removed the obstacle.
		stalled := now.Sub(e.progress) > stuckTimeout && now.Sub(began) > stuckTimeout
		switch {
		case len(leaving) == 0:
			return opennebula.VMsMoved{Moved: all}, nil
		case now.Sub(began) > limit, stalled, round > 0 && e.needOperator(leaving):
			return opennebula.VMsMoved{Moved: max(0, all-len(leaving)), Left: e.reasons(ctx, leaving)}, nil
		}
		e.noteMigrations(leaving, now)
		e.migrate(ctx, leaving, say)
		say(fmt.Sprintf("%s left on %s: %s", phrase.Count(len(leaving), "virtual machine"), e.node, vmNames(leaving)))
		if err := clock.Pause(ctx, max(vmsEvery, access.RestFactor*took)); err != nil {
			return opennebula.VMsMoved{}, fmt.Errorf("OpenNebula continues to migrate the virtual machines: %w", context.Cause(ctx))
		}
		looked := clock.Now(ctx)
		next, err := e.listVMs(ctx)
		took = clock.Since(ctx, looked)
		if err != nil {
			if clock.Since(ctx, reached) > reachTimeout {
				return opennebula.VMsMoved{}, err
			}
			continue
		}
		reached = clock.Now(ctx)
		if len(next) < len(leaving) || slices.ContainsFunc(next, func(g leavingVM) bool { return g.moving }) {
			e.progress = reached
			e.hasMoved = true
		}
		all, leaving = max(all, len(next)), next
	}
}

func vmNames(leaving []leavingVM) string {
	const most = 5
	var names []string
	for _, g := range leaving[:min(len(leaving), most)] {
		names = append(names, fmt.Sprintf("%s (%s)", g.Name, oned.StateName(g.State, g.LCM)))
	}
	if len(leaving) > most {
		names = append(names, fmt.Sprintf("and %d more", len(leaving)-most))
	}
	return strings.Join(names, ", ")
}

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
	workCountGuests = "opennebula-count-guests"
	workMoveGuests  = "opennebula-move-guests"
	workEnableHost  = "opennebula-enable-host"
)

const (
	// guestsTimeout is how long an undrain, or a drain without --guests, waits for OpenNebula.
	guestsTimeout = 4 * time.Second
	// guestsEvery is the interval between two checks of the VMs that have to leave a node.
	guestsEvery = 2 * time.Second
	// stuckGuests is how long VMs may wait for a host that can take them. It is more than ACTION_TIMEOUT
	// of OpenNebula 7: for so long its scheduler moves no VM if one migration has failed.
	stuckGuests = 7 * time.Minute
	// reachTimeout is how long the front-end may be away while VMs are migrated, for example because it
	// fails over.
	reachTimeout = 2 * time.Minute
)

// guestOrder names a front-end, and the node that the work is about.
type guestOrder struct {
	Service core.ServiceName
	Node    core.NodeName
	For     time.Duration
	Except  []int `json:",omitempty"` // VMs that stay
}

// guestCount is the number of VMs that OpenNebula runs on a node.
type guestCount struct {
	Running int
	Names   string `json:",omitempty"` // of the first ones
}

// remark tells the operator of a drain how many VMs stay on the node, and enables the host after an
// undrain. It is one of requests.Server.Remarks.
func (s *Server) remark(ctx context.Context, c requests.Caller, ask api.Request) func(error) string {
	switch ask.Kind {
	case core.RequestDrain:
		count := s.countGuests(ctx, c, ask.Node)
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

// countGuests starts a query for the number of VMs that OpenNebula runs on a node. The returned function waits briefly, and
// returns the result as a sentence. A drain does not depend on it.
func (s *Server) countGuests(ctx context.Context, c requests.Caller, node core.NodeName) func() string {
	frontEnds := s.RunningFrontEnds()
	ctx, cancel := clock.WithTimeout(ctx, guestsTimeout)
	var mu sync.Mutex
	var asked clock.Group
	sum, silent := 0, false
	for service, holder := range frontEnds {
		asked.Go(ctx, func(ctx context.Context) {
			count, err := requests.Ask[guestCount](ctx, s.Server, c, holder, workCountGuests, guestOrder{Service: service, Node: node}, func(string) {})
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

// moveGuests makes every front-end migrate its VMs from a node. It stops when its caller disconnects.
func (s *Server) moveGuests(ctx context.Context, c requests.Caller, ask opennebula.Guests, send func(any) error) (opennebula.GuestsMoved, error) {
	state := s.Cluster.State()
	if _, member := state.Nodes[ask.Node]; !member {
		return opennebula.GuestsMoved{}, rpc.Refuse("node %q is not a member: `keepone node list` shows them", ask.Node)
	}
	frontEnds := s.RunningFrontEnds()
	if len(frontEnds) == 0 {
		return opennebula.GuestsMoved{}, rpc.Refuse("no service with an opennebula probe runs now, so keepone can't migrate the virtual machines. Without --guests, they stay on the node")
	}
	var all opennebula.GuestsMoved
	for service := range frontEnds {
		moved, err := s.moveGuestsOf(ctx, c, guestOrder{Service: service, Node: ask.Node, For: ask.For, Except: ask.Excepted()}, send)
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

// moveGuestsOf follows the front-end if it fails over meanwhile: its next holder continues.
func (s *Server) moveGuestsOf(ctx context.Context, c requests.Caller, order guestOrder, send func(any) error) (opennebula.GuestsMoved, error) {
	progress := requests.NewProgress(ctx, send)
	for began := clock.Now(ctx); ; {
		holder := s.RunningFrontEnds()[order.Service]
		err := error(rpc.Refuse("%s is not running: see `keepone status`", order.Service))
		var moved opennebula.GuestsMoved
		if holder == "" {
			progress.Say(fmt.Sprintf("waiting until %s runs again: the migration continues then", order.Service))
		} else {
			moved, err = requests.AskCancellable[opennebula.GuestsMoved](ctx, s.Server, c, holder, workMoveGuests, order, send)
		}
		if err == nil || ctx.Err() != nil {
			return moved, err
		}
		// Only a failover of the front-end is a reason to try again.
		hasSameHolder := holder != "" && s.RunningFrontEnds()[order.Service] == holder
		if hasSameHolder || clock.Since(ctx, began) > order.For {
			return moved, err
		}
		if err := clock.Pause(ctx, guestsEvery); err != nil {
			return moved, err
		}
	}
}

func (s *Server) countGuestsHere(ctx context.Context, _ string, order guestOrder, _ func(string)) (guestCount, error) {
	ctx, cancel := clock.WithTimeout(ctx, guestsTimeout)
	defer cancel()
	client, err := s.Client(order.Service)
	if err != nil {
		return guestCount{}, err
	}
	e := evacuation{server: s, client: client, service: order.Service, node: order.Node, except: order.Except}
	guests, err := e.listGuests(ctx)
	return guestCount{len(guests), guestNames(guests)}, err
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

// moveGuestsHere disables the host first, so that OpenNebula places no VM on it. A VM whose host is not
// known to run is not moved: it could then run twice (I3).
func (s *Server) moveGuestsHere(ctx context.Context, _ string, order guestOrder, say func(string)) (opennebula.GuestsMoved, error) {
	ctx, end := requests.CancelWithCaller(ctx)
	defer end()
	client, err := s.Client(order.Service)
	if err != nil {
		return opennebula.GuestsMoved{}, err
	}
	key := evacuationKey{order.Service, order.Node}
	s.undrains.cancel(key)
	e := evacuation{server: s, client: client, service: order.Service, node: order.Node, except: order.Except}
	guests, err := e.listGuests(ctx)
	switch {
	case err != nil:
		return opennebula.GuestsMoved{}, err
	case e.host.Name == "":
		say(fmt.Sprintf("%s has no host for %s", order.Service, order.Node))
		return opennebula.GuestsMoved{}, nil
	case e.host.State.Failed() || s.Facts(ctx).View.Nodes[order.Node].Live != core.LiveOnline:
		return opennebula.GuestsMoved{}, rpc.Refuse("%s is not online, or OpenNebula does not reach it, so its virtual machines can't be migrated. If it is lost: `keepone fence %[1]s`", order.Node)
	}
	e.evacuationRecord = s.evacuations.take(key, clock.Now(ctx))
	e.isOfPlan = s.IsPlanActive(new(s.Cluster.State()))
	defer func() { s.evacuations.keep(key, e.evacuationRecord, clock.Now(ctx)) }()
	if err := e.disable(ctx); err != nil {
		return opennebula.GuestsMoved{}, err
	}
	return e.follow(ctx, guests, order.For, say)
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

// guest is a VM that needs the node.
type guest struct {
	oned.VM
	moving bool // OpenNebula is migrating it
}

// listGuests returns the VMs that need the node: those that run there, and those whose migration from it has not finished.
func (e *evacuation) listGuests(ctx context.Context) ([]guest, error) {
	host, known, err := e.server.HostOf(ctx, e.client, e.service, e.node)
	if err != nil || !known {
		return nil, err
	}
	e.host = host
	vms, err := e.client.VMs(ctx)
	if err != nil {
		return nil, access.Unanswered(e.service, err)
	}
	var guests []guest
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
			guests = append(guests, guest{vm, moving && !strings.HasSuffix(state, "_FAILURE")})
		}
	}
	return guests, nil
}

// follow waits until no VM needs the node, or until the rest can't move.
func (e *evacuation) follow(ctx context.Context, guests []guest, limit time.Duration, say func(string)) (opennebula.GuestsMoved, error) {
	all := len(guests)
	began := clock.Now(ctx)
	reached := began       // when the front-end last responded
	var took time.Duration // duration of the last check
	for round := 0; ; round++ {
		now := clock.Now(ctx)
		// A call that continues an earlier one gets its own time, in case the operator has removed the obstacle.
		stalled := now.Sub(e.progress) > stuckGuests && now.Sub(began) > stuckGuests
		switch {
		case len(guests) == 0:
			return opennebula.GuestsMoved{Moved: all}, nil
		case now.Sub(began) > limit, stalled, round > 0 && allLocked(guests):
			return opennebula.GuestsMoved{Moved: max(0, all-len(guests)), Left: e.reasons(ctx, guests)}, nil
		}
		e.noteMigrations(guests, now)
		e.migrate(ctx, guests, say)
		say(fmt.Sprintf("%s left on %s: %s", phrase.Count(len(guests), "virtual machine"), e.node, guestNames(guests)))
		if err := clock.Pause(ctx, max(guestsEvery, access.RestFactor*took)); err != nil {
			return opennebula.GuestsMoved{}, fmt.Errorf("OpenNebula continues to migrate the virtual machines: %w", context.Cause(ctx))
		}
		looked := clock.Now(ctx)
		next, err := e.listGuests(ctx)
		took = clock.Since(ctx, looked)
		if err != nil {
			if clock.Since(ctx, reached) > reachTimeout {
				return opennebula.GuestsMoved{}, err
			}
			continue
		}
		reached = clock.Now(ctx)
		if len(next) < len(guests) || slices.ContainsFunc(next, func(g guest) bool { return g.moving }) {
			e.progress = reached
			e.hasMoved = true
		}
		all, guests = max(all, len(next)), next
	}
}

func guestNames(guests []guest) string {
	const most = 5
	var names []string
	for _, g := range guests[:min(len(guests), most)] {
		names = append(names, fmt.Sprintf("%s (%s)", g.Name, oned.StateName(g.State, g.LCM)))
	}
	if len(guests) > most {
		names = append(names, fmt.Sprintf("and %d more", len(guests)-most))
	}
	return strings.Join(names, ", ")
}

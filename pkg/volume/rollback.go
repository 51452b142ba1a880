package volume

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// MethodRollback rolls a volume back: RollbackRequest → api.Progress lines → RolledBack.
const MethodRollback = "volume-rollback"

// RollbackRequest rolls a service's volume back to a snapshot.
type RollbackRequest struct {
	Service core.ServiceName
	To      string // name of the snapshot
	// NoWait returns once the request is committed, without the outcome.
	NoWait bool `json:",omitempty"`
}

// RolledBack is the result of RollbackRequest.
type RolledBack struct {
	Answer api.Answer
	Saved  string // name of the snapshot with the state before
}

// savedPrefix is the name prefix of the snapshots that preserve the state before a rollback.
const savedPrefix = "before-rollback-"

// RollBack rolls a service's volume back to a snapshot. It can be called on any node:
//
//  1. Begin the operation. Another rollback, a snapshot and others are refused until it finishes.
//  2. Write the order into the image. No holder carries it out without the request that follows.
//  3. Commit the request. The service stops, and starts on the same node or on another one.
//  4. That holder keeps the present state as a snapshot, and rolls the image back before it mounts it.
//  5. Wait until the service responds, and check that the state was kept.
//
// A later holder completes what an earlier one has begun. The rollback continues if the caller disconnects.
func (s *Server) RollBack(ctx context.Context, c requests.Caller, service core.ServiceName, to string, send func(any) error) (RolledBack, error) {
	return s.rollBackWithin(ctx, c, RollbackRequest{Service: service, To: to}, "", send)
}

// rollBackWithin is RollBack as a part of another operation, such as an upgrade that has failed.
func (s *Server) rollBackWithin(ctx context.Context, c requests.Caller, request RollbackRequest, within string, send func(any) error) (RolledBack, error) {
	service, to := request.Service, request.To
	if s.Cluster.State().Maintenance.On {
		return RolledBack{}, rpc.Refuse("maintenance mode is on, so %s is not restarted: run `keepone maintenance off` first", service)
	}
	if _, err := s.HolderOf(service); err != nil {
		return RolledBack{}, err
	}
	rollback, err := s.Begin(ctx, c.Name+" on "+string(s.Node), core.OperationRollback, service, within)
	if err != nil {
		return RolledBack{}, err
	}
	defer rollback.End()
	saved := savedPrefix + core.TimeInName(clock.Now(ctx))
	if _, err := s.snapshotJob(ctx, service, SnapshotJob{RollBack: to, Saved: saved}, func(string) {}); err != nil {
		return RolledBack{}, err
	}
	s.AddEvent(ctx, core.AddEvent{
		EventKind: core.EventVolume, Service: service, Node: s.Node,
		Reason: fmt.Sprintf("roll back to snapshot %s, requested by %s on %s; the previous state is kept as %s", to, c.Name, s.Node, saved),
	})
	var mu sync.Mutex
	together := func(line any) error {
		mu.Lock()
		defer mu.Unlock()
		return send(line)
	}
	watched, cancel := clock.WithCancel(ctx)
	join := clock.Go(watched, func(ctx context.Context) { s.watchRollback(ctx, c, service, requests.NewProgress(ctx, together).Say) })
	answer, err := s.DoWithin(ctx, c, api.Request{Kind: core.RequestRollback, Service: service, NoWait: request.NoWait}, rollback.Token, together)
	cancel()
	join()
	done := RolledBack{Answer: answer, Saved: saved}
	if err != nil || answer.State != core.RequestDone {
		return done, err
	}
	all, err := s.Snapshots(ctx, service)
	if err != nil {
		return done, &rpc.Error{Code: rpc.CodeUnknown, Message: fmt.Sprintf("%s, but whether its volume was rolled back is unknown: %v", answer.Text, err)}
	}
	if _, ok := ceph.FindSnapshot(all, saved); !ok {
		return done, fmt.Errorf("%s, and its volume was not rolled back: is snapshot %s still there? `keepone volume snapshot list %s`", answer.Text, to, service)
	}
	return done, nil
}

// workRollback queries the holder for the progress of a rollback.
const workRollback = "rollback-progress"

func (s *Server) rolledBack(_ context.Context, _ string, service core.ServiceName, _ func(string)) (int, error) {
	return release.LoadRollback(s.Jobs.RunDir, service), nil
}

// watchRollback reports the next holder's progress every second, until ctx is done.
func (s *Server) watchRollback(ctx context.Context, c requests.Caller, service core.ServiceName, say func(string)) {
	for last := 0; clock.Pause(ctx, time.Second) == nil; {
		g := s.Cluster.State().Services[service].Grant
		if g == nil || g.Phase != core.PhaseStarting {
			continue
		}
		percent, err := requests.Ask[int](ctx, s.Server, c, g.Node, workRollback, service, func(string) {})
		if err == nil && percent > last {
			say(fmt.Sprintf("%d %% of the volume is rolled back", percent))
			last = percent
		}
	}
}

// volumeRollback is the operator's request.
func (s *Server) volumeRollback(ctx context.Context, c requests.Caller, request RollbackRequest, send func(any) error) (RolledBack, error) {
	if err := s.needsSnapshots(request.Service, "a rollback"); err != nil {
		return RolledBack{}, err
	}
	return s.rollBackWithin(ctx, c, request, "", send)
}

package requests

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// renewEvery is how often a running operation is renewed: several times within core.OperationLease.
	renewEvery = 30 * time.Second
	// briefTimeout is how long an operation waits for another one that finishes soon.
	briefTimeout = 40 * time.Second
)

// Operation is a long operation of this node on a service. It is recorded in State, so that no node begins a
// conflicting one.
type Operation struct {
	Token string // empty if the cluster's level is too low to record operations in State
	End   func()
}

// Begin returns an operation that is recorded in State until its End is called. It returns an error if another
// operation excludes this one, see core.OperationKind. within is the enclosing operation.
func (s *Server) Begin(ctx context.Context, by string, kind core.OperationKind, service core.ServiceName, within string) (Operation, error) {
	for began := clock.Now(ctx); ; {
		state := s.Cluster.State()
		o, excluded := state.Excluding(service, kind, within)
		if !excluded {
			break
		}
		if !endsSoon(o, kind) || clock.Since(ctx, began) >= briefTimeout {
			return Operation{}, rpc.Refuse("%v", core.ExcludedBy(o, kind))
		}
		if err := clock.Pause(ctx, FollowEvery/4); err != nil {
			return Operation{}, err
		}
	}
	order := core.BeginOperation{OperationKind: kind, Service: service, Node: s.Node, By: by, Within: within}
	order.Token = s.Token()
	if err := s.Commit(ctx, order); err != nil {
		return Operation{}, err
	}
	renewing, cancel := clock.WithCancel(ctx)
	join := clock.Go(renewing, func(ctx context.Context) { s.renew(ctx, order) })
	return Operation{Token: order.Token, End: func() {
		cancel()
		join()
		ctx, cancel := clock.WithTimeout(context.WithoutCancel(ctx), EventTimeout)
		defer cancel()
		if _, err := s.Cluster.Propose(ctx, core.EndOperation{Token: order.Token}); err != nil && !errors.Is(err, core.ErrStale) {
			s.Log.Warn("an operation has finished, but blocks others for up to "+core.OperationLease.String(), "service", string(service), "kind", string(kind), "err", err)
		}
	}}, nil
}

// endsSoon reports whether another operation is worth waiting for: a snapshot, or the earlier part of an
// adoption.
func endsSoon(running core.Operation, next core.OperationKind) bool {
	bothAdopt := running.Kind == core.OperationAdoption && next == core.OperationAdoption
	return running.Kind == core.OperationSnapshot || bothAdopt
}

// renew renews the operation until ctx is cancelled. An operation that has expired while this node was unreachable is
// recorded again, because its work continues. The next renewal repeats what fails.
func (s *Server) renew(ctx context.Context, operation core.BeginOperation) {
	for clock.Pause(ctx, renewEvery) == nil {
		attempt, cancel := clock.WithTimeout(ctx, renewEvery)
		if _, err := s.Cluster.Propose(attempt, core.RenewOperation{Token: operation.Token}); errors.Is(err, core.ErrStale) {
			_, _ = s.Cluster.Propose(attempt, operation)
		}
		cancel()
	}
}

// IsExcluded reports whether an operation may not begin now.
func (s *Server) IsExcluded(service core.ServiceName, kind core.OperationKind) bool {
	state := s.Cluster.State()
	_, excluded := state.Excluding(service, kind, "")
	return excluded
}

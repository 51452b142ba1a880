package requests

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// commitTimeout is the timeout for committing one command.
const commitTimeout = 10 * time.Second

// EventTimeout is the timeout for committing a record of how some work has finished.
const EventTimeout = 3 * time.Second

// Commit commits a command. Its error tells the operator whether the command was refused, or may
// have been done.
func (s *Server) Commit(ctx context.Context, c core.Command) error {
	ctx, cancel := clock.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return commitError(s.Cluster.Propose(ctx, c))
}

// CommitChange is Commit for a change of a table.
func (s *Server) CommitChange(ctx context.Context, change table.Change) error {
	ctx, cancel := clock.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return commitError(table.Commit(ctx, s.Cluster, change))
}

func commitError(outcome core.Outcome, err error) error {
	switch {
	case outcome == core.Done:
		return nil
	case outcome == core.Unknown:
		return &rpc.Error{Code: rpc.CodeUnknown, Message: err.Error() + "; `keepone history` shows whether it was done"}
	case errors.Is(err, rpc.ErrNoLeader):
		return &rpc.Error{Code: rpc.CodeNoQuorum, Message: rpc.ErrNoLeader.Error()} // err names an internal command
	}
	return &rpc.Error{Code: rpc.CodeRefused, Message: rpc.Refusal(err)}
}

// AddEvent adds an event to the history. A failure is only logged.
func (s *Server) AddEvent(ctx context.Context, c core.AddEvent) {
	ctx, cancel := clock.WithTimeout(ctx, EventTimeout)
	defer cancel()
	if _, err := s.Cluster.Propose(ctx, c); err != nil {
		s.Log.Warn("an event is missing in the history", "kind", string(c.EventKind), "service", string(c.Service), "reason", c.Reason, "err", err)
	}
}

// AwaitCurrent waits until State contains everything that was committed before this daemon started. Until then
// State may lack services, tokens and the level of the cluster. Without a leader the wait times out soon after the
// daemon's start.
func (s *Server) AwaitCurrent(ctx context.Context) {
	if left := leaderTimeout + stateTimeout - clock.Since(ctx, s.Started); left > 0 && !s.IsCurrent() {
		_, _ = clock.Wait(ctx, left, s.Current) // the request itself reports that ctx is cancelled
	}
}

func (s *Server) IsCurrent() bool {
	if s.Current == nil {
		return true
	}
	select {
	case <-s.Current:
		return true
	default:
		return false
	}
}

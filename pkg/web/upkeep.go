package web

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	tidyEvery = time.Hour
	// retryEvery is the interval between commits while there is more to do, or no quorum.
	retryEvery = time.Second
	// keepExpired is how long `keepone web token list` shows why a token has stopped working.
	keepExpired = 30 * 24 * time.Hour
)

// keepTables commits logouts, and removes the rows that are no longer needed, until ctx is cancelled.
func (s *Server) keepTables(ctx context.Context) {
	for {
		pause := tidyEvery
		if s.upkeep(ctx) {
			pause = retryEvery
		}
		if _, err := clock.Wait(ctx, pause, s.loggedOut); err != nil {
			return
		}
	}
}

// upkeep makes the next change of each kind, and reports whether more may be left.
func (s *Server) upkeep(ctx context.Context) (isUnfinished bool) {
	for _, change := range []table.Change{s.logouts.commit, s.removeExpiredToken, removeUnusedLogouts} {
		err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
			command, err := change(state)
			isUnfinished = isUnfinished || command != nil
			return command, err
		})
		if err != nil {
			s.Log.Debug("a table of the web page was not updated", "err", err)
		}
	}
	state := s.Cluster.State()
	if err := s.logouts.forgetCommitted(&state); err != nil {
		s.Log.Warn("the logouts from the web page can't be saved", "err", err)
	}
	return isUnfinished
}

// removeExpiredToken is the table.Change that removes a token that expired long ago.
func (s *Server) removeExpiredToken(state *core.State) (core.Command, error) {
	for name, token := range tokenTable.All(state) {
		if s.Cluster.Now() >= expires(token).Add(keepExpired) {
			remove := tokenTable.Remove(state, name)
			remove.EventKind, remove.Reason = core.EventConfig, fmt.Sprintf("web token %s removed, because it has expired", name)
			return remove, nil
		}
	}
	return nil, nil
}

// removeUnusedLogouts is the table.Change that removes the logouts of a token that no longer exists.
func removeUnusedLogouts(state *core.State) (core.Command, error) {
	tokens := tokenKeys(state)
	for key := range logoutTable.All(state) {
		if !tokens[key] {
			return logoutTable.Remove(state, key), nil
		}
	}
	return nil, nil
}

package requests

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// announceShutdown records that this node is shutting down, so that its silence is not reported as a loss of power.
func (s *Server) announceShutdown(ctx context.Context, _ Caller, _ struct{}, _ func(any) error) (struct{}, error) {
	return struct{}{}, s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		return status.ShutdownTable.Put(state, string(s.Node), struct{}{})
	})
}

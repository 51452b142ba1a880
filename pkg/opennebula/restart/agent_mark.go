package restart

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// This file marks a host while keepone has set it offline to restart its monitoring agent. The mark is in OpenNebula's
// database, so it is also in a snapshot of that moment, and it outlasts the row of the loss. Without the mark, the host
// would look like one that an operator has set offline.

func (k *hostKeeper) markAgentRestart(ctx context.Context, h *decide.Host, restarts bool) error {
	if h.RestartsAgent == restarts {
		return nil
	}
	if err := k.Cloud.MarkAgentRestart(ctx, h.ID, restarts); err != nil {
		return err
	}
	h.RestartsAgent = restarts
	return nil
}

// isOfflineForAgent reports whether keepone may have set the host of a loss offline.
func (l *loss) isOfflineForAgent() bool {
	return l.Return == opennebula.ReturnAgentDue || l.host.RestartsAgent
}

// enableWithNewAgent enables a host that no loss covers, and makes OpenNebula start its monitoring agent. If it is
// interrupted, finishAgentRestarts completes the work.
func (k *hostKeeper) enableWithNewAgent(ctx context.Context, state *core.State, h *decide.Host) error {
	if err := k.markAgentRestart(ctx, h, true); err != nil {
		return err
	}
	if err := k.Cloud.SetHost(ctx, h.ID, oned.OfflineHost); err != nil {
		return err
	}
	h.State = oned.HostOffline
	if err := clock.Pause(ctx, offlinePause); err != nil {
		return err
	}
	if err := k.endOffline(ctx, state, h); err != nil {
		return err
	}
	return k.markAgentRestart(ctx, h, false)
}

// finishAgentRestarts handles the marked hosts that no loss covers. Such hosts remain after a rollback, and after the
// removal of a node.
func (k *hostKeeper) finishAgentRestarts(ctx context.Context, state *core.State, s *decide.Inventory, losses []*loss) error {
	for _, h := range s.Hosts {
		isInProgress := slices.ContainsFunc(losses, func(l *loss) bool {
			return l.isProven() && l.host == h && l.Return == opennebula.ReturnAgentDue
		})
		if !h.RestartsAgent || isInProgress {
			continue
		}
		if err := k.endOffline(ctx, state, h); err != nil {
			return err
		}
		if err := k.markAgentRestart(ctx, h, false); err != nil {
			return err
		}
	}
	return nil
}

// endOffline enables a host if it is offline. A drained node is left to `keepone undrain`.
func (k *hostKeeper) endOffline(ctx context.Context, state *core.State, h *decide.Host) error {
	switch {
	case h.State != oned.HostOffline:
		return nil
	case state.Nodes[h.Machine.Name].Standby:
		return k.Cloud.MarkDrained(ctx, h.ID, true)
	}
	if err := k.enable(ctx, h); err != nil {
		return err
	}
	h.State = oned.HostInit
	h.Lost = false
	return nil
}

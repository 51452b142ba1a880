package prober

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/agent"
)

// BusyUnit implements agent.BusyUnit.
//
// Deprecated: use PendingUnit.
func (p *Prober) BusyUnit(ctx context.Context, name core.ServiceName) string {
	unit := p.PendingUnit(ctx, name)
	if unit.Stopping {
		return unit.Name + agent.StoppingUnit
	}
	return unit.Name
}

package agent

import (
	"context"
	"strings"

	"github.com/keepone-ha/keepone/pkg/core"
)

// BusyUnit returns the name of a unit that the container's init is starting or stopping, or "".
//
// Deprecated: use PendingUnit.
type BusyUnit func(ctx context.Context, name core.ServiceName) string

// StoppingUnit is the suffix that BusyUnit adds to the name of a unit that is being stopped.
//
// Deprecated: use Unit.Stopping.
const StoppingUnit = " (stopping)"

// typed converts f to a PendingUnit. It returns nil if f is nil.
func (f BusyUnit) typed() PendingUnit {
	if f == nil {
		return nil
	}
	return func(ctx context.Context, service core.ServiceName) Unit {
		name, stopping := strings.CutSuffix(f(ctx, service), StoppingUnit)
		return Unit{Name: name, Stopping: stopping}
	}
}

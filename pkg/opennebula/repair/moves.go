package repair

import (
	"context"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
)

// stopStalledMoves makes the moves of files fail that wait for a host that is away. The next inspection repeats what has not worked.
func (r *repair) stopStalledMoves(ctx context.Context, found []reconcile.Finding) {
	for _, f := range found {
		if f.StalledMove == nil || !r.isHere() {
			continue
		}
		wasRunning, err := r.server.Operations.StopMove(ctx, r.service, *f.StalledMove)
		if err == nil && wasRunning {
			reason := fmt.Sprintf("stop the migration of VM %s: %s does not respond; requested by %s", f.Name, f.Host, r.by)
			r.say(reason)
			err = r.server.Commit(ctx, core.AddEvent{EventKind: core.EventRepair, Service: r.service, Node: r.server.Node, Reason: reason})
		}
		if err != nil {
			r.server.Log.Warn("stop a migration that hangs", "service", string(r.service), "vm", f.VM, "err", err)
		}
	}
}

package requests

import (
	"context"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/history"
)

// This file lets a switchover or a drain wait for the work inside the services that it moves.

// Quiesced is the result of Server.Quiesce.
type Quiesced struct {
	HasWaited bool
	// Interrupted is a sentence about the work that the move may break, or empty.
	Interrupted string
}

// quiescing is what a request remembers of its wait. All copies of the request share it.
type quiescing struct {
	isDone      bool
	interrupted []string
}

// Quiesce waits briefly for the work inside the services that the request moves. It must be called after the checks that may
// refuse the request, and before anything is changed. It returns true if time has passed, so that those checks are outdated.
// It waits only once.
func (r Request) Quiesce(ctx context.Context) (hasWaited bool, err error) {
	isOnBattery := history.PlanOf(r.By) == history.PlanPower
	if r.Server.Quiesce == nil || r.quiescing == nil || r.quiescing.isDone || isOnBattery {
		return false, nil
	}
	r.quiescing.isDone = true
	before := r.Server.Cluster.State()
	for _, service := range r.movedServices(before) {
		result := r.Server.Quiesce(ctx, service, r.Progress.Say)
		hasWaited = hasWaited || result.HasWaited
		if result.Interrupted != "" {
			r.quiescing.interrupted = append(r.quiescing.interrupted, result.Interrupted)
		}
	}
	if ctx.Err() != nil {
		return false, fmt.Errorf("nothing was moved: %w", context.Cause(ctx))
	}
	hasMoved := r.Server.Cluster.State().Services[r.Service].Epoch != before.Services[r.Service].Epoch
	if r.Kind == core.RequestSwitchover && hasMoved {
		return false, rpc.Refuse("%s has moved while the switchover waited: `keepone status` shows where it is", r.Service)
	}
	return hasWaited, nil
}

func (r Request) movedServices(state core.State) []core.ServiceName {
	switch r.Kind {
	case core.RequestSwitchover:
		return []core.ServiceName{r.Service}
	case core.RequestDrain:
		return HeldBy(state, r.Node)
	}
	return nil
}

// wouldBeAccepted reports whether State, as this node has it, accepts a switchover or a drain.
func (r Request) wouldBeAccepted() bool {
	state := r.Server.Cluster.State()
	if len(r.movedServices(state)) == 0 {
		return false
	}
	_, err := core.Apply(state, core.Entry{At: r.Server.Cluster.Now(), Command: r.command(r.Kind)})
	return err == nil
}

func (q *quiescing) text() string { return strings.Join(q.interrupted, ". ") }

package fence

import (
	"context"
	"math/rand/v2"
	"reflect"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Watch checks the BMC of every machine except self with Ready, and reports each result, until ctx is done. Each BMC
// has its own loop, so that one that does not respond delays no other. report must therefore be safe for concurrent use.
//
// The pause between two checks of a BMC averages every, which must be positive. It is jittered, so that the nodes of a
// cluster don't all query a BMC at once, and a node does not start all fence agents at once.
func (r *Reader) Watch(ctx context.Context, self core.NodeName, every time.Duration, nodes Nodes, report func(core.NodeName, error)) {
	var loops clock.Group
	defer loops.Wait()
	running := map[core.NodeName]context.CancelFunc{}
	for ctx.Err() == nil {
		machines := r.nodes()
		for name, stop := range running {
			if !slices.Contains(machines, name) {
				stop()
				delete(running, name)
			}
		}
		for _, name := range machines {
			if name == self || running[name] != nil { // many hosts can't reach their own BMC, and none has to
				continue
			}
			loop, stop := clock.WithCancel(ctx)
			running[name] = stop
			loops.Go(loop, func(ctx context.Context) { r.watchMachine(ctx, self, name, every, nodes, report) })
		}
		_, _ = clock.Wait(ctx, clock.Ever, r.updated)
	}
}

// watchMachine is the loop of one BMC. It drops the result for settings that have changed during the check.
func (r *Reader) watchMachine(ctx context.Context, self, name core.NodeName, every time.Duration, nodes Nodes, report func(core.NodeName, error)) {
	for clock.Pause(ctx, every/2+rand.N(every)) == nil {
		checked := r.settingsOf(name)
		err := r.check(withPurpose(ctx, r.routineCheck(self, name, clock.Now(ctx))), name, nodes)
		if ctx.Err() == nil && reflect.DeepEqual(checked, r.settingsOf(name)) {
			report(name, err)
		}
	}
}

// routineCheck returns the purpose of a node's check of a machine. The nodes take turns by the wall clock, which needs no leader.
func (r *Reader) routineCheck(self, machine core.NodeName, now time.Time) purpose {
	r.mu.Lock()
	defer r.mu.Unlock()
	checkers := slices.DeleteFunc(slices.Clone(r.members), func(name core.NodeName) bool { return name == machine })
	own := slices.Index(checkers, self)
	turn := uint64(now.Unix()) / uint64(checkTurn/time.Second)
	if own >= 0 && turn%uint64(len(checkers)) != uint64(own) {
		return forCheckOutOfTurn
	}
	return forCheckInTurn
}

func (r *Reader) settingsOf(name core.NodeName) core.BMCSpec {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.handles[name].spec
}

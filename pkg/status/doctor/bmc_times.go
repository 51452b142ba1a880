package doctor

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// timedChecks shows the difference between the first check, which may include a login, and later ones.
const timedChecks = 3

// BMCTimes contains how long the checks of one BMC have taken. They stop at the first failure.
type BMCTimes struct {
	Machine core.NodeName
	Took    []time.Duration
	Err     error // of the last check
}

// Time checks the BMC of every other machine a few times, except one that this node is fencing.
func (b *BMCs) Time(ctx context.Context) []BMCTimes {
	ctx, cancel := clock.WithTimeout(ctx, timedChecks*bmcTimeout)
	defer cancel()
	state, _ := b.watch()
	b.reader.Update(state.Spec.Machines())
	names := bmcsToCheck(state, b.self)
	all := make([]BMCTimes, len(names))
	var checking clock.Group
	for i, name := range names {
		checking.Go(ctx, func(ctx context.Context) { all[i] = b.timeOne(ctx, name) })
	}
	checking.Wait()
	return all
}

func (b *BMCs) timeOne(ctx context.Context, name core.NodeName) BMCTimes {
	times := BMCTimes{Machine: name}
	for len(times.Took) < timedChecks && times.Err == nil {
		began := clock.Now(ctx)
		times.Err = b.reader.Ready(ctx, name, b.nodes)
		times.Took = append(times.Took, clock.Since(ctx, began))
	}
	return times
}

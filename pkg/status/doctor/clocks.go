package doctor

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// clockOffsets compares the clocks of the other members with this node's. It omits members that do not respond.
func (c *Checker) clockOffsets(ctx context.Context, members []core.NodeName) map[core.NodeName]core.ClockOffset {
	ctx, cancel := context.WithTimeout(ctx, machineTimeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	offsets := map[core.NodeName]core.ClockOffset{}
	for _, name := range slices.DeleteFunc(slices.Clone(members), func(name core.NodeName) bool { return name == c.Self }) {
		asking.Go(func() {
			var machine Machine
			asked := time.Now()
			if err := c.Call(ctx, name, MethodMachine, struct{}{}, &machine); err != nil || machine.Wall.IsZero() {
				return
			}
			offset := core.CompareClocks(asked, time.Now(), machine.Wall)
			offset.Ahead = -offset.Ahead // of the other member
			mu.Lock()
			defer mu.Unlock()
			offsets[name] = offset
		})
	}
	asking.Wait()
	return offsets
}

// clock reports how far a member's clock is from that of the node that runs doctor, or else from the leader's.
// Only a difference beyond the measurement's uncertainty is a problem.
func (e *examination) clock(name core.NodeName) {
	offset, measured := e.offsets[name]
	if !measured {
		e.reportedClock(name)
		return
	}
	text := fmt.Sprintf("%s %s that of %s (± %s)", roundedClock(offset.Ahead.Abs()), ahead(offset.Ahead), e.self,
		max(offset.Precision.Round(time.Millisecond), time.Millisecond))
	problem := ""
	if offset.Ahead.Abs()-offset.Precision > maxSkew {
		problem = text + ": " + e.skewConsequence() + "; check NTP on both nodes (timedatectl)"
	}
	e.add(name, "clock", problem, text)
}

func ahead(offset time.Duration) string {
	if offset < 0 {
		return "behind"
	}
	return "ahead of"
}

// roundedClock returns a difference with as many digits as a reader needs.
func roundedClock(offset time.Duration) time.Duration {
	if offset > time.Minute {
		return offset.Round(time.Second)
	}
	return offset.Round(time.Millisecond)
}

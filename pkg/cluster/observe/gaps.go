package observe

import (
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

const (
	// minGap is longer than the delays of a busy network, and shorter than the reboot of any switch.
	minGap = 3 * time.Second
	// maxGapsOfMachine limits the size of a view while links flap.
	maxGapsOfMachine = 4
)

// gapLog remembers the recent interruptions of heartbeats, from which core.Gate recognizes a fault of the network.
type gapLog struct {
	newest map[core.NodeName]boottime.Time
	gaps   []gap // oldest end first
}

type gap struct {
	machine      core.NodeName
	began, ended boottime.Time
}

// heard records a heartbeat, and the gap that it ends. A pause of the sender is a gap too: its heartbeats are numbered
// by its clock, so they don't show whether any were lost.
func (l *gapLog) heard(a guard.Arrival) {
	if l.newest == nil {
		l.newest = map[core.NodeName]boottime.Time{}
	}
	machine := a.Heartbeat.Node
	last, isKnown := l.newest[machine]
	if a.At < last {
		return
	}
	l.newest[machine] = a.At
	if isKnown && a.At.Sub(last) >= minGap {
		l.add(gap{machine: machine, began: last, ended: a.At})
	}
}

// add appends a gap. If its machine has too many, the shortest earlier one is forgotten.
func (l *gapLog) add(next gap) {
	l.gaps = slices.DeleteFunc(l.gaps, func(g gap) bool { return !g.isRecent(next.ended) })
	count, shortest := 0, 0
	for i, g := range l.gaps {
		if g.machine != next.machine {
			continue
		}
		count++
		if count == 1 || g.length() < l.gaps[shortest].length() {
			shortest = i
		}
	}
	if count >= maxGapsOfMachine {
		l.gaps = slices.Delete(l.gaps, shortest, shortest+1)
	}
	l.gaps = append(l.gaps, next)
}

func (g gap) length() time.Duration { return g.ended.Sub(g.began) }

func (g gap) isRecent(now boottime.Time) bool { return now.Sub(g.ended) < core.NetworkEventWait }

// recent returns the value of View.Gaps.
func (l *gapLog) recent(now boottime.Time) []core.Gap {
	var all []core.Gap
	for _, g := range l.gaps {
		if g.isRecent(now) {
			all = append(all, core.Gap{Machine: g.machine, BeganAgo: now.Sub(g.began), EndedAgo: now.Sub(g.ended)})
		}
	}
	return all
}

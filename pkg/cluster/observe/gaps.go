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
	// minLost is how many heartbeats must be missing. A machine that was only paused has skipped none.
	minLost = 2
	// maxGapsOfMachine limits the size of a view while links flap.
	maxGapsOfMachine = 4
)

// gapLog remembers the recent interruptions of heartbeats, from which core.Gate recognizes a fault of the network.
type gapLog struct {
	newest map[core.NodeName]lastArrival
	gaps   []gap // oldest end first
}

type lastArrival struct {
	at   boottime.Time
	boot core.BootID
	seq  uint64
}

type gap struct {
	machine      core.NodeName
	began, ended boottime.Time
}

// heard records a heartbeat, and the gap that it ends.
func (l *gapLog) heard(a guard.Arrival) {
	if l.newest == nil {
		l.newest = map[core.NodeName]lastArrival{}
	}
	h := a.Heartbeat
	last, isKnown := l.newest[h.Node]
	if a.At < last.at {
		return
	}
	l.newest[h.Node] = lastArrival{at: a.At, boot: h.BootID, seq: h.Seq}
	wasInterrupted := h.BootID != last.boot || h.Seq > last.seq+minLost
	if isKnown && wasInterrupted && a.At.Sub(last.at) >= minGap {
		l.add(gap{machine: h.Node, began: last.at, ended: a.At})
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

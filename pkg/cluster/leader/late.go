package leader

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/core"
)

// The BMC of a late node is left alone for a while after a reading. The pause doubles while the node
// is late again and again, so that a busy node does not load its BMC.
const (
	firstLatePause = time.Second
	lastLatePause  = time.Minute
)

// lateReadInterval is the pause between two readings during one silence.
const lateReadInterval = 100 * time.Millisecond

// lateReading is the last reading of a late node's BMC.
type lateReading struct {
	next  boottime.Time // no other one before
	pause time.Duration // from the reading until next
	// afterCalm is true if the node had not been late for lastLatePause before this silence.
	afterCalm bool
}

// queryLateNodes reads the power of nodes whose heartbeats are late. If such a node is off, it is
// suspect at once. Otherwise nothing follows from the reading.
func (l *Leader) queryLateNodes(ctx context.Context, state core.State) {
	now := l.cfg.BootTime()
	late := l.cfg.Observer.Late(state, now)
	for _, name := range state.NodeNames() {
		boot, is := late[name]
		if is && state.Nodes[name].State != core.NodeFenced && l.queries.mayReadLate(name, now) {
			l.queries.begin(ctx, query{node: name}, func(ctx context.Context) { l.readWhileLate(ctx, state, name, boot) })
		}
	}
}

// readWhileLate reads the power of a late node until the BMC reports something else than on, or the node is no longer late.
// A BMC may notice a loss of power some tenths of a second after the network has.
func (l *Leader) readWhileLate(ctx context.Context, state core.State, name core.NodeName, boot core.BootID) {
	for l.readPowerEarly(ctx, state, name, boot) == core.PowerReadsOn {
		if clock.Pause(ctx, lateReadInterval) != nil {
			return
		}
		now := l.cfg.BootTime()
		isStillLate := l.cfg.Observer.Late(state, now)[name] == boot
		if !isStillLate || !l.queries.mayRepeatLate(name, now) {
			return
		}
	}
	_ = clock.Pause(ctx, observe.ReadInterval)
}

// readPowerEarly is readPower for a late node, and returns the result. Only a quick BMC responds before the node is suspect.
// A slower one has not failed: it gets its own timeout then.
func (l *Leader) readPowerEarly(ctx context.Context, state core.State, name core.NodeName, boot core.BootID) string {
	began := l.cfg.BootTime()
	bounded, cancel := clock.WithTimeout(ctx, observe.ReadTimeout)
	defer cancel()
	power := describePower(l.readOff(bounded, state, name, boot))
	if bounded.Err() != nil {
		power = core.PowerPending
	}
	l.cfg.Observer.AddSigns(name, began, func(s *core.SignsOfLife) { s.Power = power })
	return power
}

// mayReadLate returns whether the BMC of a late node may be read now, and counts that as a reading.
func (q *queries) mayReadLate(name core.NodeName, now boottime.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	last := q.late[name]
	if now < last.next {
		return false
	}
	pause := firstLatePause
	afterCalm := last.pause == 0 || now.Sub(last.next) >= lastLatePause
	if !afterCalm {
		pause = min(2*last.pause, lastLatePause)
	}
	if q.late == nil {
		q.late = map[core.NodeName]lateReading{}
	}
	q.late[name] = lateReading{next: now.Add(pause), pause: pause, afterCalm: afterCalm}
	return true
}

// mayRepeatLate returns whether the BMC may be read again during the same silence, and counts that as a reading. A node that is
// late again and again gets one reading each time.
func (q *queries) mayRepeatLate(name core.NodeName, now boottime.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	last := q.late[name]
	if !last.afterCalm {
		return false
	}
	last.pause = min(2*last.pause, lastLatePause)
	last.next = now.Add(last.pause)
	q.late[name] = last
	return true
}

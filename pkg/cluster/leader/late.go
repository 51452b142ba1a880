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

// lateReading is the last reading of a late node's BMC.
type lateReading struct {
	next  boottime.Time // no other one before
	pause time.Duration // from the reading until next
}

// queryLateNodes reads the power of nodes whose heartbeats are late. If such a node is off, it is
// suspect at once. Otherwise nothing follows from the reading.
func (l *Leader) queryLateNodes(ctx context.Context, state core.State) {
	now := l.cfg.BootTime()
	late := l.cfg.Observer.Late(state, now)
	for _, name := range state.NodeNames() {
		boot, is := late[name]
		if is && state.Nodes[name].State != core.NodeFenced && l.queries.mayReadLate(name, now) {
			l.queries.begin(ctx, query{node: name}, func(ctx context.Context) { l.readPowerEarly(ctx, state, name, boot) })
		}
	}
}

// readPowerEarly is readPower for a late node. Only a quick BMC responds before the node is suspect. A slower one has
// not failed: it gets its own timeout then.
func (l *Leader) readPowerEarly(ctx context.Context, state core.State, name core.NodeName, boot core.BootID) {
	began := l.cfg.BootTime()
	bounded, cancel := clock.WithTimeout(ctx, observe.ReadTimeout)
	defer cancel()
	power := describePower(l.readOff(bounded, state, name, boot))
	if bounded.Err() != nil {
		power = core.PowerPending
	}
	l.cfg.Observer.AddSigns(name, began, func(s *core.SignsOfLife) { s.Power = power })
	_ = clock.Pause(ctx, observe.ReadInterval)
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
	if last.pause > 0 && now.Sub(last.next) < lastLatePause {
		pause = min(2*last.pause, lastLatePause)
	}
	if q.late == nil {
		q.late = map[core.NodeName]lateReading{}
	}
	q.late[name] = lateReading{next: now.Add(pause), pause: pause}
	return true
}

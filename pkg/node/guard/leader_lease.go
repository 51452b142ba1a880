package guard

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// LeaderLeases are the leader's side of the leases: when the lease of a grant has certainly expired on its holder.
// Each leadership starts with new ones. They read no clock.
type LeaderLeases struct {
	barrier boottime.Time
	wait    time.Duration
	acked   map[GrantID]boottime.Time // arrival of the newest heartbeat whose acknowledgement renewed it
}

// NewLeaderLeases starts at the leader's barrier. The previous leader may have acknowledged a heartbeat that
// arrived just before it lost its quorum, and so before this barrier. Therefore no lease has expired earlier than
// one full lease after it.
func NewLeaderLeases(barrier boottime.Time, lease, margin time.Duration) *LeaderLeases {
	return &LeaderLeases{barrier: barrier, wait: lease + lease/core.ClockRate + margin, acked: map[GrantID]boottime.Time{}}
}

// Acked notes that a lease is about to be renewed, and when the heartbeat arrived. It must be
// called before the acknowledgement is sent. Otherwise the holder could have a longer lease than
// the leader knows.
func (l *LeaderLeases) Acked(id GrantID, arrived boottime.Time) {
	if arrived > l.acked[id] {
		l.acked[id] = arrived
	}
}

// Expiry returns when the lease of a grant has certainly expired. It counts from the arrival of the heartbeat. The
// holder counts from when it sent the heartbeat, which is never later.
func (l *LeaderLeases) Expiry(id GrantID) boottime.Time {
	return l.AckExpiry(l.acked[id])
}

// AckExpiry returns from when on no guard uses an acknowledgement of a heartbeat that arrived at
// the given time, or an acknowledgement from an earlier leader.
func (l *LeaderLeases) AckExpiry(arrived boottime.Time) boottime.Time {
	return max(l.barrier, arrived).Add(l.wait)
}

// Expired reports whether the holder must have contained the service by now (I5). Its writes may still be in
// flight, so this alone is not a proof (I3).
func (l *LeaderLeases) Expired(id GrantID, now boottime.Time) bool {
	return now >= l.Expiry(id)
}

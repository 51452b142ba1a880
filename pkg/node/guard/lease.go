package guard

import (
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Leases are the holder's side of the leases: until when this boot of the node may run each grant.
// They read no clock. All times are readings of the node's own CLOCK_BOOTTIME.
type Leases struct {
	until       map[GrantID]boottime.Time // end of each acknowledged lease
	renewedBy   map[GrantID]boottime.Time // when the heartbeat was sent that renewed it. None: a previous guard did
	extended    map[GrantID]boottime.Time // end of its extension by the guards' consent, which permits no start (I4)
	seen        map[GrantID]boottime.Time // when the record was seen first
	sent        [maxSent]sentHeartbeat    // ring of the newest heartbeats
	heartbeats  int                       // that were written to the ring
	newestAcked boottime.Time             // when the newest heartbeat was sent that was acknowledged
	term        uint64                    // highest seen
	lease       time.Duration             // newest seen
	order       ackOrder                  // of the acknowledgement that set maintenance
	maintenance boottime.Time             // leases are not enforced until then
}

type sentHeartbeat struct {
	seq uint64
	at  boottime.Time
}

type ackOrder struct{ term, seq uint64 }

const (
	// maxSent heartbeats cover 50 s at the default interval. An acknowledgement of an older one
	// would not renew anything.
	maxSent = 256
	// forgetAfter is how long an expired lease is remembered.
	forgetAfter = 10 * time.Minute
	// maxGrants is more than a heartbeat can name.
	maxGrants = 256
)

// The reasons why an acknowledgement is ignored.
var (
	ErrNotSent = errors.New("acknowledgement of a heartbeat that was not sent")
	ErrOldTerm = errors.New("acknowledgement from a leader of an earlier term")
)

// NewLeases returns leases without any grant. lease is the grace for a record that never had a lease, until an
// acknowledgement states the lease duration.
func NewLeases(lease time.Duration) *Leases {
	return &Leases{
		until: map[GrantID]boottime.Time{}, renewedBy: map[GrantID]boottime.Time{}, extended: map[GrantID]boottime.Time{},
		seen: map[GrantID]boottime.Time{}, lease: lease,
	}
}

// NoteHeartbeat notes a heartbeat before it is sent. seq must rise.
func (l *Leases) NoteHeartbeat(seq uint64, at boottime.Time) {
	// Not by seq modulo maxSent: seq is a clock reading, so several would share a place.
	l.sent[l.heartbeats%maxSent] = sentHeartbeat{seq, at}
	l.heartbeats++
}

// wasSent reports whether exactly this heartbeat is one of the newest that were sent.
func (l *Leases) wasSent(s sentHeartbeat) bool {
	for i := l.heartbeats - 1; i >= 0 && i >= l.heartbeats-maxSent; i-- { // usually it is one of the last two
		if l.sent[i%maxSent] == s {
			return true
		}
	}
	return false
}

// Acknowledge renews leases, and reports whether anything has changed. The caller has checked MAC,
// cluster and boot.
//
//   - A lease starts when this node sent the heartbeat. So a slow response makes it shorter, never
//     longer (I5).
//   - Only the grants that the acknowledgement names are renewed (I4).
//   - The acknowledgement of the newest heartbeat counts, even if it makes a lease shorter. A new
//     cluster document may do that, and the next leader relies on it.
//   - Maintenance mode is ignored if the acknowledgement arrives later than the lease that it
//     gives. The leader relies on that, see LeaderLeases.AckExpiry.
func (l *Leases) Acknowledge(a Ack, now boottime.Time) (changed bool, err error) {
	if !l.wasSent(sentHeartbeat{a.Seq, a.Sent}) {
		return false, ErrNotSent
	}
	if a.Term < l.term {
		return false, ErrOldTerm
	}
	l.term, l.lease = a.Term, a.Lease
	l.newestAcked = max(l.newestAcked, a.Sent)
	for _, id := range a.Grants {
		until, had := l.until[id]
		isTableFull := !had && len(l.until) >= maxGrants
		// I5: the acknowledgement of an older heartbeat must not restore a lease that a newer one has shortened.
		isOutdated := a.Sent < l.renewedBy[id]
		if isTableFull || isOutdated {
			continue
		}
		renewed := a.Sent.Add(a.Lease)
		l.until[id], l.renewedBy[id] = renewed, a.Sent
		delete(l.extended, id)
		changed = changed || renewed != until
	}
	if order := (ackOrder{a.Term, a.Seq}); order.after(l.order) && now.Sub(a.Sent) <= a.Lease {
		l.order = order
		end := boottime.Time(0)
		if a.Maintenance > 0 {
			// I5: it must not expire after the leader's, even if this node's clock is the slowest allowed.
			end = a.Sent.Add(a.Maintenance - a.Maintenance/core.ClockRate)
		}
		changed = changed || end != l.maintenance
		l.maintenance = end
	}
	return changed, nil
}

func (o ackOrder) after(other ackOrder) bool {
	return o.term > other.term || (o.term == other.term && o.seq > other.seq)
}

// NoteRecord notes that a grant has a record on this node. It returns true if the grant is new.
func (l *Leases) NoteRecord(id GrantID, seen boottime.Time) (isNew bool) {
	if _, known := l.seen[id]; known {
		return false
	}
	l.seen[id] = seen
	return true
}

// Deadline returns when a grant's service must be contained: at the end of its lease. A grant that
// never had a lease gets one lease from when its record was seen. In maintenance mode no deadline
// is before its end.
func (l *Leases) Deadline(id GrantID) boottime.Time {
	until, had := l.until[id]
	if !had {
		if seen, known := l.seen[id]; known {
			until = seen.Add(l.lease)
		}
	}
	return max(until, l.extended[id], l.maintenance)
}

// Lease returns the end of the lease that the leader has acknowledged for a grant. ok is false if it has none, or
// if it has expired. Maintenance mode extends a lease, but does not give one (I4).
func (l *Leases) Lease(id GrantID, now boottime.Time) (until boottime.Time, ok bool) {
	until, had := l.until[id]
	if !had {
		return 0, false
	}
	until = max(until, l.maintenance)
	return until, now < until
}

// Revoke cancels every lease and ignores acknowledgements of earlier heartbeats. The guard calls it when it has
// stopped the watchdog: the leader relies on the watchdog that was armed when these leases were given (I5).
// Acknowledgements of later heartbeats give new leases.
func (l *Leases) Revoke() {
	clear(l.until)
	clear(l.renewedBy)
	clear(l.extended)
	l.heartbeats = 0
}

// InMaintenance reports whether leases are not enforced now.
func (l *Leases) InMaintenance(now boottime.Time) bool { return now < l.maintenance }

// Term returns the highest Raft term of an acknowledgement.
func (l *Leases) Term() uint64 { return l.term }

// Prune removes leases that expired long ago and whose service has no record here.
func (l *Leases) Prune(now boottime.Time, held func(GrantID) bool) {
	for id, until := range l.until {
		if now.Sub(until) > forgetAfter && !held(id) {
			delete(l.until, id)
			delete(l.renewedBy, id)
			delete(l.extended, id)
		}
	}
	for id := range l.seen {
		if _, had := l.until[id]; !had && !held(id) {
			delete(l.seen, id)
		}
	}
}

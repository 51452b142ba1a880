package restart

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file closes the SSH connections of OpenNebula's drivers to a dead host. A driver waits in ssh for minutes, and
// its operation would continue if the host came back meanwhile (I3).

// loginRecord is what a Restarter knows about the front-end's connections to one dead host.
type loginRecord struct {
	down    core.Time // the proof that this record belongs to
	endedAt time.Time // when the connections were last closed
	// until is how long new connections are closed. A driver that counted as stopped may only have been slow.
	until time.Time
	quiet quietPeriod
}

// quietPeriod is a time in which each check has found no process of the front-end for a host.
type quietPeriod struct {
	since, until time.Time // of the first and the last check; zero if the last one found a process
}

// quietPeriodOf returns the quiet period, unless the host has been up since.
func (l loginRecord) quietPeriodOf(h *host) quietPeriod {
	if !h.isOff() || l.down != h.machine.Down {
		return quietPeriod{}
	}
	return l.quiet
}

// isWatchingLogins reports whether the connections to a host still have to be closed.
func (r *Restarter) isWatchingLogins(s *inventory, h *host) bool {
	return h.machine.Physical().State != hoststate.Up && s.now.Before(r.logins[h.ID].until)
}

// hasHangingDriver reports whether a driver may be waiting for the host.
func (s *inventory) hasHangingDriver(h *host, p plan) bool {
	for vm, decided := range p {
		d := s.Details[vm]
		if decided.hangs && (d.Last().HostID == h.ID || vmstate.Previous(d).HostID == h.ID) {
			return true
		}
	}
	return false
}

// endLogins closes the front-end's connections to a host that is off, if a driver may be waiting there.
func (r *Restarter) endLogins(ctx context.Context, s *inventory, h *host, p plan) error {
	record := r.logins[h.ID]
	if h.isOff() && s.hasHangingDriver(h, p) {
		record.until = s.now.Add(driverTime)
		r.logins[h.ID] = record
	}
	if !r.isWatchingLogins(s, h) || clock.Since(ctx, record.endedAt) < repeatAfter {
		return nil
	}
	record.endedAt = clock.Now(ctx)
	record.quiet = record.quietPeriodOf(h)
	record.down = h.machine.Down
	isQuiet, err := r.closeConnections(ctx, h.Name)
	switch {
	case !isQuiet:
		record.quiet = quietPeriod{}
	case record.quiet.since.IsZero():
		record.quiet = quietPeriod{since: clock.Now(ctx), until: clock.Now(ctx)}
	default:
		record.quiet.until = record.endedAt
	}
	r.logins[h.ID] = record
	return err
}

// closeConnections also reports whether the front-end is known to have had no process for the host.
func (r *Restarter) closeConnections(ctx context.Context, host string) (isQuiet bool, err error) {
	found, err := r.Machines.EndLogins(ctx, host)
	return err == nil && found == 0, err
}

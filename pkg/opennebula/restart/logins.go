package restart

import (
	"context"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file closes the SSH connections of OpenNebula's drivers to a dead host. A driver waits in ssh for minutes, and
// its operation would continue if the host came back meanwhile (I3).

// connections closes the front-end's connections to dead hosts.
type connections struct {
	*run
	logins map[int]loginRecord // by host
}

// loginRecord is what a Restarter knows about the front-end's connections to one dead host.
type loginRecord struct {
	down    core.Time // the proof that this record belongs to
	endedAt time.Time // when the connections were last closed
	// until is how long new connections are closed. A driver that counted as stopped may only have been slow.
	until time.Time
	quiet decide.QuietPeriod
}

// quietPeriodOf returns the quiet period, unless the host has been up since.
func (l loginRecord) quietPeriodOf(h *decide.Host) decide.QuietPeriod {
	if !h.IsOff() || l.down != h.Machine.Down {
		return decide.QuietPeriod{}
	}
	return l.quiet
}

// isWatchingLogins reports whether the connections to a host still have to be closed.
func (c *connections) isWatchingLogins(s *decide.Inventory, h *decide.Host) bool {
	return h.Machine.Physical().State != hoststate.Up && s.Now.Before(c.logins[h.ID].until)
}

// hasHangingDriver reports whether a driver may be waiting for the host.
func hasHangingDriver(s *decide.Inventory, h *decide.Host, p decide.Plan) bool {
	for vm, decided := range p {
		d := s.Details[vm]
		if decided.Hangs && (d.Last().HostID == h.ID || vmstate.Previous(d).HostID == h.ID) {
			return true
		}
	}
	return false
}

// endLogins closes the front-end's connections to a host that is off, if a driver may be waiting there.
func (c *connections) endLogins(ctx context.Context, s *decide.Inventory, h *decide.Host, p decide.Plan) error {
	record := c.logins[h.ID]
	if h.IsOff() && hasHangingDriver(s, h, p) {
		record.until = s.Now.Add(decide.DriverTime)
		c.logins[h.ID] = record
	}
	if !c.isWatchingLogins(s, h) || clock.Since(ctx, record.endedAt) < decide.RepeatAfter {
		return nil
	}
	record.endedAt = clock.Now(ctx)
	record.quiet = record.quietPeriodOf(h)
	record.down = h.Machine.Down
	isQuiet, err := c.closeConnections(ctx, h.Name)
	switch {
	case !isQuiet:
		record.quiet = decide.QuietPeriod{}
	case record.quiet.Since.IsZero():
		record.quiet = decide.QuietPeriod{Since: clock.Now(ctx), Until: clock.Now(ctx)}
	default:
		record.quiet.Until = record.endedAt
	}
	c.logins[h.ID] = record
	return err
}

// closeConnections also reports whether the front-end is known to have had no process for the host.
func (c *connections) closeConnections(ctx context.Context, host string) (isQuiet bool, err error) {
	found, err := c.Machines.EndLogins(ctx, host)
	return err == nil && found == 0, err
}

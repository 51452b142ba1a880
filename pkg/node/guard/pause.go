package guard

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// Pauser pauses and resumes containers, see docs/dev/decisions/0047-pause.md. Each call returns within a timeout.
// After an error the guard contains the service.
type Pauser interface {
	// Pause makes sure that no process of a service runs and that its link is down, until Resume.
	Pause(ctx context.Context, r release.Record) error
	// Resume lets a paused service continue, unless it was stopped or its lease has expired.
	Resume(ctx context.Context, r release.Record, leaseEnd boottime.Time) error
	IsFrozen(r release.Record) bool // it never waits
}

// pause is what the guard knows about the pause of a run. The zero value means that there is none.
type pause struct {
	began     boottime.Time
	reported  boottime.Time // every heartbeat that was sent after this time reports the pause
	inherited bool          // an earlier guard began it, and may have died at any step
	failed    bool          // the run must never continue, whatever its lease
}

// inheritedPause returns the pause that the marks of a run show when the guard first reads them.
func inheritedPause(m release.Marks) pause {
	if !m.IsPaused() {
		return pause{}
	}
	return pause{began: boottime.Time(m.PausedAt), inherited: true}
}

// mayPause reports whether a service whose lease has expired could continue later.
func (g *Guard) mayPause(svc *service) bool {
	if g.Pauser == nil || !svc.record.Marks.Pausable {
		return false
	}
	return svc.state == ServiceRunning && !svc.pause.failed && !g.leases.isRefused(svc.id())
}

func (g *Guard) startPause(ctx context.Context, svc *service, now boottime.Time) {
	if !svc.pause.inherited {
		svc.pause.began = now
	}
	r := svc.record
	g.containments.try(ctx, g.Node, r, ServicePaused, func(ctx context.Context) error { return g.Pauser.Pause(ctx, r) })
}

// endPauses resumes the paused services that a leader has renewed, and gives up those that can't continue.
func (g *Guard) endPauses(ctx context.Context, now boottime.Time) {
	for _, svc := range g.services.paused() {
		leaseEnd, isRenewed := g.leases.renewedAfter(svc.id(), svc.pause.reported, now)
		switch {
		case !g.Pauser.IsFrozen(svc.record):
			svc.state = ServiceRunning // I5: the watchdog applies again
			g.failPause(svc, "its container is not frozen any more")
		case g.leases.isRefused(svc.id()):
			g.failPause(svc, "the leader does not renew its lease")
		case now.Sub(svc.pause.began) >= core.MaxPause:
			g.failPause(svc, "no leader has renewed its lease for "+core.MaxPause.String())
		case isRenewed:
			// I5: it counts as running before the thaw, so that the watchdog covers a thaw that hangs.
			svc.state = ServiceRunning
			svc.containing = true
			r := svc.record
			g.containments.try(ctx, g.Node, r, ServiceRunning, func(ctx context.Context) error { return g.Pauser.Resume(ctx, r, leaseEnd) })
		}
	}
}

func (g *Guard) failPause(svc *service, reason string) {
	svc.pause.failed = true
	g.problems.log.Warn("the paused service can't continue", "service", svc.record.Service, "epoch", svc.record.Epoch, "reason", reason)
}

// collectPause takes the result of an attempt to pause or to resume a service.
func (g *Guard) collectPause(c containment, now boottime.Time) {
	svc := g.services.finished(c.record)
	if svc == nil || svc.state == ServiceContained {
		return
	}
	log := g.problems.log.With("service", c.record.Service, "epoch", c.record.Epoch, "run", c.record.Run)
	switch {
	case c.err != nil:
		g.failPause(svc, c.err.Error())
	case c.goal == ServicePaused:
		svc.state = ServicePaused
		svc.pause = pause{began: svc.pause.began, reported: now}
		log.Info("paused the service: it continues if a leader renews its lease", "within", core.MaxPause)
	default:
		log.Info("the service continues", "paused_for", now.Sub(svc.pause.began).Round(time.Millisecond))
		svc.pause = pause{}
	}
}

// paused returns the services that wait for a leader, sorted by name.
func (s *services) paused() []*service {
	var found []*service
	for _, svc := range s.all {
		if svc.state == ServicePaused && !svc.pause.failed {
			found = append(found, svc)
		}
	}
	slices.SortFunc(found, func(a, b *service) int { return compareGrants(a.id(), b.id()) })
	return found
}

// isRefused reports whether the acknowledgement of the newest heartbeat has left the grant out.
func (l *Leases) isRefused(id GrantID) bool { return l.newestAcked > l.renewedBy[id] }

// renewedAfter returns the end of a live lease that the response to a heartbeat sent after the given time has renewed.
// I4: with an earlier heartbeat, the leader has not checked whether a paused service may continue.
func (l *Leases) renewedAfter(id GrantID, after, now boottime.Time) (until boottime.Time, ok bool) {
	return l.until[id], l.renewedBy[id] > after && now < l.until[id]
}

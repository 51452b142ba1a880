package agent

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// The timeouts for a service that fails its probes. docs/reference/settings.md lists them.
const (
	// noResponseTimeout is the timeout for a service that accepts connections and does not respond. oned pauses
	// during the upload of an image, and while its database is copied.
	noResponseTimeout = 45 * time.Second
	// unitTimeout is the timeout for a container whose init is stopping or starting a unit. It is systemd's
	// default timeout for a stop, and for a start. A restart may need both.
	unitTimeout = 90 * time.Second
	// queryTimeout is the timeout for one query to that init, or to the leader. It delays the restart of a service that has failed.
	queryTimeout = 3 * time.Second
)

// ProbeError is a failed probe. An error of another type counts as a wrong response.
type ProbeError struct {
	Probe  core.ProbeSpec
	Cause  core.ProbeCause
	Reason string
}

func (e *ProbeError) Error() string { return e.Probe.Kind + " probe: " + e.Reason }

// describeFailure returns a probe's error as it is reported.
func describeFailure(err error) core.FailedProbe {
	var is *ProbeError
	if !errors.As(err, &is) {
		return core.FailedProbe{Cause: core.ProbeWrongAnswer, Reason: err.Error()}
	}
	return core.FailedProbe{Probe: is.Probe.Label(), Cause: is.Cause, Reason: is.Reason, WarnOnly: is.Probe.WarnOnly()}
}

// Healthy reports whether a service is healthy after this probe result. A refused login counts as
// healthy: a restarted service would refuse it too.
func Healthy(err error) bool { return err == nil || describeFailure(err).Cause == core.ProbeLogin }

// streak counts failed probes since a run last responded.
type streak struct {
	total        int       // failed probes in a row
	counted      int       // of total: those that count towards the limits
	timeouts     int       // of counted: timeouts
	first        time.Time // time of the first counted failure
	unit         string    // the restart waits for this unit of the container's init
	waitingSince time.Time // start of that wait; zero if no wait
	stopping     bool      // the unit was being stopped during that wait, so its start follows
	overdueSince time.Time // when the limits were first exceeded, see delayingWork
	stall        stallWatch
}

func (s *streak) add(err error, now time.Time) {
	if s.counted == 0 {
		s.first = now
	}
	s.total++
	s.counted++
	if describeFailure(err).Cause == core.ProbeTimeout {
		s.timeouts++
	}
}

// reset stops the failures so far from counting towards the limits.
func (s *streak) reset() { s.counted, s.timeouts = 0, 0 }

// exceeds reports whether the service has reached its limits. A `failures` value in the cluster document is a
// number of probes in a row, whatever their cause. Only with the default value does a service that does not
// respond get more time.
func (s *streak) exceeds(spec core.ServiceSpec, now time.Time) bool {
	most := maxFailures(spec)
	if most == core.DefaultProbeFailures && s.counted-s.timeouts < most && now.Sub(s.first) < noResponseTimeout {
		return false
	}
	return s.counted >= most
}

// busyUnit returns the unit of the container's init for which a restart waits. It is empty if there
// is none, if it is unknown, or if the restart has waited long enough.
func (r *runner) busyUnit(ctx context.Context, s *streak) string {
	now, limit := clock.Now(ctx), unitTimeout
	if s.stopping {
		limit *= 2
	}
	waitedEnough := !s.waitingSince.IsZero() && now.Sub(s.waitingSince) >= limit
	if r.cfg.PendingUnit == nil || waitedEnough {
		return ""
	}
	ctx, cancel := clock.WithTimeout(ctx, queryTimeout)
	defer cancel()
	unit := r.cfg.PendingUnit(ctx, r.name)
	if unit.Name != "" && s.waitingSince.IsZero() {
		s.waitingSince = now
	}
	s.stopping = s.stopping || unit.Stopping
	return unit.Name
}

// killSuspended kills the processes that a signal has stopped, if the service does not respond. Such a process
// will not respond later either, so there is no need to wait for noResponseTimeout. If the container's init does
// not start it again, the next failures restart the service.
func (r *runner) killSuspended(spec core.ServiceSpec, s *streak) {
	if r.cfg.EndStopped == nil || s.timeouts < maxFailures(spec) {
		return
	}
	// An operator may have stopped the process on purpose.
	if r.cfg.Replica.State().Maintenance.On || r.cfg.suspended(r.name) {
		return
	}
	if r.cfg.Replica.State().Spec.Manager == core.ManagerPacemaker { // its monitor decides, and the resource may be unmanaged
		return
	}
	if name := r.cfg.EndStopped(spec); name != "" {
		r.log.Warn("killed a process that a signal had stopped, because the service did not respond", "process", name)
		s.reset()
	}
}

// defaultInterval is the interval between checks of a service that has no probes which may restart it.
const defaultInterval = 2 * time.Second

// probeInterval returns the shortest interval of the service's probes.
func probeInterval(spec core.ServiceSpec) time.Duration {
	shortest := time.Duration(0)
	for _, p := range spec.Probes {
		if p.Interval > 0 && (shortest == 0 || p.Interval < shortest) {
			shortest = p.Interval
		}
	}
	return cmp.Or(shortest, defaultInterval)
}

// maxFailures returns how many probes in a row may fail.
func maxFailures(spec core.ServiceSpec) int {
	most := 1
	for _, p := range spec.Probes {
		most = max(most, p.Failures)
	}
	return most
}

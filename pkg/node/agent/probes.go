package agent

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// probeState contains the probe results of a run. Status and Pacemaker's monitors read it while the runner works.
type probeState struct {
	done       bool            // the run was probed since it was started or adopted
	failure    string          // why the run has failed; empty if it has not
	restarting *failingProbe   // of the probes that may restart the service; nil if all pass
	warnings   []*failingProbe // of each probe that only warns
}

// failingProbe is a probe that does not pass.
type failingProbe struct {
	core.FailedProbe
	since     time.Time // time of its first failure
	failures  int       // in a row
	threshold int       // number of failures that make it a problem
}

// reported reports whether status shows the failure.
func (f *failingProbe) reported() bool {
	return f != nil && (f.failures >= f.threshold || f.Cause == core.ProbeLogin)
}

// afterProbe returns the state after one more result, nil if the probe passed.
func (f *failingProbe) afterProbe(err error, now time.Time, least int) *failingProbe {
	if err == nil {
		return nil
	}
	next := &failingProbe{FailedProbe: describeFailure(err), since: now, failures: 1, threshold: least}
	if f != nil && Healthy(err) == (f.Cause == core.ProbeLogin) {
		next.since, next.failures = f.since, f.failures+1
	}
	return next
}

// problemThreshold is the number of failures in a row that status shows. A single lost response is not worth a report.
const problemThreshold = 2

// recordProbe records the result of the probes that may restart the service, the unit that a
// restart waits for, and why the run has failed.
func (r *runner) recordProbe(ctx context.Context, err error, unit, over string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	was := r.probed.restarting
	r.probed.restarting = was.afterProbe(err, clock.Now(ctx), problemThreshold)
	r.probed.done = true
	r.probed.failure = over
	if r.probed.restarting != nil {
		r.probed.restarting.WaitsForUnit = unit
	}
	r.logProbe(was, r.probed.restarting)
}

// recordDelay adds to the last result of the probes that the restart waits for an operator's work, or for the storage.
func (r *runner) recordDelay(work core.Work, waitsForStorage bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.probed.restarting != nil {
		r.probed.restarting.WaitsForWork = work
		r.probed.restarting.WaitsForStorage = waitsForStorage
	}
}

// logProbe logs when a probe becomes a problem, and when it passes again.
func (r *runner) logProbe(was, is *failingProbe) {
	switch {
	case is.reported() && is.Cause == core.ProbeLogin && !was.reported():
		r.log.Warn("a probe can't log in; the service keeps running", "probe", is.Probe, "reason", is.Reason)
	case is.reported() && !was.reported():
		r.log.Warn("a probe fails", "probe", is.Probe, "cause", string(is.Cause), "reason", is.Reason, "warns", is.WarnOnly)
	case was.reported() && is == nil:
		r.log.Info("a probe passes again", "probe", was.Probe)
	}
}

// resetProbes drops the results of an earlier run.
func (r *runner) resetProbes() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.probed, r.warner.probes = probeState{}, nil
	r.repair = repairState{}
}

// failedProbes lists the probes that do not pass.
func (r *runner) failedProbes() []core.FailedProbe {
	r.mu.Lock()
	defer r.mu.Unlock()
	var list []core.FailedProbe
	for _, f := range slices.Concat([]*failingProbe{r.probed.restarting}, r.probed.warnings) {
		if f.reported() {
			reported := f.FailedProbe
			reported.For = time.Since(f.since)
			list = append(list, reported)
		}
	}
	return list
}

// Probes returns the failing probes of each service on this node.
func (a *Agent) Probes() map[core.ServiceName][]core.FailedProbe {
	a.mu.Lock()
	defer a.mu.Unlock()
	all := map[core.ServiceName][]core.FailedProbe{}
	for name, r := range a.runners {
		if list := r.failedProbes(); len(list) > 0 {
			all[name] = list
		}
	}
	return all
}

// ProbeFailure returns why the service has failed by its probes, within the same limits as without Pacemaker, or
// "" if it has not. asked is false if it was not probed here yet.
func (a *Agent) ProbeFailure(name core.ServiceName) (why string, asked bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	r := a.runners[name]
	if r == nil {
		return "", false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.cfg.suspended(name) {
		return "", r.probed.done
	}
	return r.probed.failure, r.probed.done
}

// suspended reports whether failing probes of the service have no consequence now.
func (c *Config) suspended(name core.ServiceName) bool {
	return c.Suspended != nil && c.Suspended(name)
}

package power

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

const (
	readTimeout = 3 * time.Second
	// longestPoll is the most that one poll adds to the time for which a UPS was silent or unchanged. A node that was
	// paused has not watched the UPS meanwhile.
	longestPoll = 2*readTimeout + step.PollInterval
)

// reading is what this node knows of one UPS.
type reading struct {
	spec    core.UPSSpec
	problem string // why the last poll got no response, or empty

	// These are from the last response. state is empty if there has been none.
	values nut.Reading
	state  plan.Supply

	polled    time.Time
	silent    time.Duration // since the last response
	unchanged time.Duration // since the charge has passed extreme, or mains power was lost or restored
	extreme   int           // the highest charge on mains, or the lowest one on battery
}

func (r reading) name() string { return plan.UPSName(r.spec) }

func (r reading) responds() bool { return r.problem == "" }

// next returns the reading after another poll.
func (r reading) next(spec *core.PowerSpec, values nut.Reading, err error, now time.Time) reading {
	passed := time.Duration(0)
	if !r.polled.IsZero() {
		passed = min(now.Sub(r.polled), longestPoll)
	}
	r.polled = now
	r.problem = step.Reason(err)
	r.unchanged += passed
	if err != nil {
		r.silent += passed
		return r
	}
	state := classify(spec, values)
	if r.isProgress(state, values.Charge) {
		r.unchanged = 0
		r.extreme = values.Charge
	}
	r.silent = 0
	r.values = values
	r.state = state
	return r
}

// isProgress reports whether a response shows that the UPS works. A charge that only jitters does not.
func (r reading) isProgress(state plan.Supply, charge int) bool {
	hasMains := state == plan.Mains
	switch {
	case r.state == "" || hasMains != (r.state == plan.Mains):
		return true
	case hasMains:
		return charge > r.extreme
	}
	return charge < r.extreme
}

// classify returns the state of a UPS by one response.
func classify(spec *core.PowerSpec, values nut.Reading) plan.Supply {
	drains := values.OnBattery || values.Discharging
	lowCharge := drains && values.Charge >= 0 && values.Charge < spec.LowBelow
	// Some UPSes report DISCHRG at all times, and the runtime of a full battery may be short.
	lowRuntime := values.OnBattery && values.Runtime >= 0 && time.Duration(values.Runtime)*time.Second < spec.LowRuntime
	switch {
	case values.Low || lowCharge || lowRuntime:
		return plan.Low
	case values.Off:
		return plan.Off
	case values.OnBattery:
		return plan.Battery
	}
	return plan.Mains
}

// read polls all UPSes concurrently. last contains the previous readings.
func (s *Controller) read(ctx context.Context, spec *core.PowerSpec, last []reading) []reading {
	ctx, cancel := clock.WithTimeout(ctx, readTimeout)
	defer cancel()
	all := make([]reading, len(spec.UPSes))
	var polls clock.Group
	for i, ups := range spec.UPSes {
		before, _ := findReading(last, plan.UPSName(ups))
		before.spec = ups
		polls.Go(ctx, func(ctx context.Context) {
			values, err := s.UPSes.Read(ctx, ups)
			all[i] = before.next(spec, values, err, clock.Now(ctx))
		})
	}
	polls.Wait()
	return all
}

func findReading(all []reading, name string) (reading, bool) {
	at := slices.IndexFunc(all, func(r reading) bool { return r.name() == name })
	if at < 0 {
		return reading{}, false
	}
	return all[at], true
}

// watchUPSes updates the readings until ctx is done. It is a separate loop, so that no slow step delays a reading.
func (s *Controller) watchUPSes(ctx context.Context) {
	for ctx.Err() == nil {
		record := s.currentRecord()
		var next []reading
		if record.Power != nil && s.needsReadings() {
			last, _ := s.readingsOf(record.Power)
			next = s.read(ctx, record.Power, last)
		}
		s.mu.Lock()
		s.readings = next
		s.mu.Unlock()
		_ = clock.Pause(ctx, record.pollInterval())
	}
}

// needsReadings reports whether a decision of this node depends on the UPSes now. For a follower it usually does not.
func (s *Controller) needsReadings() bool {
	if s.Leads() || !s.hasLeader() {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// A node that has missed the shutdown learns of it only in its next round, and must keep the time that it has waited.
	return s.record.Shutdown != nil || s.start != nil
}

// readingsOf returns the newest readings of the UPSes in spec, which may be nil. complete is false until each UPS was polled.
func (s *Controller) readingsOf(spec *core.PowerSpec) (all []reading, complete bool) {
	if spec == nil {
		return nil, true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, ups := range spec.UPSes {
		if r, found := findReading(s.readings, plan.UPSName(ups)); found {
			all = append(all, r)
		}
	}
	return all, len(all) == len(spec.UPSes)
}

// AddOwn adds the readings, and the progress of its start of the cluster, to what this node reports about itself.
func (s *Controller) AddOwn(own *api.Own) {
	state := s.Cluster.State()
	var row plan.Power
	if s.hasLeader() {
		row = plan.CurrentPower(&state)
	}
	readings, _ := s.readingsOf(s.currentRecord().Power)
	var all []plan.UPS
	for _, r := range readings {
		all = append(all, r.describe(row))
	}
	plan.OwnUPSes.Set(&own.Extra, all)

	s.mu.Lock()
	defer s.mu.Unlock()
	plan.OwnStart.Set(&own.Extra, s.start)
}

// describe returns the UPS as operators see it. Unless the UPS is ignored, its state is the one that keepone acts on.
func (r reading) describe(row plan.Power) plan.UPS {
	ups := plan.UPS{Name: r.name(), State: plan.Mains, Charge: -1, Runtime: -1, Problem: r.problem}
	if r.responds() {
		ups.State = r.state
		ups.Charge = r.values.Charge
		ups.Runtime = r.values.Runtime
	}
	if source, lacksMains := row.UPSes[ups.Name]; lacksMains {
		ups.State = source.State
	}
	ups.Ignored = row.Ignored[ups.Name].State != ""
	return ups
}

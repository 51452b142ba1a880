package protection

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status"
)

// Cluster is the replicated State with its clock.
type Cluster interface {
	table.Cluster
	Now() core.Time
}

// Config connects a Monitor with its daemon.
type Config struct {
	Node    core.NodeName
	Cluster Cluster
	// Read reads a front-end on this node, and returns the result of Assess.
	Read func(context.Context, core.ServiceName) (opennebula.ProtectionReport, error)
	// ViewBasis returns the present opennebula.ViewBasis, or "" if no leader responds.
	ViewBasis func(context.Context, core.ServiceName) string
	// HasNews reports whether a trial has had another result since the last reading.
	HasNews func(core.ServiceName) bool
	// HasPlan reports whether a roll or a power plan is under way.
	HasPlan func(*core.State) bool
	Log     *slog.Logger
}

// Monitor keeps the protection of the front-ends on this node up to date.
type Monitor struct {
	Config
	turn chan struct{} // holds one token, so that one reading runs at a time
	wake chan struct{} // of Run

	mu       sync.Mutex
	readings map[core.ServiceName]reading
	// requested contains the front-ends that Run is to read for a caller who may not wait. It closes each channel afterwards.
	requested map[core.ServiceName]chan struct{}

	viewedAt map[core.ServiceName]time.Time // of the last request for the leader's observations. Only Run uses it
}

// reading is the newest result for a front-end. The zero value is due immediately.
type reading struct {
	report opennebula.ProtectionReport
	basis  string
	census uint64 // opennebula.CensusVersion. A new VM is not covered by a storage fence until a reading has inspected it
	began  core.Time
	trends map[int]trend

	ended time.Time
	// These count from its end.
	leastRest time.Duration // before which not even a change of the cluster makes another one due
	rest      time.Duration // before which only a change of the cluster justifies another one
	interval  time.Duration // until the next regular one
}

const (
	// tick is how often the Monitor checks whether a reading is due. That costs no call.
	tick = 5 * time.Second
	// firstInterval follows a change of the cluster, because OpenNebula and the tests of BMCs lag behind State. It doubles
	// up to opennebula.ProtectionInterval.
	firstInterval = 30 * time.Second
	// The rest after a reading is restFactor times its duration, and at least minRest. That limits the load that a script
	// with `keepone vm list` can cause.
	restFactor = 10
	minRest    = 2 * time.Second
	// newsDivisor shortens the rest after the result of a trial or a change of the cluster, because the VMs are `unknown`
	// until the next reading.
	newsDivisor = 5
	// A caller that watches gets a new reading after watchFactor rests, so it costs at most 1% of the time.
	watchFactor = 10
	// viewEvery is the pause between two requests for the leader's observations while nobody asks for a report.
	viewEvery = 10 * time.Second
	// commitTimeout covers an election.
	commitTimeout = 10 * time.Second
)

// NewMonitor returns a Monitor without readings.
func NewMonitor(c Config) *Monitor {
	m := &Monitor{
		Config: c, turn: make(chan struct{}, 1), wake: make(chan struct{}, 1), readings: map[core.ServiceName]reading{},
		requested: map[core.ServiceName]chan struct{}{}, viewedAt: map[core.ServiceName]time.Time{},
	}
	m.turn <- struct{}{}
	return m
}

// Run takes the regular readings until ctx is canceled.
func (m *Monitor) Run(ctx context.Context) {
	for {
		if _, err := clock.Wait(ctx, tick, m.wake); err != nil {
			return
		}
		state, _ := m.Cluster.Watch()
		m.forgetOthers(&state)
		for _, service := range state.ServiceNames() {
			m.readIfRequested(ctx, service)
			if m.isDue(ctx, &state, service) {
				m.readUnlessRestarting(ctx, service)
			}
		}
	}
}

// request makes Run take a reading, and returns a channel that is closed afterwards.
func (m *Monitor) request(service core.ServiceName) <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.requested[service] == nil {
		m.requested[service] = make(chan struct{})
	}
	select {
	case m.wake <- struct{}{}:
	default:
	}
	return m.requested[service]
}

func (m *Monitor) readIfRequested(ctx context.Context, service core.ServiceName) {
	m.mu.Lock()
	done := m.requested[service]
	delete(m.requested, service)
	m.mu.Unlock()
	if done != nil {
		_, _ = m.Report(ctx, service) // it fails only if ctx is canceled
		close(done)
	}
}

// readUnlessRestarting takes a regular reading, and gives it up if a host is lost meanwhile. The reading is then still due.
func (m *Monitor) readUnlessRestarting(ctx context.Context, service core.ServiceName) {
	ctx, cancel := clock.WithCancel(ctx)
	defer clock.Go(ctx, func(ctx context.Context) {
		for {
			state, changed := m.Cluster.Watch()
			if opennebula.IsRestarting(&state, service, m.Cluster.Now()) {
				cancel()
			}
			if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
				return
			}
		}
	})()
	defer cancel()
	_, _ = m.Report(ctx, service) // it fails only if ctx is canceled
}

func (m *Monitor) holds(state *core.State, service core.ServiceName) bool {
	g := state.Services[service].Grant
	return g != nil && g.Node == m.Node && g.Phase == core.PhaseRunning
}

// forgetOthers drops the readings of front-ends that do not run here any more.
func (m *Monitor) forgetOthers(state *core.State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for service := range m.readings {
		if !m.holds(state, service) {
			delete(m.readings, service)
		}
	}
}

func (m *Monitor) isDue(ctx context.Context, state *core.State, service core.ServiceName) bool {
	if !m.holds(state, service) {
		return false
	}
	if _, restarts := opennebula.Restarts(state, service); !restarts && !opennebula.NeedsSetup(state, service) {
		return false
	}
	last := m.last(service)
	age := clock.Since(ctx, last.ended)
	isOld := age >= last.interval || m.HasNews(service) || last.census != opennebula.CensusVersion(state, service)
	switch {
	case opennebula.IsRestarting(state, service, m.Cluster.Now()):
		return false
	case isOld && !m.isResting(ctx, service, last):
		return true
	case age < last.leastRest:
		return false
	case last.basis != opennebula.ProtectionBasis(state, service):
		return true
	case clock.Since(ctx, m.viewedAt[service]) < viewEvery:
		return false
	}
	m.viewedAt[service] = clock.Now(ctx)
	return m.isOutdated(ctx, service, last)
}

// isResting reports whether a reading is too recent for another one, as long as the cluster has not changed.
func (m *Monitor) isResting(ctx context.Context, service core.ServiceName, last reading) bool {
	rest := last.rest
	if m.HasNews(service) {
		rest = shortened(rest)
	}
	return clock.Since(ctx, last.ended) < rest
}

func shortened(rest time.Duration) time.Duration { return min(max(rest/newsDivisor, minRest), rest) }

func (m *Monitor) last(service core.ServiceName) reading {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.readings[service]
}

// Readings returns the newest summary of each front-end, or nil if there is none. It does not wait.
func (m *Monitor) Readings() map[core.ServiceName]opennebula.ProtectionReading {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.readings) == 0 {
		return nil
	}
	all := map[core.ServiceName]opennebula.ProtectionReading{}
	for service, r := range m.readings {
		all[service] = m.reportOf(r).Reading()
	}
	return all
}

// Report returns the current protection of a front-end on this node. It reads OpenNebula unless it has just done so.
// The report of a failed reading has Summary.Unknown set. The caller must not change the report's lists.
func (m *Monitor) Report(ctx context.Context, service core.ServiceName) (opennebula.ProtectionReport, error) {
	if _, _, err := clock.Receive(ctx, m.turn); err != nil {
		return opennebula.ProtectionReport{}, fmt.Errorf("wait for another reading of OpenNebula: %w", err)
	}
	defer func() { m.turn <- struct{}{} }()
	state, _ := m.Cluster.Watch()
	current := m.last(service)
	isFresh := m.isResting(ctx, service, current) && !m.isOutdated(ctx, service, current)
	if !isFresh {
		current = m.read(ctx, &state, service, current)
		if err := ctx.Err(); err != nil { // a canceled request says nothing about OpenNebula
			return opennebula.ProtectionReport{}, err
		}
		m.mu.Lock()
		m.readings[service] = current
		m.mu.Unlock()
		m.notify(ctx, service, current)
	}
	return m.reportOf(current), nil
}

// Recent is Report for a caller with limited patience. If the new reading takes longer, it continues, and Recent returns the
// last one. That has no verdicts if a change of the cluster has outdated it.
func (m *Monitor) Recent(ctx context.Context, service core.ServiceName, patience time.Duration) (opennebula.ProtectionReport, error) {
	last := m.last(service)
	if last.ended.IsZero() || last.report.Summary.Unknown != "" { // there is nothing to show instead
		return m.Report(ctx, service)
	}
	if m.isOutdated(ctx, service, last) || !m.isResting(ctx, service, last) {
		if _, err := clock.Wait(ctx, patience, m.request(service)); err != nil {
			return opennebula.ProtectionReport{}, err
		}
	}
	newest := m.last(service)
	switch {
	case newest.ended.IsZero():
		return opennebula.ProtectionReport{Summary: opennebula.UnknownProtection(service, "the front-end has just left this node")}, nil
	case newest.report.Summary.Unknown != "" || !m.isOutdated(ctx, service, newest):
		return m.reportOf(newest), nil
	case !newest.ended.Equal(last.ended): // readings are quick, and one often changes the cluster itself
		return m.Report(ctx, service)
	}
	return m.reportOf(newest).WithoutVerdicts(), nil
}

// isOutdated reports whether the cluster has changed since a reading began.
func (m *Monitor) isOutdated(ctx context.Context, service core.ServiceName, r reading) bool {
	state, _ := m.Cluster.Watch()
	if hasChanged := r.basis != opennebula.ProtectionBasis(&state, service); hasChanged || r.report.ViewBasis == "" {
		return hasChanged
	}
	view := m.ViewBasis(ctx, service)
	return view != "" && view != r.report.ViewBasis
}

// Watch is Report for a caller that repeats its request. It returns the last reading unless that is much older than it took.
func (m *Monitor) Watch(ctx context.Context, service core.ServiceName) (opennebula.ProtectionReport, error) {
	state, _ := m.Cluster.Watch()
	last := m.last(service)
	age := clock.Since(ctx, last.ended)
	isCurrent := age < min(watchFactor*last.rest, opennebula.ProtectionInterval) && !m.isOutdated(ctx, service, last)
	isRestarting := opennebula.IsRestarting(&state, service, m.Cluster.Now())
	if !isCurrent && age >= last.rest && !isRestarting {
		m.readUnlessRestarting(ctx, service)
		last = m.last(service)
	}
	if last.ended.IsZero() {
		return opennebula.ProtectionReport{Summary: opennebula.UnknownProtection(service, "keepone is restarting VMs")}, ctx.Err()
	}
	return m.reportOf(last), nil
}

func (m *Monitor) reportOf(r reading) opennebula.ProtectionReport {
	r.report.At, r.report.Basis = r.began, r.basis
	r.report.Summary.Age = status.Seconds(m.Cluster.Now().Sub(r.began))
	return r.report
}

// read returns the reading that follows last.
func (m *Monitor) read(ctx context.Context, state *core.State, service core.ServiceName, last reading) reading {
	next := reading{basis: opennebula.ProtectionBasis(state, service), census: opennebula.CensusVersion(state, service), began: m.Cluster.Now(), trends: last.trends}
	began := clock.Now(ctx)
	limited, cancel := clock.WithTimeout(ctx, opennebula.ProtectionTimeout)
	defer cancel()
	found, err := m.Read(limited, service)
	next.ended = clock.Now(ctx)
	next.rest = min(max(restFactor*next.ended.Sub(began), minRest), opennebula.ProtectionInterval)
	next.interval = min(2*last.interval, opennebula.ProtectionInterval)
	if next.basis != last.basis {
		next.interval = firstInterval
	}
	if err != nil {
		if last.report.Summary.Unknown == "" && ctx.Err() == nil {
			m.Log.Warn("can't check the protection of the VMs", "service", string(service), "err", err)
			next.interval = firstInterval
		}
		next.rest = min(next.rest, firstInterval) // a timeout takes long, but costs little
		next.leastRest = next.rest
		next.report.Summary = opennebula.UnknownProtection(service, err.Error())
		return next
	}
	next.leastRest = shortened(next.rest)
	hasChanged := next.basis != last.basis || found.ViewBasis != last.report.ViewBasis
	if hasChanged && began.Sub(last.ended) <= last.rest+viewEvery+tick {
		next.leastRest = min(max(2*last.leastRest, next.leastRest), next.rest) // a cluster that keeps changing must not keep oned busy
	}
	next.report = found
	c := circumstancesOf(state, found.Hosts, m.HasPlan(state))
	c.needsSetup = opennebula.NeedsSetup(state, service)
	next.report.Lacking = c.lackingOf(found.VMs)
	next.trends, next.report.Summary.AtRisk = nextTrends(last.trends, found.VMs, c, next.began)
	if next.basis != last.basis && found.Summary.VMs.Protected < found.Summary.VMs.Wanted() { // often only for some seconds
		next.interval = tick
	}
	return next
}

// notify commits the event that a reading makes due. After a failure the next reading tries again.
func (m *Monitor) notify(ctx context.Context, service core.ServiceName, r reading) {
	if r.report.Summary.Unknown != "" { // its empty list would look as if all VMs were deleted
		return
	}
	limited, cancel := clock.WithTimeout(ctx, commitTimeout)
	defer cancel()
	_, err := table.Commit(limited, m.Cluster, func(state *core.State) (core.Command, error) {
		if r.basis != opennebula.ProtectionBasis(state, service) { // planned work or a failover has begun meanwhile
			return nil, nil
		}
		return noticeCommand(state, service, r.report.VMs, r.trends, r.began)
	})
	if err != nil && ctx.Err() == nil {
		m.Log.Warn("unprotected VMs were not added to the history", "service", string(service), "err", err)
	}
}

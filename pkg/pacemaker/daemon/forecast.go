package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

const (
	// forecastLifetime applies to a forecast that can become outdated without a new CIB: an error, or one with a rule about dates.
	forecastLifetime = 30 * time.Second
	// forecastTimeout allows for the search of a cause in a large configuration.
	forecastTimeout = 2 * time.Minute
)

// forecastSource is Pacemaker and corosync on this node.
type forecastSource interface {
	ReadVersion(context.Context) (crm.Version, error)
	ReadQuorum(context.Context) (corosync.Quorum, error)
	// Forecast runs the scheduler on the present CIB, and reports whether the result depends on the time.
	Forecast(context.Context, core.Spec, corosync.Quorum) (f whatif.ManagerForecast, dependsOnTime bool, err error)
}

// forecaster keeps the forecast of Pacemaker's scheduler for the present CIB. It works only on demand, and in the
// background, because a forecast takes seconds.
type forecaster struct {
	source forecastSource
	state  func() core.State
	wanted chan struct{} // capacity 1

	mu     sync.Mutex
	newest *madeForecast // nil before the first one
}

// forecastBasis is everything that a forecast is made from.
type forecastBasis struct {
	cib                     crm.Version
	document                uint64
	votes, needed, expected int
}

type madeForecast struct {
	whatif.ManagerForecast
	basis   forecastBasis
	expires time.Time // zero: never
}

func (m *madeForecast) hasExpired(ctx context.Context) bool {
	return !m.expires.IsZero() && !clock.Now(ctx).Before(m.expires)
}

func newForecaster(source forecastSource, state func() core.State) *forecaster {
	return &forecaster{source: source, state: state, wanted: make(chan struct{}, 1)}
}

// current returns the forecast for the present CIB, or one that says why there is none. It waits at most statusTimeout.
func (f *forecaster) current(ctx context.Context) *whatif.ManagerForecast {
	state := f.state()
	if state.Spec.Manager != core.ManagerPacemaker || state.Maintenance.On {
		return nil
	}
	for _, name := range state.ServiceNames() {
		// A failover must not wait for this, and would outdate the forecast at once.
		if g := state.Services[name].Grant; g != nil && (g.Phase == core.PhaseStarting || g.Phase == core.PhaseReleasing) {
			return &whatif.ManagerForecast{Unknown: string(name) + " is starting or stopping", IsPending: true}
		}
	}
	pending := &whatif.ManagerForecast{Unknown: "its scheduler is being queried", IsPending: true}
	ctx, cancel := clock.WithTimeout(ctx, statusTimeout)
	defer cancel()
	basis, _, err := f.readBasis(ctx, state)
	switch {
	case err != nil && ctx.Err() != nil:
		return &whatif.ManagerForecast{Unknown: "it responds slowly", IsPending: true}
	case err != nil:
		return &whatif.ManagerForecast{Unknown: err.Error()}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	made := f.newest
	if made == nil || made.basis != basis {
		f.ask()
		return pending
	}
	if !made.hasExpired(ctx) {
		return &made.ManagerForecast
	}
	f.ask()
	if clock.Since(ctx, made.expires) > forecastLifetime { // until then it bridges the time for the next one
		return pending
	}
	return &made.ManagerForecast
}

func (f *forecaster) ask() {
	select {
	case f.wanted <- struct{}{}:
	default:
	}
}

func (f *forecaster) readBasis(ctx context.Context, state core.State) (forecastBasis, corosync.Quorum, error) {
	var votes corosync.Quorum
	var noVotes error
	join := clock.Go(ctx, func(ctx context.Context) { votes, noVotes = f.source.ReadQuorum(ctx) })
	version, err := f.source.ReadVersion(ctx)
	join()
	if err == nil {
		err = noVotes
	}
	return forecastBasis{version, state.Document.Version, votes.Total, votes.Needed, votes.Expected}, votes, err
}

// run makes the forecasts that current has asked for, until ctx is cancelled.
func (f *forecaster) run(ctx context.Context) {
	for {
		if _, err := clock.Wait(ctx, clock.Ever, f.wanted); err != nil {
			return
		}
		f.renew(ctx)
		if clock.Pause(ctx, readGap) != nil {
			return
		}
	}
}

// renew reads the basis first, so that a change during the forecast makes it outdated.
func (f *forecaster) renew(ctx context.Context) {
	ctx, cancel := clock.WithTimeout(ctx, forecastTimeout)
	defer cancel()
	state := f.state()
	basis, votes, err := f.readBasis(ctx, state)
	if err != nil || f.isCurrent(ctx, basis) {
		return
	}
	forecast, dependsOnTime, err := f.source.Forecast(ctx, state.Spec, votes)
	made := &madeForecast{ManagerForecast: forecast, basis: basis}
	if err != nil {
		made.ManagerForecast = whatif.ManagerForecast{Unknown: core.Truncate(err.Error(), core.MaxText)}
	}
	if err != nil || dependsOnTime {
		made.expires = clock.Now(ctx).Add(forecastLifetime)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.newest = made
}

func (f *forecaster) isCurrent(ctx context.Context, basis forecastBasis) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	made := f.newest
	return made != nil && made.basis == basis && !made.hasExpired(ctx)
}

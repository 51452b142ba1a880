package daemon

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/corosync"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// slowScheduler needs a second for a forecast.
type slowScheduler struct {
	mu            sync.Mutex
	version       crm.Version
	votes         corosync.Quorum
	dependsOnTime bool
	failure       error
	runs          int
}

func (s *slowScheduler) with(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *slowScheduler) ReadVersion(context.Context) (v crm.Version, _ error) {
	s.with(func() { v = s.version })
	return v, nil
}

func (s *slowScheduler) ReadQuorum(context.Context) (q corosync.Quorum, _ error) {
	s.with(func() { q = s.votes })
	return q, nil
}

func (s *slowScheduler) Forecast(context.Context, core.Spec, corosync.Quorum) (_ whatif.ManagerForecast, dependsOnTime bool, err error) {
	time.Sleep(time.Second)
	s.with(func() {
		s.runs++
		dependsOnTime, err = s.dependsOnTime, s.failure
	})
	return whatif.ManagerForecast{}, dependsOnTime, err
}

func runForecaster(t *testing.T, test func(t *testing.T, s *slowScheduler, expect func(want error, runs int))) {
	synctest.Test(t, func(t *testing.T) {
		source := &slowScheduler{}
		f := newForecaster(source, newManaged(t).State)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go f.run(ctx)
		test(t, source, func(want error, runs int) {
			t.Helper()
			got := f.current(ctx).Err()
			time.Sleep(2 * time.Second)
			source.with(func() {
				if !errors.Is(got, want) || whatif.IsTemporary(got) != whatif.IsTemporary(want) || source.runs != runs {
					t.Errorf("got %v and %d runs of the scheduler, want %v and %d", got, source.runs, want, runs)
				}
			})
		})
	})
}

func TestForecastIsValidOnlyForItsCIBAndVotes(t *testing.T) {
	runForecaster(t, func(_ *testing.T, s *slowScheduler, expect func(error, int)) {
		expect(whatif.ErrManagerPending, 1)
		time.Sleep(time.Hour)
		expect(nil, 1)
		s.with(func() { s.version.Updates++ })
		expect(whatif.ErrManagerPending, 2)
		s.with(func() { s.votes.Total++ })
		expect(whatif.ErrManagerPending, 3)
		expect(nil, 3)
	})
}

func TestForecastWithADateExpires(t *testing.T) {
	runForecaster(t, func(_ *testing.T, s *slowScheduler, expect func(error, int)) {
		s.with(func() { s.dependsOnTime = true })
		expect(whatif.ErrManagerPending, 1)
		time.Sleep(forecastLifetime)
		expect(nil, 2)
		time.Sleep(time.Hour)
		expect(whatif.ErrManagerPending, 3)
	})
}

func TestFailedForecastIsUnknownAndRepeated(t *testing.T) {
	runForecaster(t, func(_ *testing.T, s *slowScheduler, expect func(error, int)) {
		s.with(func() { s.failure = crm.ErrNoSimulator })
		expect(whatif.ErrManagerPending, 1)
		expect(whatif.ErrManagerUnknown, 1)
		s.with(func() { s.failure = nil })
		time.Sleep(forecastLifetime)
		expect(whatif.ErrManagerUnknown, 2)
		expect(nil, 2)
	})
}

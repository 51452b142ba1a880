package server

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
	"github.com/keepone-ha/keepone/pkg/web/page"
)

func TestSourceFetchesOnlyWhenDueAndNeverTwiceAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := source[int]{every: 5 * time.Minute, timeout: 10 * time.Second}
		var background sync.WaitGroup
		var failure error
		fetch := func(ctx context.Context, last int) (int, error) {
			<-ctx.Done() // as slow as it may be
			return last + 1, failure
		}
		for _, step := range []struct {
			name  string
			after time.Duration
			key   string
			fails bool
			want  int
		}{
			{"the first poll", 0, "a", false, 1},
			{"the value is fresh", 4 * time.Minute, "a", false, 1},
			{"the key has changed", 0, "b", false, 2},
			{"the value is old", 5 * time.Minute, "b", true, 3},
			{"right after a failure", retryAfter - time.Second, "b", false, 3},
			{"a minute after a failure", time.Second, "b", false, 4},
		} {
			time.Sleep(step.after)
			failure = nil
			if step.fails {
				failure = errors.New("no response")
			}
			for range 3 {
				s.refresh(t.Context(), &background, step.key, fetch)
			}
			background.Wait()
			if got, _ := s.newest(); got != step.want {
				t.Errorf("%s: %d fetches, want %d", step.name, got, step.want)
			}
		}
	})
}

func TestListOfVMsOutlastsAFailureAndIsNotSentTwice(t *testing.T) {
	summary := opennebula.ProtectionSummary{Service: "one"}
	var cloud page.Cloud
	for _, step := range []struct {
		name     string
		response opennebula.ProtectionReport
		failure  error
		wantHas  core.Time
		problem  string
	}{
		{"the first reading", opennebula.ProtectionReport{Summary: summary, At: 7, VMs: []opennebula.VMProtection{{Name: "db"}}}, nil, 0, ""},
		{"the same again", opennebula.ProtectionReport{Summary: summary, At: 7, Unchanged: true}, nil, 7, ""},
		{"oned is down", opennebula.ProtectionReport{Summary: opennebula.UnknownProtection("one", "refused")}, nil, 7, "refused"},
		{"oned is back", opennebula.ProtectionReport{Summary: summary, At: 7, Unchanged: true}, nil, 7, ""},
		{"keeponed is down", opennebula.ProtectionReport{}, errors.New("no socket"), 7, "no socket"},
	} {
		call := caller(func(_ context.Context, _ string, request, answer any) error {
			if has := (*request.(opennebula.ProtectionRequest).Has)["one"]; has != step.wantHas {
				t.Errorf("%s: the request has reading %d, want %d", step.name, has, step.wantHas)
			}
			*answer.(*[]opennebula.ProtectionReport) = []opennebula.ProtectionReport{step.response}
			return step.failure
		})
		cloud, _ = call.fetchCloud(t.Context(), cloud)
		if len(cloud.Readings) != 1 || len(cloud.Readings[0].Report.VMs) != 1 || cloud.Problem+cloud.Readings[0].Problem != step.problem {
			t.Fatalf("%s: %+v", step.name, cloud)
		}
	}
}

func TestFirstPageWaitsOnlyForTheReadingOfASmallCloud(t *testing.T) {
	for vms, want := range map[int]time.Duration{maxAwaitedVMs: sourceWait, maxAwaitedVMs + 1: 0} {
		synctest.Test(t, func(t *testing.T) {
			s := newSources(t.Context(), nil)
			s.cloud.value.Readings = []page.Reading{{Report: opennebula.ProtectionReport{VMs: make([]opennebula.VMProtection, vms)}}}
			s.cloud.running = make(chan struct{}) // the next reading is slow
			ctx, cancel := context.WithTimeout(t.Context(), sourceWait)
			defer cancel()
			began := time.Now()
			s.awaitOutdated(ctx)
			if waited := time.Since(began); waited != want {
				t.Errorf("%d VMs: the page has waited %s, want %s", vms, waited, want)
			}
		})
	}
}

// callRecorder is a Daemon that records the time of each call.
type callRecorder struct {
	mu    sync.Mutex
	times []time.Time
}

func (r *callRecorder) Call(context.Context, string, string, any, func(json.RawMessage), any) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.times = append(r.times, time.Now())
	return nil
}

func TestFetchesOfALargeCloudStartAfterTheFirstPage(t *testing.T) {
	for name, c := range map[string]struct {
		vms       int
		lastPoll  time.Duration // ago
		wantDelay time.Duration
	}{
		"large cloud after a pause":     {maxAwaitedVMs + 1, time.Minute, renderTime},
		"large cloud with an open page": {maxAwaitedVMs + 1, updateEvery, 0},
		"small cloud after a pause":     {maxAwaitedVMs, time.Minute, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var daemon callRecorder
			began := time.Now()
			s := newSources(t.Context(), &daemon)
			s.cloud.value.Readings = []page.Reading{{Report: opennebula.ProtectionReport{VMs: make([]opennebula.VMProtection, c.vms)}}}
			s.awaited = began.Add(-c.lastPoll)
			s.refresh("token", statustest.Healthy())
			s.awaitOutdated(t.Context())
			if waited := time.Since(began); waited > 0 {
				t.Errorf("%s: the page has waited %s", name, waited)
			}
			s.background.Wait()
			if len(daemon.times) == 0 {
				t.Errorf("%s: nothing was fetched", name)
			}
			for _, at := range daemon.times {
				if delay := at.Sub(began); delay != c.wantDelay {
					t.Errorf("%s: a fetch started after %s, want %s", name, delay, c.wantDelay)
				}
			}
		})
	}
}

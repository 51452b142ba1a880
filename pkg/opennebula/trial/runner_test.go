package trial

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unique"

	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

// site has the hosts n0 and n1, on which each trial passes unless failing names the host.
type site struct {
	t       *testing.T
	runner  *Runner
	cloud   Cloud
	stored  Results
	failing string
	err     error
	isCalm  bool

	mu     sync.Mutex
	trials map[string]int // by host, since the last call of wantTrials
}

func newSite(t *testing.T, kinds ...string) *site {
	s := &site{t: t, isCalm: true, trials: map[string]int{}}
	s.cloud.Hosts = []Host{{ID: 0, Name: "n0", Stamp: "a"}, {ID: 1, Name: "n1", Stamp: "a"}}
	for id, kind := range kinds {
		s.cloud.VMs = append(s.cloud.VMs, Subject{ID: id, StandIn: &StandIn{Kind: kind, domain: unique.Make(kind)}})
	}
	s.failOver()
	return s
}

func (s *site) failOver() {
	s.runner = &Runner{Try: func(_ context.Context, host string, _ libvirt.Trial) (libvirt.TrialResult, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.trials[host]++
		if host == s.failing {
			return libvirt.TrialResult{Outcome: libvirt.TrialFailed, Text: "no secret"}, s.err
		}
		return libvirt.TrialResult{Outcome: libvirt.TrialPassed}, nil
	}}
}

func (s *site) read() { s.stored = s.runner.Update(s.stored, s.cloud, math.MaxInt) }

// wantTrials lets some time pass between two readings, and checks how many trials have run on each host.
func (s *site) wantTrials(d time.Duration, onN0, onN1 int) {
	s.t.Helper()
	s.read()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(max(RoundPause, d/2000)) {
		s.runner.Round(s.t.Context(), func() bool { return s.isCalm })
	}
	s.read()
	if s.trials["n0"] != onN0 || s.trials["n1"] != onN1 {
		s.t.Errorf("the trials are %v, want %d and %d", s.trials, onN0, onN1)
	}
	clear(s.trials)
}

func (s *site) wantOnN1(vm int, want libvirt.TrialOutcome) {
	s.t.Helper()
	if got := s.stored.ByVM()[vm].On(1); got.Outcome != want {
		s.t.Errorf("VM %d has %+v, want %q", vm, got, want)
	}
}

func TestTrialIsRepeatedAfterAChangeAndOnceADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "web", "web", "db")
		s.wantTrials(time.Hour, 2, 2)
		s.wantOnN1(1, libvirt.TrialPassed)
		s.cloud.Hosts[1].Stamp = "after a boot"
		s.read()
		s.wantOnN1(1, "")
		s.wantTrials(time.Hour, 0, 2)
		s.cloud.VMs[1].StandIn = &StandIn{Kind: "changed", domain: unique.Make("")}
		s.wantTrials(time.Hour, 1, 1)
		s.wantTrials(repeatAfter, 3, 3)
	})
}

func TestResultsOutlastTheHolderAndTheHostOfAVM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "web", "db", "mail")
		s.wantTrials(time.Minute, 3, 3)
		s.failOver()
		s.cloud.Hosts[0].Stamp = ""
		s.cloud.VMs[0].StandIn = nil
		s.wantTrials(repeatPause/2, 0, 1)
		s.wantOnN1(0, libvirt.TrialPassed)
		s.wantOnN1(2, libvirt.TrialPassed)
		s.cloud.VMs = s.cloud.VMs[1:]
		s.read()
		s.wantOnN1(0, "")
	})
}

func TestFailedTrialIsRepeatedLessAndLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "web")
		s.failing = "n1"
		s.wantTrials(20*time.Minute, 1, 7)
		s.wantOnN1(0, libvirt.TrialFailed)
		s.failing = ""
		s.runner.RetrySoon()
		s.wantTrials(firstRetry, 0, 1)
		s.wantOnN1(0, libvirt.TrialPassed)
	})
}

func TestFailedLoginIsNoFailedTrial(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "web", "db")
		s.failing = "n1"
		s.err = errors.New("no route")
		s.wantTrials(repeatPause/2, 2, 1)
		s.wantOnN1(0, libvirt.TrialInconclusive)
	})
}

func TestNoTrialRunsDuringAFailureOrOnAHostOutOfUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, "web")
		s.isCalm = false
		s.wantTrials(time.Minute, 0, 0)
		s.isCalm = true
		s.cloud.Hosts[0].IsOutOfUse = true
		s.wantTrials(time.Minute, 0, 1)
	})
}

func TestRowKeepsTheKindsWithTheMostVMs(t *testing.T) {
	var kinds []string
	for i := range MaxKinds + 1 {
		kinds = append(kinds, fmt.Sprint(i))
	}
	s := newSite(t, append(kinds, "many", "many")...)
	for _, maxSize := range []int{math.MaxInt, 2000} {
		row := s.runner.Update(Results{}, s.cloud, maxSize)
		if !row.IsCut || len(row.Kinds) > MaxKinds || sizeOf(row) > maxSize || row.Kinds[0].ID != "many" || s.runner.Missing() != 2*len(row.Kinds) {
			t.Errorf("it has %d kinds in %d bytes", len(row.Kinds), sizeOf(row))
		}
	}
}

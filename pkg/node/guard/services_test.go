package guard

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestServiceWithoutProcess: heartbeats name a service without a process as contained. Its lease
// still ends at the same time.
func TestServiceWithoutProcess(t *testing.T) {
	s := newServices(NewLeases(defaultLease))
	s.update(release.Record{Service: "one", Epoch: 1}, 10*sec)
	for _, tt := range []struct {
		noProcess bool
		want      ServiceState
	}{{false, ServiceRunning}, {true, ServiceContained}, {false, ServiceRunning}} {
		s.updateProcesses(func(release.Record) bool { return tt.noProcess })
		if got := s.held()[0].State; got != tt.want {
			t.Errorf("no process %t: state %s, want %s", tt.noProcess, got, tt.want)
		}
		if deadline := s.nextDeadline(99 * sec); deadline != 13*sec {
			t.Errorf("no process %t: deadline %v, want 13 s", tt.noProcess, deadline)
		}
	}
	// A vacated service is still named while it has no process: without a daemon, nothing else
	// tells the cluster.
	s.update(release.Record{Service: "one", Epoch: 1, Marks: release.Marks{Vacated: true}}, 10*sec)
	for _, noProcess := range []bool{false, true} {
		s.updateProcesses(func(release.Record) bool { return noProcess })
		if named := len(s.held()) > 0; named != noProcess || s.nextDeadline(99*sec) != 99*sec || s.has(GrantID{"one", 1}) {
			t.Errorf("vacated, no process %t: named %t", noProcess, named)
		}
	}
}

// TestResultOfAnEarlierRun: a run begins while an earlier one is being contained. The result of that
// containment says nothing about the new run, which is contained too when the lease has ended (I5).
func TestResultOfAnEarlierRun(t *testing.T) {
	s := newServices(NewLeases(defaultLease))
	first := release.Record{Service: "one", Epoch: 1, Run: 1}
	s.update(first, 0)
	if ended := s.expired(10 * sec); len(ended) != 1 {
		t.Fatalf("expired: %v", ended)
	}
	second := first
	second.Run = 2
	s.update(second, 0)
	s.contained(first, release.ContainResult{Done: true}, 11*sec)
	if ended := s.expired(12 * sec); len(ended) != 1 {
		t.Error("the second run counts as contained, and continues without a lease")
	}
}

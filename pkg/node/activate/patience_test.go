package activate

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
)

// TestCephRecovers: a start waits for Ceph only if the plan allows it, and for nothing else.
func TestCephRecovers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		patience time.Duration
		code     fault.Code
		starts   bool
	}{
		"after the loss of a node": {time.Minute, fault.CodeCephAway, true},
		"on a quiet day":           {0, fault.CodeCephAway, false},
		"another problem":          {time.Minute, fault.CodeNoCap, false},
	} {
		s := newStage(t)
		s.plan.CephPatience = c.patience
		attempts := 0
		s.failAt["map"] = fail(c.code, "broken")
		s.before["map"] = func() {
			if attempts++; attempts == 3 {
				delete(s.failAt, "map")
			}
		}
		if failure := s.run(); (failure == nil) != c.starts || !c.starts && (attempts != 1 || failure.Code != c.code) {
			t.Errorf("%s: %v after %d attempts", name, failure, attempts)
		}
	}
}

// TestCephStaysAway: while a start waits for Ceph it ends with its lease (I4).
func TestCephStaysAway(t *testing.T) {
	t.Parallel()
	s := newStage(t)
	s.plan.CephPatience = time.Minute
	s.failAt["map"] = fail(fault.CodeCephAway, "broken")
	s.before["map"] = func() { s.leases = func(int) bool { return false } }
	if failure := s.run(); failure == nil || failure.Code != fault.CodeLease {
		t.Errorf("%v", failure)
	}
}

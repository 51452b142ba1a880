package activate

import (
	"slices"
	"testing"
)

// TestLeaseBeforeRollback: a rollback does not begin if the lease has ended, or the service was
// stopped, while the address of its client was committed (I4, I7).
func TestLeaseBeforeRollback(t *testing.T) {
	t.Parallel()
	for n := range 4 {
		s := newStage(t)
		s.plan.Rollback = true
		s.leases = func(nth int) bool { return nth <= n }
		if failure := s.run(); failure == nil || slices.Contains(s.did, "roll back") {
			t.Errorf("%d checks of the lease succeed: %v, did %q", n, failure, s.did)
		}
	}
}

package observe_test

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/observe"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestLongerLease: a lease that gets shorter is counted with its old length until the end of the
// term (I5).
func TestLongerLease(t *testing.T) {
	was := core.Timing{Lease: 3 * time.Second, LeaseMargin: 500 * time.Millisecond}
	for _, now := range []core.Timing{was, {Lease: time.Second, LeaseMargin: time.Millisecond}, {}} {
		if got := observe.LongerLease(was, now); got != was {
			t.Errorf("%+v shortened the lease: %+v", now, got)
		}
	}
	if got := observe.LongerLease(was, core.Timing{Lease: 9 * time.Second}); got.Lease != 9*time.Second || got.LeaseMargin != was.LeaseMargin {
		t.Errorf("%+v", got)
	}
}

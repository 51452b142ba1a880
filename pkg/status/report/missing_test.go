package report

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestMissingProofs: the proof watchdog needs storage too, until that proof is there.
func TestMissingProofs(t *testing.T) {
	strict := core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofWatchdog}}
	either := core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofStorage, core.ProofWatchdog}}
	over := core.Target{LeaseOver: true}
	for _, c := range []struct {
		policy  core.Policy
		missing []string
		want    string
	}{
		{strict, []string{"bmc-off", "watchdog", "storage"}, "needs bmc-off or watchdog with storage"},
		{strict, []string{"bmc-off", "watchdog"}, "needs bmc-off or watchdog"},
		{strict, []string{"storage"}, "needs storage"},
		{either, []string{"storage", "watchdog"}, "needs storage or watchdog with storage"},
	} {
		if got := missingProofs(c.policy, over, c.missing); got != c.want {
			t.Errorf("%v: %q, want %q", c.missing, got, c.want)
		}
	}
}

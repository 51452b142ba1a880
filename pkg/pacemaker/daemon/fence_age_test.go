package daemon

import (
	"context"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// I3: the node is on again. Cluster time does not count the hour in which no leader was running.
func TestProofIsOldIfTheWallClockSaysSo(t *testing.T) {
	const provenAt = core.Time(time.Hour)
	for name, c := range map[string]struct {
		requested, wallAge time.Duration // since the proof
		isFenced           bool
	}{
		"it is fresh":                 {time.Second, time.Second, true},
		"cluster time has skipped":    {time.Second, time.Hour, false},
		"this node's clock is behind": {time.Minute, -time.Hour, false},
		"it follows the request":      {-time.Second, time.Hour, true},
	} {
		proof := core.Proof{Kind: core.ProofBMCOff, BootID: "b", At: provenAt}
		state := core.State{
			Fences:  []core.Fence{{Node: "n1", BootID: "b", State: core.FenceConfirmed, Proofs: []core.Proof{proof}}},
			History: []core.Event{{At: provenAt, Wall: time.Now().Add(-c.wallAge)}},
		}
		f := Fencing{Power: func(context.Context, core.NodeName) (ipmi.State, error) { return ipmi.On, nil }}
		_, err := f.nodeProof(t.Context(), state, core.Request{Node: "n1", BootID: "b", At: provenAt.Add(c.requested)})
		if (err == nil) != c.isFenced {
			t.Errorf("%s: %v", name, err)
		}
	}
}

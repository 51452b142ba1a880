package fence_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
)

func TestOnlySlowResponsesExtendAnAttempt(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		bmc       machine
		slowLimit time.Duration
		confirmed bool
		took      time.Duration
	}{
		"off, slow":             {machine{off: true, slow: 5 * s}, time.Minute, true, 15*s + gap},
		"on, slow":              {machine{slow: 9 * s}, time.Minute, true, 63*s + gap},
		"slow, first attempt":   {machine{off: true, slow: 5 * s}, 0, false, 15 * s},
		"slower than the limit": {machine{off: true, slow: 14 * s}, 40 * s, false, 40 * s},
		"slow, ignores orders":  {machine{lies: true, slow: 4 * s}, time.Minute, false, 32 * s},
		"quick, ignores orders": {machine{lies: true, slow: s}, time.Minute, false, 15 * s},
		"unreachable":           {machine{dead: true}, time.Minute, false, 15 * s},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.bmc.guid = ourGUID
				order := fence.Order{Node: "kvm7", BootID: "1", GUID: ourGUID, WholeNode: true, MayPowerOff: true, Gap: gap, SlowLimit: c.slowLimit}
				parts := fence.Parts{BMC: &c.bmc, Proved: func(core.Proof) {}, Now: func() core.Time { return 0 }}
				began := time.Now()
				result := fence.Attempt(t.Context(), order, parts)
				if took := time.Since(began); result.Confirmed != c.confirmed || took != c.took {
					t.Errorf("%+v after %s, want confirmed=%t after %s", result, took, c.confirmed, c.took)
				}
			})
		})
	}
}

package daemon

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

// rollingBack is a cluster whose holder reports the progress of a rollback once a minute.
type rollingBack struct {
	Replica
	began time.Time
	lasts time.Duration
}

func (r rollingBack) Watch() (core.State, <-chan struct{}) {
	minutes := min(time.Since(r.began), r.lasts).Truncate(time.Minute)
	return core.State{
		Spec: eligible("a"),
		Services: map[core.ServiceName]core.Service{"one": {
			Grant:    &core.Grant{Node: "a", BootID: "boot/a1", Epoch: 5, Run: 1, Phase: core.PhaseStarting},
			Rollback: core.Rollback{At: core.Time(minutes)},
		}},
	}, nil
}

// TestClaimLastsWhileTheVolumeIsRolledBack: the claim ends when the start makes no progress. Pacemaker
// itself waits for longer, and does nothing else meanwhile.
func TestClaimLastsWhileTheVolumeIsRolledBack(t *testing.T) {
	for _, lasts := range []time.Duration{0, 10 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			n, _ := standing(t, nil)
			began := time.Now()
			n.Replica = rollingBack{began: began, lasts: lasts}
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			_, err := n.awaitClaimed(ctx, pacemaker.Claim{Service: "one"}, func(string) error { return nil })
			if took := time.Since(began) - lasts; api.CodeOf(err) != api.CodeTimeout || took < 3*time.Minute || took > 4*time.Minute {
				t.Errorf("after a rollback of %s it ended %s later: %v", lasts, took, err)
			}
		})
	}
}

package frontend

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
)

func TestHeldHostsWithoutAPendingComparison(t *testing.T) {
	for name, c := range map[string]struct {
		change      func(*core.TurnedBack, *fakeOned)
		wantPending bool
		wantState   oned.HostState
	}{
		"keepone recover has lost the rollback": {
			change:      func(turn *core.TurnedBack, _ *fakeOned) { *turn = core.TurnedBack{} },
			wantPending: true, wantState: oned.HostDisabled,
		},
		"the database has lost the release": {
			change:    func(turn *core.TurnedBack, _ *fakeOned) { turn.Compared = true },
			wantState: oned.HostMonitored,
		},
		"an operator has enabled the hosts": {
			change: func(turn *core.TurnedBack, cloud *fakeOned) {
				*turn = core.TurnedBack{}
				for i := range cloud.hosts {
					cloud.hosts[i].state = oned.HostMonitored
				}
			},
			wantState: oned.HostMonitored,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, cluster, cloud, vms := rolledBackCloud(t)
				vms.set("n2", 1) // so the comparison can't finish
				keep(t, s, time.Minute)
				cluster.Change(func(state *core.State) {
					service := state.Services["one"]
					c.change(&service.TurnedBack, cloud)
					state.Services = map[core.ServiceName]core.Service{"one": service}
				})
				keep(t, s, time.Minute)
				turn := cluster.State().Services["one"].TurnedBack
				if turn.Pending() != c.wantPending || cloud.hosts[1].state != c.wantState {
					t.Errorf("the host is %s, and the service has %+v", cloud.hosts[1].state, turn)
				}
				if isMarked := cloud.hosts[1].held != ""; isMarked != c.wantPending {
					t.Errorf("the host has the mark %q", cloud.hosts[1].held)
				}
			})
		})
	}
}

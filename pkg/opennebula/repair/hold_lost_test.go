package repair

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/driver/oned/onedtest"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestHeldHostsWithoutAPendingComparison(t *testing.T) {
	for name, c := range map[string]struct {
		change      func(*core.TurnedBack, *accesstest.Oned)
		wantPending bool
		wantState   oned.HostState
	}{
		"keepone recover has lost the rollback": {
			change:      func(turn *core.TurnedBack, _ *accesstest.Oned) { *turn = core.TurnedBack{} },
			wantPending: true, wantState: oned.HostDisabled,
		},
		"the database has lost the release": {
			change:    func(turn *core.TurnedBack, _ *accesstest.Oned) { turn.Compared = true },
			wantState: oned.HostMonitored,
		},
		"an operator has enabled the hosts": {
			change: func(turn *core.TurnedBack, cloud *accesstest.Oned) {
				*turn = core.TurnedBack{}
				for i := range cloud.Hosts {
					cloud.Hosts[i].State = oned.HostMonitored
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
				if turn.Pending() != c.wantPending || cloud.Hosts[1].State != c.wantState {
					t.Errorf("the host is %s, and the service has %+v", cloud.Hosts[1].State, turn)
				}
				if isMarked := cloud.Hosts[1].Marks[onedtest.MarkHeld] != ""; isMarked != c.wantPending {
					t.Errorf("the host has the mark %q", cloud.Hosts[1].Marks[onedtest.MarkHeld])
				}
			})
		})
	}
}

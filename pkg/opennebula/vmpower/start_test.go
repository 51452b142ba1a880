package vmpower

import (
	"context"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// TestStartAfterAFailedMigration: the target of that migration may still run VM 2 (I3). VM 3 starts in any case, although
// its host starts only one VM at a time. Only nodes respond, because the front-end can log in nowhere.
func TestStartAfterAFailedMigration(t *testing.T) {
	const plainStart, doubtfulStart = "vm.action resume 3", "vm.action resume 2"
	for name, c := range map[string]struct {
		target  int // n1 is proven off, n3 runs, and kvm1 is a standalone host
		runs    bool
		removed bool
		failing string
		fails   string
	}{
		"the target does not run it":     {target: 3},
		"the target runs it":             {target: 3, runs: true, fails: "VM vm2 is not started, because it runs on n3"},
		"the target is proven off":       {target: 1, runs: true},
		"the target does not respond":    {target: 4, fails: "it may run on kvm1"},
		"the target is no longer a host": {target: 4, removed: true},
		"the hosts can't be listed":      {target: 3, failing: "one.hostpool.info", fails: accesstest.ErrBroken.Error()},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			accesstest.AddLostHost(cluster, cloud)
			cluster.Change(func(state *core.State) { accesstest.Fenced(state, "n1", state.Now) })
			cluster.ChangeSpec(func(spec *core.ServiceSpec) { spec.Guests.StartsPerHost = 1 })
			for range 3 {
				cloud.Add(2, 0).State = oned.StatePoweroff
			}
			failed := cloud.VMs[1]
			there := oned.Placement{Host: cloud.Host(c.target).Name, HostID: c.target}
			failed.Placements = []oned.Placement{failed.Last(), there, failed.Last()}
			if c.removed {
				cloud.Host(c.target).ID = 9
			}
			s.ListDomains = func(context.Context) (libvirt.Domains, error) {
				if c.runs {
					return libvirt.Domains{2: false}, nil
				}
				return libvirt.Domains{}, nil
			}
			accesstest.WatchSteps(s.Daemon, cloud).Fail("ssh", c.failing)
			_, err := startVMs(t, s, 2, 3)
			want := []string{plainStart}
			if c.fails == "" {
				want = append(want, doubtfulStart)
			}
			accesstest.Expect(t, cloud.Taken(), nil, want...)
			if !accesstest.ErrorContains(err, c.fails) {
				t.Errorf("%v, want %q", err, c.fails)
			}
		})
	}
}

func TestStartNeedsTheHistoryOfEachVM(t *testing.T) {
	for failing, fails := range map[string]string{"one.vm.info": accesstest.ErrBroken.Error(), "one.hostpool.info": ""} {
		accesstest.InBubble(t, failing, func(t *testing.T) {
			s, _, cloud := newCloud(t, "")
			cloud.Add(2, 0).State = oned.StatePoweroff
			accesstest.WatchSteps(s.Daemon, cloud).Fail(failing)
			_, err := startVMs(t, s, 1)
			if orders := cloud.Taken(); !accesstest.ErrorContains(err, fails) || (orders == nil) != (fails != "") {
				t.Errorf("did %q, %v", orders, err)
			}
		})
	}
}

func TestNoStartBeforeTheComparison(t *testing.T) {
	const turn = core.Time(1)
	for name, c := range map[string]struct {
		unconfirmed *opennebula.Unconfirmed // nil: the hosts have not been asked
	}{
		"before the comparison":  {nil},
		"all VMs are confirmed":  {&opennebula.Unconfirmed{Turn: turn}},
		"one VM is unconfirmed":  {&opennebula.Unconfirmed{Turn: turn, VMs: []int{2}}},
		"the list is incomplete": {&opennebula.Unconfirmed{Turn: turn, VMs: []int{2}, AndAbove: true}},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, cloud := newCloud(t, "")
			compared := c.unconfirmed != nil
			cluster.ChangeService(func(service *core.Service) {
				service.TurnedBack = core.TurnedBack{Cause: core.TurnRollback, At: turn, Compared: compared}
			})
			if compared {
				accesstest.PutRow(t, s.Daemon, opennebula.UnconfirmedVMs, "one", *c.unconfirmed)
			}
			for range 3 {
				cloud.Add(2, oned.LCMRunning)
			}
			if _, err := startVMs(t, s, 1); (err == nil) != compared {
				t.Errorf("start: %v", err)
			}
		})
	}
}

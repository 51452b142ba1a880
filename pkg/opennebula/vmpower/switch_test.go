package vmpower

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestSwitchOrders(t *testing.T) {
	runs, boots, off := oned.VM{State: oned.StateActive, LCM: oned.LCMRunning}, oned.VM{State: oned.StateActive}, oned.VM{State: oned.StatePoweroff}
	vms := []oned.VM{runs, boots, off, off, off, runs} // the last two are not keepone's
	for i := range vms {
		vms[i].ID = i
	}
	for action, want := range map[string]string{
		opennebula.ShutDown: "[0] [0 1]", opennebula.Start: "[2] [1 2 3]",
	} {
		if got := fmt.Sprint(switchOrders(vms, opennebula.SwitchVMs{Action: action, VMs: []int{0, 1, 2, 3}}, 2)); got != want {
			t.Errorf("%q: due and open are %s, and not %s", action, got, want)
		}
	}
}

// TestStartsPerHost: only the requested VMs that are booting count against the limit.
func TestStartsPerHost(t *testing.T) {
	off := oned.VM{ID: 2, State: oned.StatePoweroff}
	for name, c := range map[string]struct {
		other oned.VM
		most  int
		want  string
	}{
		"a requested VM boots":        {oned.VM{ID: 1, State: oned.StateActive}, 1, "[] [1 2]"},
		"it boots, and there is room": {oned.VM{ID: 1, State: oned.StateActive}, 5, "[2] [1 2]"},
		"a requested VM runs":         {oned.VM{ID: 1, State: oned.StateActive, LCM: oned.LCMRunning}, 1, "[2] [2]"},
		"a requested VM is on hold":   {oned.VM{ID: 1, State: oned.StateHold}, 1, "[2] [2]"},
		"another VM boots":            {oned.VM{ID: 9, State: oned.StateActive}, 1, "[2] [2]"},
	} {
		ask := opennebula.SwitchVMs{Action: opennebula.Start, VMs: []int{1, 2}}
		if got := fmt.Sprint(switchOrders([]oned.VM{c.other, off}, ask, c.most)); got != c.want {
			t.Errorf("%s: due and open are %s, and not %s", name, got, c.want)
		}
	}
}

func startVMs(t *testing.T, s *Server, vms ...int) ([]int, error) {
	return s.switchVMs(t.Context(), accesstest.Root, opennebula.SwitchVMs{Service: "one", Action: opennebula.Start, VMs: vms}, nil)
}

// TestRefusedStartDoesNotStopTheOthers: the VM stays open, and the next round repeats its order.
func TestRefusedStartDoesNotStopTheOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _, cloud := newCloud(t, "")
		log := accesstest.CaptureLog(s.Daemon)
		cloud.Add(2, 0).State = oned.StatePoweroff
		cloud.Add(3, 0).State = oned.StatePoweroff
		cloud.VMs[0].Lock = oned.LockUse
		accesstest.Must(startVMs(t, s, 1, 2))
		time.Sleep(5 * time.Second) // the other VM boots
		open, err := startVMs(t, s, 1, 2)
		if err != nil || fmt.Sprint(open) != "[1]" || log.Warnings() != 2 {
			t.Errorf("open %v, %v; %d warnings", open, err, log.Warnings())
		}
		cloud.Change(func() { cloud.Takes = switchTimeout * 2 / 3 })
		stop := opennebula.SwitchVMs{Service: "one", Action: opennebula.ShutDown, VMs: []int{2}}
		if _, err := s.switchVMs(t.Context(), accesstest.Root, stop, nil); err != nil || log.Warnings() != 2 {
			t.Errorf("the end of a round is logged as a failure: %v", err)
		}
		time.Sleep(switchTimeout) // oned still works on the call
	})
}

// A leader that resumes from a pause continues with the plan that it had.
func TestRoundOfAnEarlierPlanIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _ := newCloud(t, "")
		cluster.Change(func(state *core.State) {
			state.Tables = map[core.TableName]map[string]core.Row{"power": {"plan": {Version: 7}}}
		})
		for version, isRefused := range map[uint64]bool{6: true, 7: false, 8: false} {
			stop := opennebula.SwitchVMs{Service: "one", Action: opennebula.ShutDown, Basis: opennebula.RowVersion{Table: "power", Key: "plan", Version: version}}
			if _, err := s.switchVMs(t.Context(), accesstest.Root, stop, nil); accesstest.ErrorContains(err, "has changed") != isRefused {
				t.Errorf("from version %d: %v", version, err)
			}
		}
	})
}

// TestUnknownVMsAreNotReportedAsSwitched: the cluster is powered off when no VM is open.
func TestUnknownVMsAreNotReportedAsSwitched(t *testing.T) {
	accesstest.BreakEachStep(t, func(t *testing.T) (*access.Daemon, *accesstest.Oned, func() error) {
		s, _, cloud := newCloud(t, "")
		return s.Daemon, cloud, func() error {
			_, err := startVMs(t, s)
			return err
		}
	})
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _ := newCloud(t, "")
		cluster.StopService()
		if _, err := startVMs(t, s); !accesstest.ErrorContains(err, "one is not running") {
			t.Errorf("without the front-end: %v", err)
		}
	})
}

package frontend

import (
	"fmt"
	"testing"

	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestSwitchOrders(t *testing.T) {
	runs, boots, off := oned.VM{State: oned.StateActive, LCM: oned.LCMRunning}, oned.VM{State: oned.StateActive}, oned.VM{State: oned.StatePoweroff}
	vms := []oned.VM{runs, boots, off, off, off, runs} // the last two are not keepone's
	for i := range vms {
		vms[i].ID = i
	}
	vms[0].Lock, vms[2].Lock, vms[3].Lock, vms[5].Lock = oned.LockUse, oned.LockManage, oned.LockAdmin, oned.LockUse
	for action, want := range map[string]string{
		opennebula.ListRunning: "[] [0 1 5]", opennebula.ShutDown: "[0] [0 1]", opennebula.CutOff: "[0 1] [0 1]", opennebula.Start: "[2] [1 2 3]",
		opennebula.ListLocked: "[] [0 2]",
	} {
		if got := fmt.Sprint(switchOrders(vms, opennebula.SwitchGuests{Action: action, VMs: []int{0, 1, 2, 3}}, 2)); got != want {
			t.Errorf("%q: due and open are %s, and not %s", action, got, want)
		}
	}
}

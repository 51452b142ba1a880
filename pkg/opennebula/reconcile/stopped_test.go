package reconcile

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// A repair must not start a VM that keepone has shut down to save the battery.
func TestRepairLeavesStoppedVMs(t *testing.T) {
	row, _ := json.Marshal(opennebula.Stopped{VMs: []int{1, 2, 3}, Waits: []opennebula.Wait{
		{For: opennebula.ForCapacity, VMs: []int{2}}, {For: opennebula.ForOperator, VMs: []int{3}},
	}})
	f := Facts{State: core.State{Level: core.Level, Tables: map[core.TableName]map[string]core.Row{opennebula.StoppedVMs.Name: {"one": {Value: string(row)}}}}}
	var found []Finding
	for vm := range 4 {
		found = append(found, Finding{Finding: opennebula.Finding{VM: vm}, Order: OrderResume})
	}
	var left []int
	for _, one := range f.LeaveToRestart("one", found) {
		left = append(left, one.VM)
	}
	if fmt.Sprint(left) != "[0 3]" {
		t.Errorf("findings are left for the VMs %v", left)
	}
}

// A repair must not start a VM that has reached its limit of restarts, and the status names that VM only once.
func TestRepairLeavesCrashedVMs(t *testing.T) {
	crashed := opennebula.Crashed{
		Down:  []opennebula.Crash{{VM: 1}, {VM: 2}},
		Waits: []opennebula.Wait{{For: opennebula.ForOperator, VMs: []int{2}, Reason: "it has reached the limit"}},
	}
	var found []Finding
	for vm := range 3 {
		found = append(found, Finding{Finding: opennebula.Finding{VM: vm, Reason: "it is down"}, Order: OrderRetry})
	}
	want := []string{"it is down", "it has crashed, and keepone starts it again", "it has crashed, and it has reached the limit"}
	for vm, one := range leaveCrashed(crashed, found) {
		hasCrashed := vm > 0
		if one.Reason != want[vm] || (one.Order == "") != hasCrashed || one.InStatus != hasCrashed {
			t.Errorf("the finding of VM %d is %+v", vm, one)
		}
	}
}

package vmpower

import (
	"fmt"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// A front-end that has run since before a failed rollback knows its VMs, so a low battery shuts them down.
func TestVMsAreListedAfterARollbackThatWasNotCarriedOut(t *testing.T) {
	state := &core.State{Services: map[core.ServiceName]core.Service{"one": {
		Grant: &core.Grant{Epoch: 3}, TurnedBack: core.TurnedBack{Cause: core.TurnRollback, At: 1, Epoch: 3},
	}}}
	if vms, err := withoutUnconfirmed(state, "one", []int{1, 2}); err != nil || fmt.Sprint(vms) != "[1 2]" {
		t.Errorf("before the front-end's next start: %v, %v", vms, err)
	}
	state.Services["one"].Grant.Epoch++
	if vms, err := withoutUnconfirmed(state, "one", []int{1, 2}); err == nil {
		t.Errorf("%v are listed, although no host was asked", vms)
	}
}

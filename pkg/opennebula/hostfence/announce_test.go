package hostfence

import (
	"fmt"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestOnlyLivingCopiesAreAnnounced(t *testing.T) {
	const migrating = 4
	state := core.State{Level: core.Level, Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}}}}
	command, err := opennebula.StorageFences.Put(&state, "n1", opennebula.StorageFence{Step: opennebula.FenceBlocked})
	if err == nil {
		state, err = core.Apply(state, core.Entry{Command: command})
	}
	if err != nil {
		t.Fatal(err)
	}
	got := livingCopies(&state, []oned.VM{
		{ID: 1, Host: "n1", State: oned.StateActive, LCM: oned.LCMRunning},
		{ID: 2, Host: "n2", State: oned.StateActive, LCM: oned.LCMRunning},
		{ID: 3, Host: "n2", State: oned.StateActive, LCM: migrating},
		{ID: 4, Host: "kvm7", State: oned.StateActive, LCM: oned.LCMRunning},
	})
	if fmt.Sprint(got) != "map[kvm7:[4] n2:[2]]" {
		t.Error(got)
	}
}

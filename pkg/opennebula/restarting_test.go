package opennebula

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestIsRestarting(t *testing.T) {
	const proven = core.Time(time.Hour)
	for name, c := range map[string]struct {
		loss   Loss
		after  time.Duration
		byHook bool
		want   bool
	}{
		"before the first pass":     {Loss{}, time.Second, false, true},
		"the first pass never came": {Loss{}, firstPassWithin, false, false},
		"the hook restarts VMs":     {Loss{}, time.Second, true, false},
		"VMs are starting":          {Loss{Down: proven, Open: true, Pending: []int{1}}, firstPassWithin, false, true},
		"they make no progress":     {Loss{Down: proven, Open: true, Pending: []int{1}}, SlowStart, false, false},
		"all run again":             {Loss{Down: proven, Open: true}, time.Second, false, false},
	} {
		row, err := json.Marshal(c.loss)
		if err != nil {
			t.Fatal(err)
		}
		state := core.State{
			Spec:   core.Spec{Services: []core.ServiceSpec{{Name: "one", Guests: core.GuestsSpec{ByHook: c.byHook}}}},
			Nodes:  map[core.NodeName]core.Node{"a": {Name: "a", BootID: "a1", State: core.NodeFenced}},
			Fences: []core.Fence{{Node: "a", BootID: "a1", Proofs: []core.Proof{{Kind: core.ProofBMCOff, BootID: "a1", At: proven}}}},
			Tables: map[core.TableName]map[string]core.Row{
				Setups.Name: {"one": {Value: "{}"}},
				Losses.Name: {LossKey("one", "a"): {Value: string(row), At: proven}},
			},
		}
		if got := IsRestarting(&state, "one", proven.Add(c.after)); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

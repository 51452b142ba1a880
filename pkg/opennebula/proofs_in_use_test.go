package opennebula

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestProofsInUse(t *testing.T) {
	const restarted = `{"Down":100,"Open":true}`
	noSetup := func(s *core.State) { delete(s.Tables, Setups.Name) }
	requested := func(s *core.State) {
		s.Requests = []core.Request{{Kind: core.RequestHostFence, Service: "one", Node: "h1"}}
	}
	for name, c := range map[string]struct {
		loss   string
		change func(*core.State)
		want   bool
	}{
		"all VMs run again":             {restarted, requested, false},
		"the proof is not committed":    {restarted, func(s *core.State) { s.Fences = nil }, true},
		"the row is of an earlier loss": {`{"Down":99}`, nil, true},
		"a VM is being started":         {`{"Down":100,"Open":true,"Pending":[1]}`, nil, true},
		"a VM waits for its host":       {`{"Down":100,"Open":true,"Pending":[1],"Waits":[{"for":"host","vms":[1]}]}`, nil, false},
		"a VM waits for its turn":       {`{"Down":100,"Open":true,"Pending":[1],"Waits":[{"for":"order","vms":[1]}]}`, nil, true},
		"not a host of OpenNebula":      {`{"Down":100}`, nil, false},
		"only the hook covers it":       {`{"Down":100}`, requested, true},
		"restart by the hook":           {restarted, func(s *core.State) { s.Spec.Services[0].Guests.ByHook = true }, true},
		"no guard":                      {restarted, func(s *core.State) { delete(s.Tables, Guards.Name) }, true},
		"no setup":                      {"{}", noSetup, false},
		"a hook without the setup":      {"{}", func(s *core.State) { noSetup(s); requested(s) }, true},
	} {
		const boot = "host:h1:1"
		s := core.State{
			Level:     core.Level,
			Spec:      core.Spec{Hosts: []core.HostSpec{{Name: "h1"}}, Services: []core.ServiceSpec{{Name: "one"}}},
			PowerOffs: []core.PowerOff{{Node: "h1"}},
			Fences:    []core.Fence{{Node: "h1", BootID: boot, State: core.FenceConfirmed, Proofs: []core.Proof{{Kind: core.ProofBMCOff, BootID: boot, At: 100}}}},
			Tables: map[core.TableName]map[string]core.Row{
				Setups.Name: {"one": {Value: "{}"}},
				Guards.Name: {"h1": {Value: "{}"}},
				Losses.Name: {"one/h1": {Value: c.loss}},
			},
		}
		if c.change != nil {
			c.change(&s)
		}
		if got := ProofsInUse(&s); (len(got) == 1) != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

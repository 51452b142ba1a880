package core

import "testing"

func TestWhatAReadingOfOnRefutes(t *testing.T) {
	plug, hypervisor := FenceDevice{Agent: "fence_apc"}, FenceDevice{Agent: "fence_virsh"}
	for name, c := range map[string]struct {
		bmc             BMCSpec
		refutesOperator bool
	}{
		"only outlets":             {BMCSpec{Devices: []FenceDevice{plug, plug}}, false},
		"a BMC":                    {BMCSpec{Address: "bmc"}, true},
		"a BMC and outlets":        {BMCSpec{Address: "bmc", Devices: []FenceDevice{plug}}, true},
		"a hypervisor and outlets": {BMCSpec{Devices: []FenceDevice{hypervisor, plug}}, true},
	} {
		spec := Spec{Hosts: []HostSpec{{Name: "kvm7", BMC: &c.bmc}}}
		if spec.OnRefutes("kvm7", ProofHuman) != c.refutesOperator || !spec.OnRefutes("kvm7", ProofBMCOff) {
			t.Errorf("%s: it refutes an operator: %t, and its own proof: %t", name, spec.OnRefutes("kvm7", ProofHuman), spec.OnRefutes("kvm7", ProofBMCOff))
		}
	}
}

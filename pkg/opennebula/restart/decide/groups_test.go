package decide

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

func TestChoiceOfAHostInAGroup(t *testing.T) {
	const vm, onN2, onN3 = 0, 1, 2
	all := []int{vm, onN2, onN3}
	for name, c := range map[string]struct {
		change func(*Inventory)
		want   string // the host, or the reason
		breaks bool
	}{
		"a hard rule": {func(s *Inventory) { s.Rules = map[int]oned.Rules{vm: {Apart: all}} }, "its VM group allows no other host", false},
		"a soft rule": {func(s *Inventory) { s.Rules = map[int]oned.Rules{vm: {Apart: all, IsSoft: true}} }, "n2", true},
		"a soft rule that a host meets": {
			func(s *Inventory) { s.Rules = map[int]oned.Rules{vm: {Apart: all[:2], IsSoft: true}} }, "n3", false,
		},
		"a replica": {func(s *Inventory) { s.Replicas = map[int][]int{vm: all[:2]} }, "n3", false},
		"a replica that is off": {func(s *Inventory) {
			s.Replicas = map[int][]int{vm: {vm, 9}}
			s.Hosts[1].VMs = []int{9}
		}, "n3", false},
		"replicas everywhere":    {func(s *Inventory) { s.Replicas = map[int][]int{vm: all} }, "n2", false},
		"a VDC with two hosts":   {withVDC(oned.Tenant{Hosts: []int{0, 2}}), "n3", false},
		"a VDC with one host":    {withVDC(oned.Tenant{Hosts: []int{0}}), "the VDCs of its group do not contain another host", false},
		"a VDC with the cluster": {withVDC(oned.Tenant{Hosts: []int{0}, Clusters: []int{0}}), "n2", false},
		"other permissions":      {withVDC(oned.Tenant{Hosts: []int{2}}), "n2", false},
	} {
		s := newSurvey()
		for _, host := range all {
			s.add("UNKNOWN", host)
		}
		c.change(s)
		p, _ := Next(s, []Wanted{{VM: vm, Cause: HostLost}}, nil)
		got := p[vm].Reason
		if p[vm].Target != nil {
			got = p[vm].Target.Name
		}
		if got != c.want || p[vm].BreaksSoftRule != c.breaks {
			t.Errorf("%s: %q, and breaks a rule: %t", name, got, p[vm].BreaksSoftRule)
		}
	}
}

func withVDC(tenant oned.Tenant) func(*Inventory) {
	return func(s *Inventory) {
		s.Tenants = map[int]oned.Tenant{100: tenant}
		s.change(0, func(d *oned.Details) { d.Tenant = 100 })
	}
}

package decide

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// Whatever a tenant sets, the VMs of all others keep their positions.
func TestPrioritiesOfATenantMoveOnlyItsOwnVMs(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const selfish = 1
		s, p := newSurvey(), Plan{}
		s.Tenants = map[int]oned.Tenant{selfish: {Priority: rapid.IntRange(-1, 1).Draw(t, "rank")}}
		for range rapid.IntRange(1, 12).Draw(t, "VMs") {
			vm := s.add("RUNNING", 0)
			s.change(vm, func(d *oned.Details) {
				d.Tenant = rapid.IntRange(0, 2).Draw(t, "tenant")
				d.Needs.Priority = rapid.IntRange(-2, 2).Draw(t, "priority")
			})
			p[vm] = Decision{}
		}
		before := s.InOrder(p)
		for _, vm := range before {
			if s.Details[vm].Tenant == selfish {
				s.change(vm, func(d *oned.Details) { d.Needs.Priority = rapid.Int().Draw(t, "new priority") })
			}
		}
		after := s.InOrder(p)
		for i, vm := range after {
			if s.Details[vm].Tenant != selfish && before[i] != vm {
				t.Fatalf("%v has become %v", before, after)
			}
			if slices.ContainsFunc(after[i+1:], func(later int) bool { return s.ComesBefore(later, vm) }) {
				t.Fatalf("%d is too early in %v", vm, after)
			}
		}
	})
}

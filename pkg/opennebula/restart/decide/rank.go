package decide

import (
	"cmp"
	"slices"

	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// This file says which VM comes first. A VM's owner is not the operator: the priority of a tenant's VM counts only among the VMs
// of that tenant, and the operator ranks the tenants.

// rankOf returns the priority that a VM has in the whole cloud.
func (s *Inventory) rankOf(vm int) int { return s.Details[vm].Rank(s.Tenants) }

// precedes reports whether a VM of a tenant, with a priority of its own, comes before another VM.
func (s *Inventory) precedes(tenant, priority, other int) bool {
	if tenant == oned.NoTenant {
		return priority > s.rankOf(other)
	}
	d := s.Details[other]
	return d.Tenant == tenant && priority > d.Needs.Priority
}

// ComesBefore reports whether the first VM has to get its command before the second one.
func (s *Inventory) ComesBefore(first, second int) bool {
	d := s.Details[first]
	return s.rankOf(first) > s.rankOf(second) || s.precedes(d.Tenant, d.Needs.Priority, second)
}

// InOrder returns the VMs of the plan in the order in which they start and get capacity. Each tenant gets the positions of its
// VMs by rank and ID, and its priorities only exchange them among its VMs.
func (s *Inventory) InOrder(p Plan) []int {
	type entry struct{ vm, rank, tenant, priority int }
	entries := make([]entry, 0, len(p))
	for vm := range p {
		d := s.Details[vm]
		entries = append(entries, entry{vm, s.rankOf(vm), d.Tenant, d.Needs.Priority})
	}
	slices.SortFunc(entries, func(a, b entry) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.vm, b.vm))
	})
	queues := map[int][]int{}
	for _, e := range entries {
		queues[e.tenant] = append(queues[e.tenant], e.vm)
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Or(cmp.Compare(b.rank, a.rank), cmp.Compare(a.vm, b.vm)) })
	vms := make([]int, len(entries))
	for i, e := range entries {
		vms[i] = queues[e.tenant][0]
		queues[e.tenant] = queues[e.tenant][1:]
	}
	return vms
}

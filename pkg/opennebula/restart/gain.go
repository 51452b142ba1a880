package restart

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// gainsFromFence reports whether more VMs could run if a silent host were fenced for some of its VMs (I10). The VMs of hosts
// that are off or being fenced get their places first, so that many hosts don't count on the same free capacity.
func (f *fenceRequester) gainsFromFence(ctx context.Context, s *decide.Inventory, silent *decide.Host, vms []int) (bool, error) {
	var lost, competing []int
	for _, h := range s.Hosts {
		if h.ID != silent.ID && (h.IsOff() || f.isBeingFenced(h.Machine.Name)) {
			lost = append(lost, h.ID)
			competing = append(competing, s.ActiveOn(h)...)
		}
	}
	all := slices.Concat(competing, vms)
	isUnread := func(vm oned.VM) bool {
		_, isRead := s.Details[vm.ID]
		return !isRead && slices.Contains(all, vm.ID)
	}
	if err := f.reader.readDetails(ctx, s, isUnread); err != nil {
		return false, err
	}
	without := s.AssumingOff(lost).CountStarts(competing)
	with := s.AssumingOff(append(lost, silent.ID)).CountStarts(all)
	return with > without, nil
}

// isBeingFenced reports whether a power-off or a storage fence of the machine is under way.
func (f *fenceRequester) isBeingFenced(machine core.NodeName) bool {
	if try := f.fences[machine]; try != nil && try.isOpen() {
		return true
	}
	attempt := f.storage[machine]
	return attempt != nil && attempt.isUnderWay()
}

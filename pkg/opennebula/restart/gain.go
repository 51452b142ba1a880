package restart

import (
	"context"
	"slices"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// gainsFromFence reports whether more VMs could run if a silent host were fenced for some of its VMs (I10). The VMs of hosts
// that are off or being fenced get their places first, so that many hosts don't count on the same free capacity.
func (r *Restarter) gainsFromFence(ctx context.Context, s *inventory, silent *host, vms []int) (bool, error) {
	var lost, competing []int
	for _, h := range s.hosts {
		if h.ID != silent.ID && (h.isOff() || r.isBeingFenced(h.machine.Name)) {
			lost = append(lost, h.ID)
			competing = append(competing, s.activeOn(h)...)
		}
	}
	all := slices.Concat(competing, vms)
	isUnread := func(vm oned.VM) bool {
		_, isRead := s.Details[vm.ID]
		return !isRead && slices.Contains(all, vm.ID)
	}
	if err := r.readDetails(ctx, s, isUnread); err != nil {
		return false, err
	}
	without := s.assumingOff(lost).countRestarts(competing)
	with := s.assumingOff(append(lost, silent.ID)).countRestarts(all)
	return with > without, nil
}

// isBeingFenced reports whether a power-off or a storage fence of the machine is under way.
func (r *Restarter) isBeingFenced(machine core.NodeName) bool {
	if try := r.fences[machine]; try != nil && try.isOpen() {
		return true
	}
	attempt := r.storage[machine]
	return attempt != nil && attempt.isUnderWay()
}

// assumingOff returns a copy of the inventory in which some hosts are proven off, and each host that is up has responded that
// it runs none of their VMs.
func (s *inventory) assumingOff(hosts []int) *inventory {
	trial := *s
	trial.asked = true
	trial.hosts = nil
	for _, original := range s.hosts {
		h := *original
		h.response = response{}
		if slices.Contains(hosts, h.ID) {
			h.machine = hoststate.Machine{Name: h.machine.Name, IsNode: h.machine.IsNode, State: hoststate.Off, Down: h.machine.Down}
		} else if h.isUp() {
			h.response = response{askedAt: s.now, domains: map[int]bool{}}
		}
		trial.hosts = append(trial.hosts, &h)
	}
	return &trial
}

// countRestarts returns how many of the VMs would run again, by the policy and the placement of a real restart.
func (s *inventory) countRestarts(vms []int) int {
	p, records := plan{}, map[int]*vmRecord{}
	for _, vm := range vms {
		details, exists := s.Details[vm]
		if !exists || details.Needs.NoRestart {
			continue
		}
		records[vm] = &vmRecord{since: s.now}
		c := s.caseOf(vm, *records[vm])
		isNew := c.state.Phase == vmstate.Preparing && !vmstate.HasEverRun(details)
		switch {
		case isNew: // OpenNebula creates it again
			p[vm] = decision{}
		case s.stopped.has(vm) && c.own.isOff():
			p[vm] = c.canMove()
		default:
			p[vm] = c.decide()
		}
	}
	s.place(p, records, len(p))
	count := 0
	for _, decided := range p {
		if decided.outcome == inProgress {
			count++
		}
	}
	return count
}

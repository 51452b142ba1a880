package decide

import (
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// SimulateLoss returns the decisions about the active VMs of a host: once if it were proven off, and once for a storage fence.
// The second case moves fewer VMs, so their targets may differ.
func (s *Inventory) SimulateLoss(lost *Host) (poweredOff, cutOff Plan) {
	var vms []Wanted
	var ids []int
	for _, vm := range s.VMs {
		if vm.HostID == lost.ID && vm.State == oned.StateActive {
			vms = append(vms, Wanted{VM: vm.ID, Cause: HostLost})
			ids = append(ids, vm.ID)
		}
	}
	poweredOff = s.decideWithout(lost, lost.Machine.AssumeOff(), vms)
	// A pulled plug looks like a hang, which a VM can cause.
	unexplained := *s
	unexplained.Suspects = opennebula.Suspects{}
	maps.Copy(unexplained.Suspects, s.Suspects)
	for _, vm := range ids {
		unexplained.SuspectAfterLoss(vm, lost, s.At, false)
	}
	hasNewSuspects := len(unexplained.Suspects) > len(s.Suspects)
	if !hasNewSuspects && !slices.ContainsFunc(ids, func(vm int) bool { return s.UncutWrites(vm, lost) != "" }) {
		return poweredOff, poweredOff
	}
	cutOff = unexplained.decideWithout(lost, lost.Machine.AssumeCutOff(ids), vms)
	for vm, d := range cutOff {
		_, isSuspect := unexplained.Suspects[vm]
		switch {
		case d.Outcome != Waiting:
		case poweredOff[vm].Outcome == Waiting && !poweredOff[vm].Moves, poweredOff[vm].Outcome == LeftOff: // a PDU would not help
			cutOff[vm] = poweredOff[vm]
		case isSuspect:
			cutOff[vm] = WaitFor(opennebula.ForOperator, "keepone has restarted it less than %s ago. Until then a hang or a pulled plug "+
				"makes it a suspect", terminal.Duration(opennebula.Probation.Seconds())).because(opennebula.ReasonJustRestarted)
		case d.Kind == opennebula.ReasonOutsideCeph:
			d.Reason = s.UncutWrites(vm, lost) + ", so only a switched PDU protects it from a pulled plug"
			cutOff[vm] = d
		}
	}
	return poweredOff, cutOff
}

// decideWithout returns the decisions about some VMs if the machine of a host were in another state.
func (s *Inventory) decideWithout(lost *Host, machine hoststate.Machine, vms []Wanted) Plan {
	assumed := *s
	assumed.Hosts = slices.Clone(s.Hosts)
	assumed.Hosts[slices.Index(s.Hosts, lost)] = &Host{Offer: lost.Offer, Machine: machine}
	p, _ := Next(&assumed, vms, nil)
	for vm, d := range p {
		if d.Target != nil && s.Trials[vm].On(d.Target.ID).Outcome == libvirt.TrialFailed {
			cause := s.Trials[vm].On(d.Target.ID).Text
			p[vm] = WaitFor(opennebula.ForHost, "a trial start has failed on each host that could take it. %s: %s", d.Target.Name, cause).
				because(opennebula.ReasonTrialFailed)
		}
		if d.Kind == opennebula.ReasonNoOtherHost && s.hasUnmonitoredPeer(lost) {
			p[vm] = WaitFor(opennebula.ForHost, "OpenNebula does not monitor the other hosts of its cluster").because(opennebula.ReasonUnmonitored)
		}
	}
	return p
}

// hasUnmonitoredPeer reports whether an enabled host could take VMs of the lost one if OpenNebula monitored it.
func (s *Inventory) hasUnmonitoredPeer(lost *Host) bool {
	for _, h := range s.Hosts {
		isUnmonitored := h.State.Failed() || h.State == oned.HostInit
		mayBeUp := h.Machine.Name == "" || h.IsUp()
		if h.IsPeerOf(lost) && isUnmonitored && mayBeUp {
			return true
		}
	}
	return false
}

// AssumingOff returns a copy of the inventory in which some hosts are proven off, and each host that is up has responded that
// it runs none of their VMs.
func (s *Inventory) AssumingOff(hosts []int) *Inventory {
	assumed := *s
	assumed.Asked = true
	assumed.Order = nil
	assumed.Hosts = nil
	for _, original := range s.Hosts {
		h := *original
		h.Response = Response{}
		if slices.Contains(hosts, h.ID) {
			h.Machine = h.Machine.AssumeOff()
		} else if h.IsUp() {
			h.Response = Response{AskedAt: s.Now, Domains: map[int]bool{}}
		}
		assumed.Hosts = append(assumed.Hosts, &h)
	}
	return &assumed
}

// CountStarts returns how many of the VMs would run again.
func (s *Inventory) CountStarts(vms []int) int {
	var list []Wanted
	for _, vm := range opennebula.SortedSet(vms) {
		details, exists := s.Details[vm]
		switch {
		case !exists, details.Needs.NoRestart:
		case s.Stopped.Has(vm) && s.Stopped.Due != 0:
			list = append(list, Wanted{VM: vm, Cause: ShutDown})
		default:
			list = append(list, Wanted{VM: vm, Cause: HostLost})
		}
	}
	p, _ := Next(s, list, nil)
	count := 0
	for _, decided := range p {
		if decided.Outcome == InProgress || decided.Command == vmstate.Recreate {
			count++
		}
	}
	return count
}

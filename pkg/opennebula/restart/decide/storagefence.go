package decide

import (
	"slices"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
)

// HostFor returns a host as it counts for one VM. A host that is cut off from Ceph is only silent for a VM that the fence
// does not cover (I3).
func (s *Inventory) HostFor(vm, id int) *Host {
	h := s.Host(id)
	if !h.Machine.IsCutOff() || (h.Machine.Fence.Covers(vm) && s.UncutWrites(vm, h) == "") {
		return h
	}
	silent := *h
	silent.Machine = h.Machine.Physical()
	silent.Machine.State = hoststate.Silent // even if it sends heartbeats, because nothing can start there
	return &silent
}

// Host hides Inventory.Host from the steps, which must not take a storage fence for a proof of the whole machine.
func (c vmCase) Host(id int) *Host { return c.HostFor(c.VM, id) }

// waitForOwnHost returns the decision for a VM whose host is neither up, nor off for this VM.
func (c vmCase) waitForOwnHost() Decision {
	machine := c.Inventory.Host(c.own.ID).Machine
	forObstacle, isTied := c.waitForObstacle()
	uncut := c.UncutWrites(c.VM, c.own)
	switch {
	case machine.IsBeingReleased():
		return WaitFor(opennebula.ForHost, "%s is back, and is still cut off from Ceph", c.own.Name)
	case !machine.IsCutOff():
		d := WaitFor(opennebula.ForHost, "%s sends no heartbeats and is not proven off", c.own.Name)
		d.SilentHost = c.own.Name
		return d
	case isTied:
		return forObstacle
	case slices.Contains(machine.Fence.Missed, c.VM):
		return WaitFor(opennebula.ForProof, "it may still run on %s, and reach Ceph from an address that is not blocked", c.own.Name)
	case uncut != "":
		return WaitFor(opennebula.ForProof, "it may still run on %s, and %s", c.own.Name, uncut).because(opennebula.ReasonOutsideCeph)
	case slices.Contains(machine.Fence.Foreign, c.VM):
		return WaitFor(opennebula.ForProof, "it may still run on %s, and its data is not all on keepone's Ceph cluster", c.own.Name)
	}
	return Decision{} // the fence is being extended to this VM
}

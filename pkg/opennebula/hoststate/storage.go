package hoststate

import (
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// Only a Reader takes storage fences into account, because only the automatic restart checks each VM against them. For the
// host hook and for repairs, a machine that is cut off from Ceph is just silent.

// withStorageFence returns the classification of a machine with its storage fence.
func (m Machine) withStorageFence(fence opennebula.StorageFence) Machine {
	if fence.Step == "" {
		return m
	}
	physical := m
	m.physical = &physical
	m.Fence = &fence
	// A machine that is back stays blocked until its release begins, so its VMs need not wait if that fails.
	isStuck := m.State == Up && fence.Failure != ""
	switch {
	case fence.IsProven() && (m.State == Silent || isStuck):
		m.State = Off
		m.Down = max(m.Down, fence.Proven)
		m.Proof, m.Heard = core.ProofStorage, fence.Heard
	case fence.IsActive() && m.State == Up: // it may have old copies, and a new VM there could not open its disks
		m.State = Unknown
	case m.State == Up && fence.Released > m.Down: // the release has destroyed VMs, as a boot does
		m.Down = fence.Released
		m.Proof, m.Heard = core.ProofStorage, fence.Heard
	}
	return m
}

// Physical returns the classification without the machine's storage fence.
func (m Machine) Physical() Machine {
	if m.physical == nil {
		return m
	}
	return *m.physical
}

// IsCutOff reports whether the machine counts as Off only for the VMs that its storage fence covers.
func (m Machine) IsCutOff() bool { return m.State == Off && m.Physical().State != Off }

// WasCutOffAfter reports whether the machine was cut off from Ceph after a time. It may have booted since.
func (m Machine) WasCutOffAfter(t core.Time) bool { return m.Fence != nil && m.Fence.Proven > t }

// IsBeingReleased reports whether the machine sends heartbeats again, and still has its storage fence.
func (m Machine) IsBeingReleased() bool { return m.State == Unknown && m.Physical().State == Up }

// isStillCutOff reports whether the fence of a machine that IsCutOff has not begun to be released.
func (m Machine) isStillCutOff(s *core.State) bool {
	fence := opennebula.StorageFenceOf(s, m.Name)
	return fence.IsProven() && fence.Proven == m.Fence.Proven
}

// AssumeOff returns the machine as it would be after a proof, for a prediction. An earlier storage fence does not limit that proof.
func (m Machine) AssumeOff() Machine {
	return Machine{Name: m.Name, IsNode: m.IsNode, State: Off, Down: m.Down}
}

// AssumeCutOff returns the machine as it would be after a storage fence for some VMs, for a prediction.
func (m Machine) AssumeCutOff(vms []int) Machine {
	silent := Machine{Name: m.Name, IsNode: m.IsNode, State: Silent, Down: m.Down}
	return silent.withStorageFence(opennebula.StorageFence{Step: opennebula.FenceBlocked, Proven: m.Down + 1, VMs: opennebula.SortedSet(vms)})
}

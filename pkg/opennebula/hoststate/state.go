// Package hoststate classifies a node or standalone host as up, silent, proven off or unknown. The automatic restart
// of VMs, the repair by an operator and OpenNebula's host hook all decide from this classification.
//
//	power.go    the classification; does no I/O
//	reading.go  one reading of a BMC, and the classification of a single machine
//	storage.go  what a storage fence changes in the classification
//	event.go    the same facts in the history
//	reader.go   classifies all machines again and again, and reads their BMCs in the background
package hoststate

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// State is what keepone knows about a machine's power.
type State int

// The values of State. Only Off lets the VMs of a machine start elsewhere.
const (
	// Unknown means that the machine may be booting, sends heartbeats although it was proven off, or that its BMC is being
	// read again.
	Unknown State = iota
	Up
	Silent // no heartbeats, and no proof that counts
	Off    // proven for the whole machine, with no heartbeat or reading of "on" since; or see Machine.IsCutOff
)

// Machine is a node or a standalone host.
type Machine struct {
	Name   core.NodeName
	IsNode bool
	State  State
	// Down is its newest proof or boot. Nothing that was started on it before runs any more. 0: none is known.
	Down   core.Time
	Proof  core.ProofKind // of Down
	Heard  core.Time      // its last heartbeat before Down, or before it fell silent
	Silent time.Duration
	BMC    BMCReading // while it is silent
	OffAt  core.Time  // of a proof that is not refuted, or of the newest reading that has not contradicted it
	// Fence is its newest storage fence, or nil. With one, State, Down and Proof may hold only for VMs on Ceph.
	Fence    *opennebula.StorageFence
	physical *Machine

	mayBeBooting bool // a silent host that was powered on after its proof
	ignoresOn    bool // its devices report on also while it is off, see core.Spec.OnRefutes
	timeBase     int  // of the Reader that has returned it
}

// BMCReading is the response of a BMC. If all fields are empty, the BMC is still being read.
type BMCReading struct {
	On, Off bool
	Failure string
}

// OffValid is shorter than the time from a machine's power-on until it can start a VM. A machine may start one before its
// guard sends heartbeats, because a deployment that hangs in ssh continues.
const OffValid = 15 * time.Second

// OfNode returns what State and a leader's view say about a node. It does not read the BMC, so Off may rest on an old
// proof. Reader and Read also check that.
func OfNode(s *core.State, v core.View, name core.NodeName, now core.Time) Machine {
	node, seen := s.Nodes[name], v.Nodes[name]
	kept := s.Machines[name]
	m := Machine{Name: name, IsNode: true, Down: kept.LastDown(), Proof: core.ProofRebooted, Heard: kept.Heard}
	proof, fenced := s.FencedNode(v, name)
	evidence := s.Refutation(v, name)
	if evidence == core.RefutedByHeartbeat {
		m.Down = kept.Booted
	}
	switch {
	case seen.Live == core.LiveOnline && node.State == core.NodeOnline && seen.BootID == node.BootID:
		m.State = Up
	case seen.Live == core.LiveUnknown: // it may have booted, and a new leader has not received its heartbeats yet
	case fenced: // I3
		m.State = Off
		m.Proof, m.OffAt = proof.Kind, proof.At
		m.ignoresOn = !s.Spec.OnRefutes(name, proof.Kind)
	case s.IsHeard(v, name), s.MayBeBooting(v, name, now):
	case node.State != core.NodeFenced, evidence != core.NotRefuted:
		m.State = Silent
		m.Silent, m.Heard = seen.Silent, now.Add(-seen.Silent)
		m.BMC = readByLeader(seen.SignsOfLife)
	}
	return m
}

// Of is OfNode for a node or a host with a guard. It returns false for a host without one, which sends no heartbeats.
func Of(s *core.State, v core.View, name core.NodeName, now core.Time) (Machine, bool) {
	if s.Spec.Host(name) == nil {
		return OfNode(s, v, name, now), true
	}
	guard, hasGuard := GuardOf(s, name)
	if !hasGuard {
		return Machine{Name: name}, false
	}
	return ofGuardedHost(s, v, name, guard, now), true
}

// readByLeader returns what the BMC of a silent node has responded to the leader.
func readByLeader(signs core.SignsOfLife) BMCReading {
	switch signs.Power {
	case "on":
		return BMCReading{On: true}
	case "off":
		return BMCReading{Off: true}
	case core.PowerPending:
		return BMCReading{}
	}
	return BMCReading{Failure: signs.Power}
}

// GuardOf returns the boot of a host with keepone-guard. The time of a boot is that of its commit, because the node that
// has noted it may have been behind the leader or ahead. Either would hide the VMs that the boot has stopped.
func GuardOf(s *core.State, name core.NodeName) (opennebula.Guard, bool) {
	row, has := opennebula.Guards.Get(s, string(name))
	if row.Value.Booted != 0 {
		row.Value.Booted = row.At
	}
	return row.Value, has
}

// ofGuardedHost is OfNode for a host with keepone-guard. The leader does not read the BMC of such a host, so BMC is
// empty.
func ofGuardedHost(s *core.State, v core.View, name core.NodeName, guard opennebula.Guard, now core.Time) Machine {
	m := Machine{Name: name, Down: guard.Booted, Proof: core.ProofRebooted}
	seen, evidence := v.Hosts[name], s.Refutation(v, name)
	proof, proven := s.LastProof(name)
	proven = proven && proof.At > guard.Booted && evidence != core.RefutedByHeartbeat
	if proven {
		m.Down, m.Proof = proof.At, proof.Kind
	}
	switch {
	case seen.Live == core.LiveOnline && seen.BootID == guard.Boot && !proven:
		m.State = Up
	case seen.Live == core.LiveOnline, seen.Live == core.LiveUnknown: // it has booted, may have, or is going down
	case proven && evidence == core.NotRefuted: // I3
		m.State, m.OffAt = Off, proof.At
		m.ignoresOn = !s.Spec.OnRefutes(name, proof.Kind)
	default:
		m.State = Silent
		m.Silent, m.Heard = seen.Silent, now.Add(-seen.Silent)
		m.mayBeBooting = proven && s.MayBeBooting(v, name, now)
	}
	return m
}

// withRealAge returns the machine with an OffAt that includes the time which cluster time has skipped (I3).
func (m Machine) withRealAge(s *core.State, now core.Time, wall time.Time) Machine {
	if m.State == Off {
		m.OffAt = now.Add(-s.AgeOf(m.OffAt, now, wall))
	}
	return m
}

// needsReading reports whether the classification of a machine depends on a reading of its BMC.
func (m Machine) needsReading() bool { return m.State == Off || (m.State == Silent && !m.IsNode) }

// with returns the classification of a machine that needs a reading. last is empty if there is none yet.
func (m Machine) with(last reading, now core.Time) Machine {
	if m.State == Off {
		return m.confirmedBy(last, now)
	}
	m.BMC = last.bmc
	if m.mayBeBooting && !last.bmc.Off { // if it is off again, it needs a new proof
		return Machine{Name: m.Name, Down: m.Down, Proof: m.Proof}
	}
	return m
}

// confirmedBy returns whether a proof still counts (I3). It does if the BMC reports off, or has failed by its own
// timeout. While a response is outstanding, the BMC has done neither.
func (m Machine) confirmedBy(last reading, now core.Time) Machine {
	if last.at != 0 {
		m.OffAt = max(m.OffAt, last.at)
	}
	switch {
	case last.switchedOn && !m.ignoresOn:
		m.State = Unknown
	case last.distrusted && m.Proof == core.ProofBMCOff: // another node has believed a device that is wrong
		m.State = Silent
		m.BMC, m.Silent = last.bmc, now.Sub(m.Down)
	case now.Sub(m.OffAt) > OffValid:
		m.State = Unknown
	}
	return m
}

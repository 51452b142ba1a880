package core

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A proof that a machine is off is refuted by later evidence that the machine is on (I3). The leader stores that in a
// table, so the proof stays refuted after a change of leaders and after a restart of every daemon. Only a newer
// proof counts again. Apply never reads the table, so members of older versions reach the same State.

// TableRefutedProofs has a row for each node or host whose proof was refuted. The value is a Refutation as a JSON
// string. The row refutes every proof that is not newer than the row.
const TableRefutedProofs TableName = "refuted-proofs"

// Refutation is the evidence against a proof that a machine is off.
type Refutation string

// The values of Refutation.
const (
	NotRefuted Refutation = ""
	// RefutedByHeartbeat means that the machine was heard after the proof, so it was running.
	RefutedByHeartbeat Refutation = "heartbeat"
	// RefutedByPower means that its BMC reported on after the proof. The machine may be booting.
	RefutedByPower Refutation = "power-on"
)

func (r Refutation) rowValue() string { return `"` + string(r) + `"` }

const (
	// heartbeatDelay is how long after a machine has lost power its last heartbeat may still arrive.
	heartbeatDelay = 500 * time.Millisecond
	// reportDelay is how old a member's report can be when the leader uses it.
	reportDelay = 5 * time.Second
)

// WithDrift returns the longest cluster time that may pass while a node's own clock advances by d. Cluster time
// follows the clocks of the leaders, and two clocks differ by less than 0.2 %.
func WithDrift(d time.Duration) time.Duration { return d + d/ClockRate }

// AgeOf returns how long ago something was committed at the cluster time at. now and wall are the caller's clocks.
//
// Cluster time alone can make a proof seem fresh, because it skips the time before the election of a leader that has just
// started. So the wall clock of the history counts too. A wall clock that is wrong never makes the result smaller.
func (s *State) AgeOf(at, now Time, wall time.Time) time.Duration {
	age := now.Sub(at)
	next := slices.IndexFunc(s.History, func(e Event) bool { return e.At >= at && !e.Wall.IsZero() })
	if next < 0 {
		return age
	}
	event := s.History[next]
	return max(age, event.At.Sub(at)+wall.Sub(event.Wall))
}

// LastProof returns the newest proof that a node or host is off, refuted or not. It returns false if there is none, if
// the node has booted since, or if a newer fence of the host was not confirmed.
func (s *State) LastProof(name NodeName) (Proof, bool) {
	if node, member := s.Nodes[name]; member {
		proof, proven := s.lastNodeProof(node.BootID)
		return proof, proven && node.State == NodeFenced
	}
	for _, f := range slices.Backward(s.Fences) {
		if f.Node == name && f.BootID.isStandaloneHost() {
			proof, _ := s.lastNodeProof(f.BootID)
			return proof, f.State == FenceConfirmed
		}
	}
	return Proof{}, false
}

// Refutation returns the evidence against the LastProof of a node or host: what is stored, and what the view shows.
// A caller without a view passes an empty one.
func (s *State) Refutation(v View, name NodeName) Refutation {
	proof, proven := s.LastProof(name)
	if !proven {
		return NotRefuted
	}
	return s.refutationOf(v, name, proof, s.Now)
}

// IsOffAgain reports whether a trusted BMC has reported off since the evidence against a machine's LastProof. The leader then
// replaces the proof, unless it distrusts that BMC itself, or an upgrade is not finalized.
func (s *State) IsOffAgain(v View, name NodeName) bool {
	return v.seenOffSince(name, s.Tables[TableRefutedProofs][string(name)].At)
}

// MayBeBooting reports whether a machine was switched on after its LastProof, and may still be testing itself.
func (s *State) MayBeBooting(v View, name NodeName, now Time) bool {
	if s.Refutation(v, name) != RefutedByPower {
		return false
	}
	isStored := s.Refutation(View{}, name) == RefutedByPower
	return !isStored || now.Sub(s.Tables[TableRefutedProofs][string(name)].At) < slowBootTime
}

// refutationOf returns the strongest evidence against a proof. A heartbeat is stronger than a BMC that reports on.
func (s *State) refutationOf(v View, name NodeName, proof Proof, now Time) Refutation {
	stored := s.storedRefutation(name, proof)
	switch {
	case stored == RefutedByHeartbeat, s.wasHeardAfter(v, name, proof.At, now):
		return RefutedByHeartbeat
	case stored == RefutedByPower, v.SeenOn(name, proof.At) && s.Spec.OnRefutes(name, proof.Kind):
		return RefutedByPower
	}
	return NotRefuted
}

// storedRefutation returns the committed evidence against a proof, or NotRefuted.
func (s *State) storedRefutation(name NodeName, proof Proof) Refutation {
	row, has := s.Tables[TableRefutedProofs][string(name)]
	switch {
	case !has || row.At < proof.At:
		return NotRefuted
	case row.Value == RefutedByHeartbeat.rowValue():
		return RefutedByHeartbeat
	}
	return RefutedByPower // also a value of a later version
}

// wasHeardAfter reports whether the view shows that a machine was running after a time. Heartbeats and reports that
// may have been on their way at that time do not count.
func (s *State) wasHeardAfter(v View, name NodeName, at, now Time) bool {
	if age, heard := v.lastHeartbeat(name); heard && now.Add(-WithDrift(age)).Sub(at) > heartbeatDelay {
		return true
	}
	reportsAreNewer := now.Sub(at) > reportDelay+s.Spec.Timing.Suspect
	return reportsAreNewer && (v.Nodes[name].OnlyReports || len(s.heardBy(v, name)) > 0)
}

// lastHeartbeat returns the age of the newest heartbeat of a node or host, or false if none is known.
func (v View) lastHeartbeat(name NodeName) (time.Duration, bool) {
	seen := v.heartbeatsOf(name)
	if seen.LastHeard > 0 {
		return seen.LastHeard, true
	}
	return seen.Silent, seen.Live == LiveOnline
}

// heardAfterProof reports whether the node's present boot was heard after it was proven off. Then its BMC was
// wrong (I3).
func (d *decider) heardAfterProof(name NodeName, boot BootID) bool {
	proof, proven := d.s.lastNodeProof(boot)
	return proven && !d.hasRebooted(name, boot) && d.s.refutationOf(d.v, name, proof, d.now) == RefutedByHeartbeat
}

// updateRefutations stores new evidence against proofs.
func (d *decider) updateRefutations() {
	for _, name := range d.s.NodeNames() {
		if d.s.Nodes[name].State == NodeFenced {
			d.storeRefutation(name)
		}
	}
	for _, host := range d.s.Spec.Hosts {
		d.storeRefutation(host.Name)
	}
}

// forgetRemovedMachines removes the rows of machines that have left the cluster from a table.
func (d *decider) forgetRemovedMachines(table TableName) {
	rows := d.s.Tables[table]
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		if !d.s.hasMachine(NodeName(key)) {
			d.propose(SetRow{Table: table, Key: key, Expect: rows[key].Version, Remove: true})
		}
	}
}

// storeRefutation commits the evidence against a machine's last proof if it differs from what is stored.
func (d *decider) storeRefutation(name NodeName) {
	proof, proven := d.s.LastProof(name)
	if !proven {
		return
	}
	evidence := d.s.refutationOf(d.v, name, proof, d.now)
	if evidence == d.s.storedRefutation(name, proof) {
		return
	}
	key := string(name)
	c := SetRow{Table: TableRefutedProofs, Key: key, Expect: d.s.Tables[TableRefutedProofs][key].Version, Value: evidence.rowValue()}
	// A machine that is switched on again and boots needs no event.
	if evidence == RefutedByHeartbeat && d.v.Nodes[name].isOnlineWith(proof.BootID) {
		c.EventKind, c.Node = EventFence, name
		c.Facts = &EventFacts{What: WhatProofRefuted}
		c.Reason = fmt.Sprintf("the proof %s was wrong, because the node still sends heartbeats. Check its BMC, then reboot the node",
			proof.Kind)
	}
	d.propose(c)
}

// replaceRefutedProof commits a reading of off that is newer than the evidence against the last proof of a node.
func (d *decider) replaceRefutedProof(name NodeName, reading Proof) {
	node := d.s.Nodes[name]
	refuted, _ := d.s.LastProof(name)
	evidence := d.s.storedRefutation(name, refuted)
	if evidence == NotRefuted || reading.At <= d.s.Tables[TableRefutedProofs][string(name)].At {
		return
	}
	// A fence keeps one proof of each kind, so the new one has to wait until that fence is closed.
	if f := d.s.openFence(node.BootID); f != nil && slices.ContainsFunc(f.Proofs, func(p Proof) bool { return p.Kind == reading.Kind }) {
		return
	}
	heard := d.lastHeartbeat(name)
	if evidence == RefutedByHeartbeat {
		heard = d.now.Add(-d.v.Nodes[name].Silent)
	}
	reading.BootID = node.BootID // the whole machine is off, whichever boot was heard last
	d.propose(AddProof{Node: name, LastHeartbeat: heard, Proof: reading})
}

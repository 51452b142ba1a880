package core

import "slices"

// A holder that hangs takes its Ceph monitor and OSDs with it. Its storage can't be cut off until Ceph has noticed that,
// which takes 16 s at least. After a power-off keepone has a proof, and Ceph continues at once.

// TableOpenNebulaSetups has a row for each front-end that `keepone opennebula setup` has configured.
const TableOpenNebulaSetups TableName = "opennebula-setups"

// cephWaitsFor reports whether a silent holder is to be powered off without waiting for the cut-off of its storage.
// The limits for automatic power-offs apply in addition.
func (d *decider) cephWaitsFor(node NodeName, targets []Target) bool {
	v := d.v.Nodes[node]
	hangs := v.Live == LiveDown && v.SignsOfLife.Power == PowerReadsOn && !d.s.IsHeard(d.v, node)
	if d.s.Level < levelHangs || !hangs || !v.SignsOfLife.CephWaits {
		return false
	}
	return slices.ContainsFunc(targets, func(t Target) bool {
		return d.gainsFromPowerOff(t, node) && (v.NoGuests || d.guestsAreDue(t.Service, v))
	})
}

// guestsAreDue reports whether the node has been silent for so long that the front-end would have it powered off for the
// sake of its VMs. The front-end can't request that, because it waits for Ceph.
func (d *decider) guestsAreDue(service ServiceName, v NodeView) bool {
	spec := d.s.Spec.Service(service)
	_, isConfigured := d.s.Rows(TableOpenNebulaSetups)[string(service)]
	if spec == nil || !isConfigured || spec.Guests.ByHook {
		return false
	}
	return v.Silent >= spec.Guests.WithDefaults().After
}

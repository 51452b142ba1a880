package core

// updateHostShutdowns keeps a row in TableShutdowns for each standalone host from the announcement of its shutdown until it
// runs again. The announcement is only in its last heartbeats, which a daemon that starts later has not received.
func (d *decider) updateHostShutdowns() {
	d.forgetRemovedMachines(TableShutdowns)
	for _, host := range d.s.Spec.Hosts {
		key := string(host.Name)
		seen := d.v.Hosts[host.Name]
		row, isStored := d.s.Tables[TableShutdowns][key]
		switch {
		case seen.ShuttingDown && !isStored:
			d.propose(SetRow{Table: TableShutdowns, Key: key, Value: "{}"})
		case !seen.ShuttingDown && isStored && seen.Live == LiveOnline:
			d.propose(SetRow{Table: TableShutdowns, Key: key, Expect: row.Version, Remove: true})
		}
	}
}

package sim

import (
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// firstInspection returns what the holder has stored about the VMs before the run begins. The simulator takes a reading of
// their protection only for a prediction.
func (c *cloud) firstInspection(state *core.State) []core.Command {
	if c == nil {
		return nil
	}
	var writes opennebula.Writes
	for _, g := range c.vms {
		writes.OnlyCeph = append(writes.OnlyCeph, g.ID)
	}
	row, _ := opennebula.VMWrites.Put(state, string(service(0)), writes) // the value can be encoded
	return []core.Command{row}
}

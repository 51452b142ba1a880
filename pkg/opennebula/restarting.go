package opennebula

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// firstPassWithin is how long a restart may take from a proof to its first stored row. It includes the start of the front-end.
const firstPassWithin = 15 * time.Second

// IsRestarting reports whether the VMs of a lost host are being started, or are about to be. Regular readings of OpenNebula
// wait for that, because they would compete for oned and for the daemon's one processor. A restart that makes no progress does
// not count.
func IsRestarting(state *core.State, service core.ServiceName, now core.Time) bool {
	for _, row := range Losses.All(state) {
		if len(row.Value.StartingVMs()) > 0 && now.Sub(row.At) < SlowStart {
			return true
		}
	}
	if _, restarts := Restarts(state, service); !restarts {
		return false
	}
	for _, off := range state.OffNodes() {
		row, _ := Losses.Get(state, LossKey(service, off.Name))
		if row.Value.Down < off.Since && now.Sub(off.Since) < firstPassWithin {
			return true
		}
	}
	return false
}

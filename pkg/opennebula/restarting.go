package opennebula

import (
	"slices"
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

// failureLasts is how long a machine's silence counts as a failure. It is longer than any wait before a fence.
const failureLasts = 20 * time.Minute

// IsInFailure reports whether a machine has recently fallen silent and is not proven off, or VMs are being restarted.
func IsInFailure(state *core.State, view core.View, service core.ServiceName, now core.Time) bool {
	for _, name := range state.NodeNames() {
		node := view.Nodes[name]
		if node.Live != core.LiveOnline && state.Nodes[name].State != core.NodeFenced && node.Silent < failureLasts {
			return true
		}
	}
	for name, host := range view.Hosts {
		loss, _ := Losses.Get(state, LossKey(service, name))
		isProvenOff := loss.Value.Open && loss.Value.Down != 0
		if host.Live != core.LiveOnline && host.BootID != "" && !isProvenOff && host.Silent < failureLasts {
			return true
		}
	}
	hasJustCrashed := func(c Crash) bool { return now.Sub(c.Noticed) < SlowStart }
	return IsRestarting(state, service, now) || slices.ContainsFunc(CrashedOf(state, service).Down, hasJustCrashed)
}

package report

import (
	"cmp"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// ShutdownTable has a row for each node that has announced an orderly shutdown. The time of the row is that of the last
// announcement. It changes texts, because a BMC can't tell a shutdown from a loss of power. A roll also waits for such a node.
var ShutdownTable = table.Table[struct{}]{Name: "shutdowns"}

const (
	// shutdownTakes is more than a node needs from the announcement to its last heartbeat. After that time the announcement
	// does not explain a loss.
	shutdownTakes = 15 * time.Minute
	// announcedLate allows for an announcement that was committed after the last heartbeat.
	announcedLate = 5 * time.Second
)

// WasShutDown reports whether a node that fell silent at the given time had announced an orderly shutdown.
func WasShutDown(s *core.State, node core.NodeName, silent core.Time) bool {
	row, has := ShutdownTable.Get(s, string(node))
	if !has || row.At.Sub(silent) > announcedLate || silent.Sub(row.At) > shutdownTakes {
		return false
	}
	booted := s.Machines[node].Booted
	wasEarlierBoot := row.At < booted && booted <= silent
	return !wasEarlierBoot
}

// wasShutDown reports whether a node that is lost now had announced an orderly shutdown.
func (b builder) wasShutDown(name core.NodeName) bool {
	node := b.state.Nodes[name]
	return WasShutDown(&b.state, name, cmp.Or(node.LastHeartbeat, node.Since))
}

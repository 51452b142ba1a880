package status

import (
	"cmp"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// ShutdownTable contains a row for each node that has announced a shutdown. The time of the row is that of the last
// announcement. Messages use it, because a BMC can't tell a shutdown from a loss of power. A roll also waits for
// such a node, and so do the nodes that shut down with it.
var ShutdownTable = table.Table[struct{}]{Name: core.TableShutdowns}

// shutdownTakes is an upper limit for the time from the announcement to the node's last heartbeat. An older
// announcement does not explain a loss.
const shutdownTakes = 15 * time.Minute

// WasShutDown reports whether a node that fell silent at the given time had announced a shutdown.
func WasShutDown(s *core.State, node core.NodeName, silent core.Time) bool {
	return s.AnnouncedShutdown(node, silent, shutdownTakes)
}

// wasShutDown reports whether a node that is lost now had announced a shutdown.
func (b builder) wasShutDown(name core.NodeName) bool {
	node := b.state.Nodes[name]
	return WasShutDown(&b.state, name, cmp.Or(node.LastHeartbeat, node.Since))
}

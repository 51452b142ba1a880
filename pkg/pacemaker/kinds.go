package pacemaker

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// The kinds of this feature's problems.
var (
	kindPacemaker = status.Declare(status.Kind{
		ID: "pacemaker", Title: "Pacemaker does not work", Rank: status.RankNodeLost,
		Help: "Run `systemctl start corosync pacemaker` on the node, or see [Troubleshooting](pacemaker.md#troubleshooting)",
	})
	kindMaintenance = status.Declare(status.Kind{
		ID: "maintenance", Title: "Pacemaker is still in maintenance mode", Rank: status.RankNodeLost,
		After: 12 * time.Hour,
		Help:  "When your work is done, run the command that the status prints",
	})
	kindStonith = status.Declare(status.Kind{
		ID: "stonith", Title: "Fencing is disabled in Pacemaker", Rank: status.RankNodeLost,
		Help: "Run `pcs property set stonith-enabled=true`",
	})
	kindBan = status.Declare(status.Kind{
		ID: "ban", Title: "A resource is banned from a node", Rank: status.RankNodeLost,
		Help: "Run `pcs resource clear` if you do not need the constraint",
	})
	kindFailed = status.Declare(status.Kind{
		ID: "failed", Title: "A resource has failed", Rank: status.RankNodeLost,
		Help: "Fix the cause, and run `pcs resource cleanup`",
	})
	kindUnmanaged = status.Declare(status.Kind{
		ID: "unmanaged", Title: "A resource is unmanaged", Rank: status.RankNodeLost,
		Help: "Run `pcs resource manage` when your work is done",
	})
	kindDisabled = status.Declare(status.Kind{
		ID: "disabled", Title: "A resource is disabled", Rank: status.RankNodeLost,
		Help: "Run `pcs resource enable` when it should run again",
	})
	// kindSpared is notified for a wait that outlasts the reboot of a switch.
	kindSpared = status.Declare(status.Kind{
		ID: "unfenced", Title: "Pacemaker is waiting for a fence", Rank: status.RankNodeLost,
		After: core.NetworkEventWait + time.Minute,
		Help: "Repair the node's network. If the node has failed, `keepone fence NODE` skips the " +
			"[wait](../explanation/pacemaker.md#ordinary-disturbances)",
	})
)

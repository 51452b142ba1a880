package pacemaker

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

// The kinds of this feature's problems.
var (
	kindPacemaker   = status.Declare(status.Kind{ID: "pacemaker", Title: "Pacemaker does not work", Rank: status.RankNodeLost})
	kindMaintenance = status.Declare(status.Kind{
		ID: "maintenance", Title: "Pacemaker is still in maintenance mode", Rank: status.RankNodeLost,
		After: 12 * time.Hour,
	})
	kindStonith   = status.Declare(status.Kind{ID: "stonith", Title: "Fencing is disabled in Pacemaker", Rank: status.RankNodeLost})
	kindBan       = status.Declare(status.Kind{ID: "ban", Title: "A resource is banned from a node", Rank: status.RankNodeLost})
	kindFailed    = status.Declare(status.Kind{ID: "failed", Title: "A resource has failed", Rank: status.RankNodeLost})
	kindUnmanaged = status.Declare(status.Kind{ID: "unmanaged", Title: "A resource is unmanaged", Rank: status.RankNodeLost})
	kindDisabled  = status.Declare(status.Kind{ID: "disabled", Title: "A resource is disabled", Rank: status.RankNodeLost})
	// kindSpared is notified for a wait that outlasts the reboot of a switch.
	kindSpared = status.Declare(status.Kind{
		ID: "unfenced", Title: "Pacemaker is waiting for a fence", Rank: status.RankNodeLost,
		After: core.NetworkEventWait + time.Minute,
	})
)

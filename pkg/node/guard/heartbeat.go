package guard

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// GrantID identifies a grant: an epoch is given only once for each service.
type GrantID struct {
	Service core.ServiceName
	Epoch   core.Epoch
}

// HeldService is a service that has a record on the node.
type HeldService struct {
	GrantID
	State ServiceState
}

// ServiceState reports whether a service is contained on its node.
type ServiceState uint8

// The states of a held service.
const (
	ServiceRunning   ServiceState = iota // a process of it may run
	ServiceContained                     // no process of it can run. It may still be mounted and mapped
	ServiceStuck                         // its lease has expired and it can't be contained
	ServicePaused                        // its lease has expired and it is frozen. A renewal lets it continue.
)

func (s ServiceState) String() string {
	if s > ServicePaused {
		return "invalid"
	}
	return [...]string{"running", "contained", "stuck", "paused"}[s]
}

// Flags are the state of a node in its heartbeat. There are two of them: the other six bits of
// their byte have the watchdog's timeout.
type Flags uint8

// The flags of a heartbeat.
const (
	DaemonHealthy       Flags = 1 << iota // the daemon reported to its guard within daemonTimeout
	MaintenanceAccepted                   // the guard does not enforce leases now
)

// Heartbeat is what a guard sends to the daemon of every node, its own included, on each link.
type Heartbeat struct {
	Cluster  string
	Node     core.NodeName
	BootID   core.BootID
	Seq      uint64        // rises, also when the guard restarts. It is the same on each link
	Sent     boottime.Time // on the sender's clock. It means nothing to other nodes
	Flags    Flags
	Watchdog time.Duration // timeout of the armed watchdog, whole seconds up to MaxWatchdog. 0: none is armed
	Services []HeldService
}

// Ack is the leader's response to a heartbeat. The leader sends it only after a majority has confirmed its
// leadership since the heartbeat arrived.
type Ack struct {
	Cluster     string
	Node        core.NodeName // the leader
	BootID      core.BootID   // of the heartbeat
	Seq         uint64        // of the heartbeat
	Sent        boottime.Time // of the heartbeat
	Term        uint64        // the leader's Raft term
	Lease       time.Duration
	Grants      []GrantID     // whose leases are renewed. They belong to this boot
	Maintenance time.Duration // time left of maintenance mode. 0: leases are enforced
}

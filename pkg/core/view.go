package core

import (
	"time"
)

// View is what the leader observes now. It is not replicated. Each new leader collects its own.
type View struct {
	Self   NodeName
	Nodes  map[NodeName]NodeView
	Hosts  map[NodeName]HostView `json:",omitempty"` // standalone hosts
	Voters []NodeName            // Raft's voters, sorted
	// Settled: this leader has a report from each node that is up, or has led for long enough to have one.
	// Before that a missing report means nothing, and no service or request is blocked or refused
	// for it.
	Settled bool
	// LeaseOver has, for each service, the highest epoch for which no node can have or get a valid
	// lease, as the leader calculated it (I3, I5). The State that this View was made for does not
	// renew that lease, see LeaseRenewable. A missing entry means none.
	LeaseOver map[ServiceName]Epoch
	// CorosyncQuorate is whether corosync on this node has a quorum. nil: not used or not known.
	CorosyncQuorate *bool
	// ProofsInUse lists the machines that keepone has powered off, and whose VMs may still have to start elsewhere.
	ProofsInUse []NodeName `json:",omitempty"`
	// Gaps lists the interruptions of heartbeats that have ended within NetworkEventWait.
	Gaps []Gap `json:",omitempty"`
}

// Gap is a period of several seconds in which the heartbeats of a node or standalone host were lost, or in which it rebooted.
type Gap struct {
	Machine            NodeName
	BeganAgo, EndedAgo time.Duration
}

// heartbeatsOf returns what is observed of the heartbeats of a node or standalone host.
func (v View) heartbeatsOf(name NodeName) HostView {
	if host, isHost := v.Hosts[name]; isHost {
		return host
	}
	node := v.Nodes[name]
	return HostView{Live: node.Live, Silent: node.Silent, BootID: node.BootID, NeverHeard: node.NeverHeard, LastHeard: node.LastHeard}
}

// CanVote reports whether the node can vote in Raft now. Heartbeats alone do not show that: the guard sends them,
// and keeps running without the daemon that votes. Reports do, because they use the same connections as Raft.
func (v View) CanVote(name NodeName) bool {
	n := v.Nodes[name]
	return n.Live == LiveOnline && (name == v.Self || n.Report != nil)
}

// NodeView is what the leader observes of one node.
type NodeView struct {
	Live Liveness
	// not heard since this leader's node began to listen, or since it last heard no node at all
	NeverHeard bool
	Silent     time.Duration // since its last heartbeat on any link
	// LastHeard is the age of its newest heartbeat here. Unlike Silent it includes times in which this node heard
	// no node at all. 0: none has arrived.
	LastHeard time.Duration `json:",omitempty"`
	BootID    BootID        // in its last heartbeat
	Daemon    bool          // its guard reports that its daemon is healthy
	// how long the daemon has not been healthy or has not reported; 0: it is and does
	DaemonSilent time.Duration
	// reports of its daemon arrive, its heartbeats do not
	OnlyReports bool
	Maintenance bool // its guard does not enforce leases
	// an acknowledgement with maintenance mode may still reach its guard
	MaintenanceSent bool
	// timeout of its armed watchdog, in its last heartbeat; 0: none that counts as proof
	Watchdog time.Duration
	// services that it can't contain, in its newest heartbeat: a process or a network link can't be removed
	Stuck []ServiceName
	// services of which nothing has run there for longer than a stop takes, in its newest heartbeat
	Contained   []ServiceName
	SignsOfLife SignsOfLife // other observations while it is silent
	// bmc-off proof for this boot, read since it fell silent; nil: none
	OffProof *Proof
	Report   *Report // the newest report of its daemon; nil: none or too old
}

// isOnlineWith reports whether the node is online and its heartbeats come from this boot.
func (v NodeView) isOnlineWith(boot BootID) bool {
	return v.Live == LiveOnline && v.BootID == boot
}

// isOnlineWithAnother reports whether the node is online and its heartbeats come from a different boot.
func (v NodeView) isOnlineWithAnother(boot BootID) bool {
	return v.Live == LiveOnline && v.BootID != boot
}

// hasReportOfBoot reports whether the newest report comes from the same boot as the newest heartbeat.
func (v NodeView) hasReportOfBoot() bool {
	return v.Report != nil && v.Report.BootID == v.BootID
}

// canExecuteFence reports whether the node is online, and its daemon is healthy and sends reports.
func (v NodeView) canExecuteFence() bool {
	return v.Live == LiveOnline && v.Daemon && v.Report != nil
}

// enforcesLeases reports whether the node's guard has left maintenance mode, and can't enter it again by accident.
func (v NodeView) enforcesLeases() bool {
	// I5: an acknowledgement that is still in flight could tell the guard to run without a lease.
	return !v.Maintenance && !v.MaintenanceSent
}

// HostView is what a node observes of a standalone host. A host without a guard is always silent.
type HostView struct {
	Live   Liveness
	Silent time.Duration // since its last heartbeat, or since this node began to listen
	BootID BootID        `json:",omitempty"` // in its last heartbeat
	// NeverHeard and LastHeard are as in NodeView.
	NeverHeard bool          `json:",omitempty"`
	LastHeard  time.Duration `json:",omitempty"`
	// ShuttingDown means that its last heartbeat has announced a shutdown.
	ShuttingDown bool `json:",omitempty"`
	// HasCrash means that one of its VMs is down after a crash, according to its last heartbeat.
	HasCrash bool `json:",omitempty"`
	// Impact and ImpactAt are as in SignsOfLife.
	Impact   *Impact `json:",omitempty"`
	ImpactAt Time    `json:",omitempty"`
}

// Liveness is the state of a node as its heartbeats show it.
type Liveness string

// The values of Liveness. The zero value is the safe one.
const (
	LiveUnknown Liveness = ""       // this leader has not listened for long enough
	LiveOnline  Liveness = "online" // heard within Timing.Suspect
	// LiveSuspect: silent for longer than Timing.Suspect, or for longer than Timing.Late while its
	// BMC reports off
	LiveSuspect Liveness = "suspect"
	LiveDown    Liveness = "down" // silent for longer than Timing.Down
)

// Report is the report of a node's daemon about its node.
type Report struct {
	BootID BootID
	// services that the kernel shows traces of, with the epoch on record; epoch 0: no record
	Holds []Target
	// Leftovers describes, as text, what is left of services that the node should not run.
	Leftovers map[ServiceName]string `json:",omitempty"`
	Ready     map[ServiceName]Ready
	// Claims lists the services that a cluster manager is starting there now, and the stage it wants. A claim
	// is withdrawn when the manager's agent exits.
	Claims  map[ServiceName]Stage
	Version string
	// version of its guard, which an upgrade restarts separately; empty: not known yet
	GuardVersion   string `json:",omitempty"`
	DocumentDigest string // digest of the cluster document that it uses
	// Uptime is how long the node has been up and in contact with another node.
	Uptime time.Duration `json:",omitempty"`
	// HeartbeatsFrom are the members whose heartbeats reach this node, with itself.
	HeartbeatsFrom []NodeName `json:",omitempty"`
	// BMCs contains the last problem that this node found with the BMC of each other node. An empty string
	// means no problem, and a missing entry that the BMC was not checked yet.
	BMCs map[NodeName]string `json:",omitempty"`
	// BMCIdentities has the identity of each BMC that it could use while the BMC's node was up.
	BMCIdentities map[NodeName]Identity `json:",omitempty"`
	// SeenOn has, for machines that send no heartbeats, the cluster time at which their BMC last reported
	// on to this node.
	SeenOn map[NodeName]Time `json:",omitempty"`
	// SeenOff is SeenOn for a BMC that reported off. Operators see it, and it proves nothing.
	SeenOff map[NodeName]Time `json:",omitempty"`
	// Level is the highest level that its version knows, see LevelOf.
	Level int `json:",omitempty"`
	// Caches has the state of each cache that a volume here should have.
	Caches map[ServiceName]Cache `json:",omitempty"`
	// Uplinks has the node's connection to the network of each service that it may run.
	Uplinks map[ServiceName]Uplink `json:",omitempty"`
	// ManagerUptime is the time since Pacemaker started in this boot. 0: it has not started, or it does not
	// manage the cluster.
	ManagerUptime time.Duration `json:",omitempty"`
}

// Cache is the state of a volume's cache on its holder.
type Cache struct {
	// why the volume is used without the cache; empty: the cache works
	Problem                string `json:",omitempty"`
	Used, Size             uint64 // bytes
	Dirty                  uint64 // bytes that are not in the image; 0, because writes go through
	ReadHits, ReadMisses   uint64 // requests since the activation
	WriteHits, WriteMisses uint64
}

// Identity is what a node knows about the identity of another node's BMC.
type Identity struct {
	GUID string // reported GUID; empty: none
	// it is the BMC of that node: the cluster document has the GUID, or the node has the same
	// system UUID
	Verified bool
	// Degraded says which of several fence devices does not work, while another one does.
	Degraded string `json:",omitempty"`
	// Warning says why a power-off or its proof may fail although the fence devices respond.
	Warning DeviceWarning `json:",omitzero"`
}

// Ready says whether a node could take a service now.
type Ready struct {
	OK         bool
	Reason     string // why not, and what to do
	ImageEpoch Epoch  // epoch in the image (I2)
	// CanCutOff: its key has cut off a client before, and Ceph responds. It could get a storage
	// proof, whatever OK says.
	CanCutOff bool `json:",omitempty"`
	// FixesBlocklist: it could extend an entry in Ceph's blocklist that an operator made too short.
	FixesBlocklist bool `json:",omitempty"`
	// Snapshots is how many snapshots the image has. 0: not so many that more are a risk.
	Snapshots int `json:",omitempty"`
}

// MayCutOff reports whether the node could get a storage proof for the service. OK needs the same
// permission in Ceph.
func (r Ready) MayCutOff() bool { return r.CanCutOff || r.OK }

// holds reports whether the report has any trace of the service on the node.
func (r *Report) holds(name ServiceName) bool {
	for _, t := range r.Holds {
		if t.Service == name {
			return true
		}
	}
	return false
}

// RunState is the state of a service as the agent on its node sees it. A status shows it when there is no leader, because
// the newest committed grant may then be outdated.
type RunState string

// The states of a run. The empty one stands for all others, such as starting.
const (
	RunRunning  RunState = "running"
	RunStopping RunState = "stopping"
	RunStopped  RunState = "stopped"
)

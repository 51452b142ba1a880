package core

import "time"

// State is what the cluster has committed. Apply returns a new State and does not change the old
// one. Its maps and slices are never written, so any goroutine may read a State without a lock.
type State struct {
	Cluster string // cluster ID
	// level that every member knows, see LevelOf; 0: created before there were levels, and not
	// finalised since
	Level int `json:",omitempty"`
	// FoundedAtLevel is the level with which the cluster was created, or 0 if that was below LevelSafeDefaults.
	FoundedAtLevel int  `json:",omitempty"`
	Now            Time // the highest Entry.At so far
	Spec           Spec
	Document       Document
	Nodes          map[NodeName]Node
	Services       map[ServiceName]Service
	Fences         []Fence    // open ones and the newest closed ones, oldest first
	Requests       []Request  // open ones and the newest closed ones, oldest first
	PowerOffs      []PowerOff `json:",omitempty"` // of the last hour, oldest first
	Maintenance    Maintenance
	Tokens         map[string]Token
	History        []Event // limited, oldest first
	Trimmed        Trimmed `json:",omitzero"` // see HistoryStart. From LevelSafeDefaults on
	// only below level 15, see replay_tables.go
	Deliveries map[string]Delivery `json:",omitempty"`
	WebTokens  map[string]WebToken `json:",omitempty"`
	// of the nodes and the standalone hosts
	Machines   map[NodeName]Machine `json:",omitempty"`
	Operations []Operation          `json:",omitempty"` // long ones on services, oldest first
	NextID     uint64               // last ID of a fence, request or event
	// data of features, see Rows
	Tables        map[TableName]map[string]Row `json:",omitempty"`
	TablesVersion uint64                       `json:",omitempty"` // highest Version that a row has had
}

// Token lets one node join, once.
type Token struct {
	Hash    string
	Node    NodeName // empty: an invitation that no node has used yet
	Expires Time
	// Invites is a token for a node that the cluster document may not have yet. The node may join
	// again with it until it is online, in case the response did not reach it.
	Invites bool   `json:",omitempty"`
	Joined  string `json:",omitempty"` // incarnation of the node that an invitation has admitted
}

// Document is the cluster document that Spec was read from.
type Document struct {
	Text    string // TOML with sealed passwords
	Digest  string
	Version uint64 // rises with each change
}

// Node is a member.
type Node struct {
	Name        NodeName
	Incarnation string // random, new with each empty disk
	PublicKey   []byte // see PublicKeys
	BootID      BootID
	State       NodeState
	Since       Time // of State
	// last heartbeat before it fell silent; 0: not silent since it was online
	LastHeartbeat Time
	Reason        string // of State, as text
	Standby       bool   // drained: gets no grants
	// Watchdog is the timeout of the watchdog that this boot has armed. 0: none that counts as
	// proof.
	Watchdog time.Duration `json:",omitempty"`
}

// NodeState is the state of a node.
type NodeState string

// The states of a node, from new to worst.
const (
	NodeNew     NodeState = "new" // joined, never heard
	NodeOnline  NodeState = "online"
	NodeSuspect NodeState = "suspect"
	NodeDown    NodeState = "down"
	NodeFenced  NodeState = "fenced" // its boot is proven off
)

// Service is the committed state of one service.
type Service struct {
	Name       ServiceName
	Stopped    bool  // by an operator
	Epoch      Epoch // of its newest grant
	Grant      *Grant
	LastHolder NodeName  // of the newest grant under which it passed its probes
	Failures   []Failure // within the restart window, oldest first
	NotBefore  Time      // back-off: no grant or restart before this time
	// storage clients of lost grants; the next holder cuts them off first
	LostClients []Client
	LastGrant   LastGrant // how the last grant ended
	Blocked     string    // why it can't be granted now, as text; empty if it can
	// nodes on which it failed, avoided until this time
	AvoidUntil map[NodeName]Time
	Move       *Move      // requested move, until it is done
	Backup     LastBackup `json:",omitzero"` // only below level 15, see replay_tables.go
	Rollback   Rollback   `json:",omitzero"` // newest one of its volume
	TurnedBack TurnedBack `json:",omitzero"`
	// StartTimeouts has the node of each start that has timed out since the service last responded, oldest first.
	StartTimeouts []NodeName      `json:",omitempty"`
	Database      OutsideDatabase `json:",omitzero"`
}

// Grant is the committed permission for one boot of a node to run the service at one epoch (I1).
type Grant struct {
	Node     NodeName
	BootID   BootID
	Epoch    Epoch
	Phase    Phase
	Run      int  // number of the run; rises with each restart in place
	Answered bool // passed its probes in some run
	// addresses of its storage clients, committed before the first write (I6)
	Clients       []string
	Cause         Cause  // why it was given
	Stage         Stage  // how far the holder has to start it
	Staged        bool   // the cluster manager starts and stops volume and container separately
	ReleaseReason string // set when the release was ordered
	Times         Times
	Since         Time       // of Phase
	Wait          RepairWait `json:",omitzero"` // in PhaseFailed
	// SharesWritten, in PhaseContained, means that its holder has nothing left to write to the service's shares.
	SharesWritten bool `json:",omitempty"`
}

// Phase is the progress of a grant.
type Phase string

// The phases of a grant.
const (
	PhaseStarting Phase = "starting"
	// its volume is mapped and its container does not run, as the cluster manager wants it
	PhasePromoted  Phase = "promoted"
	PhaseRunning   Phase = "running"   // passed its probes
	PhaseFailed    Phase = "failed"    // the run failed; the leader decides about the next one
	PhaseReleasing Phase = "releasing" // ordered to stop and vacate
	// stopped, but not vacated: its storage clients have to be cut off (I3)
	PhaseContained Phase = "contained"
)

// Stage is how far a holder has to start a service. A cluster manager may want only the volume.
type Stage string

// The stages.
const (
	StageRunning  Stage = ""         // everything: lock, mount, container
	StagePromoted Stage = "promoted" // lock and mapped volume only
)

// Cause is the reason for a grant.
type Cause string

// The causes of a grant.
const (
	CauseStart      Cause = "start"
	CauseSwitchover Cause = "switchover"
	CauseFailover   Cause = "failover"
	CauseRelocate   Cause = "relocate" // it failed too often on the last holder
)

// Times are the times of the steps that led to a grant, for the phases in its event. 0: the step
// did not happen.
type Times struct {
	LastHeartbeat  Time // last heartbeat of the lost holder
	FenceOrdered   Time // or when the node became suspect
	Proven         Time // proof accepted
	ReleaseOrdered Time // the last holder was ordered to stop
	Vacated        Time
	Granted        Time
	Promoted       Time // its volume was mapped, and the container was not wanted yet
	// the last order to start its container before it first passed its probes
	ContainerOrdered Time
}

// Client is a storage client that may still write.
type Client struct {
	Node      NodeName
	BootID    BootID
	Epoch     Epoch
	Addresses []string
}

// LastGrant describes how a service's last grant ended. The event of the next grant uses it.
type LastGrant struct {
	Node  NodeName
	Cause Cause // cause of the next grant
	Proof ProofKind
	Times Times
	// the node that should get the next grant; empty: none was named
	NextHolder NodeName `json:",omitempty"`
}

// Failure is one failed run.
type Failure struct {
	At     Time
	Node   NodeName
	Reason string
}

// Move is a requested move of a service.
type Move struct {
	To      NodeName // empty: any node but From
	From    NodeName
	Epoch   Epoch // of the grant that has to end
	Request uint64
	// failover: an operator declared the holder lost, so it is fenced and not asked to stop
	FenceHolder bool
}

// Fence is one order to make a boot of a node harmless.
type Fence struct {
	ID             uint64
	Node           NodeName
	BootID         BootID
	Targets        []Target // grants that it has to cut off
	Executor       NodeName
	Attempt        int // number of the attempt
	Reason         string
	LastHeartbeat  Time // the boot's last heartbeat
	Ordered        Time
	AttemptStarted Time // when the current attempt was assigned
	// otherwise it only reads the BMC and cuts off storage clients
	MayPowerOff bool
	// an operator or Pacemaker needs the whole node off: only a proof of node scope counts
	WholeNode bool
	// each attempt commits StartPowerOff first; false: a member does not know that command
	RecordsPowerOff bool `json:",omitempty"`
	Proofs          []Proof
	State           FenceState
	Note            string // result of the last attempt
	Closed          Time
	Request         uint64
	PowerOn         *PowerOnAttempt `json:",omitempty"` // last order to switch the node on again
	// CephWaits means that the attempt powers the node off without waiting for a cut-off, because Ceph waits for the node.
	// Only a leader of version 0.4 sets it.
	CephWaits bool `json:",omitempty"`
}

// Target is one grant that a fence has to cut off.
type Target struct {
	Service   ServiceName
	Epoch     Epoch
	LeaseOver bool // the grant can't have a valid lease any more; a storage proof needs that (I3)
	// LeaseOverSince is when LeaseOver was committed. It is set if a watchdog proof counts from
	// then.
	LeaseOverSince Time `json:",omitempty"`
}

// FenceState is the state of a fence.
type FenceState string

// The states of a fence.
const (
	FenceRequested FenceState = "requested"
	FenceConfirmed FenceState = "confirmed" // the policy of every target accepts the proofs
	// the last attempt ended without enough proof; the next one follows
	FenceFailed   FenceState = "failed"
	FenceObsolete FenceState = "moot" // it is not needed any more
)

// Idle reports whether nothing is in progress: no open fence, no open request, and every service
// runs or is stopped. Then Decide has nothing to do until the View changes.
func (s *State) Idle() bool {
	for _, f := range s.Fences {
		if f.Open() {
			return false
		}
	}
	for _, r := range s.Requests {
		if r.State == RequestOpen {
			return false
		}
	}
	for _, svc := range s.Services {
		// a removed service stays in State
		stopped := svc.Grant == nil && (svc.Stopped || s.Spec.Service(svc.Name) == nil)
		running := svc.Grant != nil && (svc.Grant.Phase == PhaseRunning || svc.Grant.Phase == PhasePromoted) && !svc.movePending()
		// the leader wakes up when the cluster manager claims it
		managed := s.managed() && svc.Grant == nil
		if !stopped && !running && !managed {
			return false
		}
	}
	return true
}

// Open reports whether the fence is not confirmed yet.
func (f Fence) Open() bool { return f.State == FenceRequested || f.State == FenceFailed }

// Maintenance describes maintenance mode. It suspends failover, moves and fencing for a limited
// time. Leases are not enforced on holders that have accepted it.
type Maintenance struct {
	On     bool
	End    Time
	Reason string
	// End plus one lease: until then a holder that accepted it may run without a lease (I5)
	LeaselessUntil Time
	// boots that it was offered to and that have not confirmed its end
	Accepted map[NodeName]BootID
	// ManagerSuspended: the cluster manager is suspended too, and has not been resumed yet.
	ManagerSuspended bool `json:",omitempty"`
}

// Request is what an operator or Pacemaker requested. It is committed before anything is done for
// it.
type Request struct {
	ID      uint64
	Kind    RequestKind
	Service ServiceName
	Node    NodeName
	BootID  BootID // of a fence: the node's boot at the time of the request
	By      string // who requested it, as text
	At      Time
	For     time.Duration
	State   RequestState
	Answer  string // progress or result, as text
	Token   string // random value of the client
	Closed  Time
}

// RequestKind is the requested action.
type RequestKind string

// The kinds of request, and the fields that each one uses.
const (
	RequestSwitchover     RequestKind = "switchover" // Service, Node (destination, may be empty)
	RequestFailover       RequestKind = "failover"   // Service, Node (destination, may be empty)
	RequestDrain          RequestKind = "drain"      // Node
	RequestUndrain        RequestKind = "undrain"    // Node
	RequestMaintenance    RequestKind = "maintenance-on"
	RequestMaintenanceOff RequestKind = "maintenance-off"
	RequestFence          RequestKind = "fence" // Node
	// Node, which an operator has confirmed to be off
	RequestFenceConfirm RequestKind = "fence-confirm"
	RequestStart        RequestKind = "start"   // Service
	RequestStop         RequestKind = "stop"    // Service
	RequestRestart      RequestKind = "restart" // Service
	// Service, whose front-end makes the request, and Node, which may also be a standalone host
	RequestHostFence RequestKind = "host-fence"
	// Service, whose image has an order to roll back
	RequestRollback RequestKind = "rollback"
)

// RequestState is the state of a request.
type RequestState string

// The states of a request.
const (
	RequestOpen    RequestState = "open"
	RequestDone    RequestState = "done"
	RequestRefused RequestState = "refused"
	RequestFailed  RequestState = "failed"
)

package core

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Spec is the cluster document in the form that core uses. pkg/config validates it. Every member
// has the same one.
type Spec struct {
	Cluster  string
	Manager  Manager
	Timing   Timing
	Fencing  Policy // the default for services
	Nodes    []NodeSpec
	Services []ServiceSpec
	// ClientScope: a node counts as fenced for Pacemaker if only its storage clients are cut off.
	// That requires that Pacemaker runs nothing but keepone's resources there.
	ClientScope bool
	// PowerOffsPerHour is how many nodes may be powered off within an hour without a request of an
	// operator. 0: DefaultPowerOffLimit.
	PowerOffsPerHour int `json:",omitempty"`
	// PowerOn: switch on a node again that keepone powered off without a request.
	PowerOn bool         `json:",omitempty"`
	Notify  []NotifySpec `json:",omitempty"`
	Hosts   []HostSpec   `json:",omitempty"` // standalone hosts
	// HeartbeatURL is called every minute while the cluster is healthy. Sealed; empty: none.
	HeartbeatURL string     `json:",omitempty"`
	Power        *PowerSpec `json:",omitempty"` // nil: keepone reads no UPS
}

// PowerSpec configures what the cluster does on battery power. No decision of this package depends on it.
type PowerSpec struct {
	UPSes       []UPSSpec
	Shed        []NodeName // may be switched off on battery, in this order
	ShedAfter   time.Duration
	LowBelow    int           // per cent of charge at which a battery counts as low, also if its UPS does not say so
	StartAbove  int           // per cent of charge that a start needs
	GuestsLimit time.Duration // for the shutdown of the virtual machines
	// ShedGuestsBelow is the priority below which VMs are shut down after ShedAfter on battery. nil: none is.
	ShedGuestsBelow *int `json:",omitempty"`

	// LowAfter is the time on battery after which a battery counts as low. 0: the time does not matter.
	LowAfter time.Duration `json:",omitempty"`
	// LowRuntime is the remaining runtime below which a battery counts as low. 0: the runtime does not matter.
	LowRuntime time.Duration `json:",omitempty"`
	// LowDelay is how long a UPS must report a low battery before that counts. 0: DefaultLowDelay.
	LowDelay time.Duration `json:",omitempty"`
}

// DefaultLowDelay outlasts the dip in charge that some UPSes report when they take over the load.
const DefaultLowDelay = 5 * time.Second

// EffectiveLowDelay returns LowDelay, or its default.
func (p *PowerSpec) EffectiveLowDelay() time.Duration {
	if p.LowDelay == 0 {
		return DefaultLowDelay
	}
	return p.LowDelay
}

// UPSSpec describes a UPS that a Network UPS Tools server monitors.
type UPSSpec struct {
	Name     string
	Address  string     // host:port of upsd
	Nodes    []NodeName // that it feeds; empty: all
	User     string     // empty: keepone only reads
	Password string     // sealed
}

// Feeds reports whether the UPS feeds a node.
func (u UPSSpec) Feeds(node NodeName) bool {
	return len(u.Nodes) == 0 || slices.Contains(u.Nodes, node)
}

// Manager is the program that starts and stops services.
type Manager string

// The supported managers.
const (
	ManagerKeepone   Manager = "keepone"
	ManagerPacemaker Manager = "pacemaker"
)

// ElectionAttribute returns the name of the node attribute that Pacemaker's location rule reads. It
// is 1 or more if the node has the service's grant or could get it. The service must not run on a
// node where it is lower or not defined.
func ElectionAttribute(service ServiceName) string { return "keepone-" + string(service) }

// Timing contains the intervals and timeouts of failure detection and leases. pkg/config validates them.
type Timing struct {
	Heartbeat time.Duration // between two heartbeats of a guard on each link
	// silence after which a node is suspect, and the leader looks for signs of life
	Suspect time.Duration
	// a holder pauses its services this long after it sent its last acknowledged heartbeat
	Lease time.Duration
	// extra time before the leader considers a lease ended, for clock rates and scheduling
	LeaseMargin  time.Duration
	Down         time.Duration // silence after which a fence may be ordered
	RaftElection time.Duration // Raft's heartbeat and election timeout
	OffReadings  time.Duration // between the two readings of off that make a bmc-off proof
}

// AckInterval returns how often the leader acknowledges heartbeats. A lease counts from when its
// heartbeat was sent. If the leader is lost, at least five sixths of the lease less one heartbeat
// remain. An election takes less, see pkg/config.
func (t Timing) AckInterval() time.Duration { return t.Lease / 6 }

// HeardWithin returns for how long after its last heartbeat a report lists a node as heard.
func (t Timing) HeardWithin() time.Duration { return t.Suspect / 2 }

// Late returns the silence after which a reading of "off" counts: two heartbeats were missed
// on every link. Nothing else follows from such a short silence.
func (t Timing) Late() time.Duration { return min(2*t.Heartbeat+t.Heartbeat/4, t.Suspect) }

// OfHosts returns the timing for the guards of standalone hosts. They send heartbeats less often, because they keep no
// lease and there may be a hundred of them.
func (t Timing) OfHosts() Timing {
	t.Heartbeat = max(t.Heartbeat, 500*time.Millisecond)
	t.Suspect = max(t.Suspect, 3*t.Heartbeat)
	t.Down, t.Lease = max(t.Down, t.Suspect), max(t.Lease, t.Heartbeat)
	return t
}

// NodeSpec describes one member in the cluster document.
type NodeSpec struct {
	Name    NodeName
	Links   []netip.Addr // one address for each link, preferred one first
	Witness bool         // votes, but never gets a grant
	BMC     *BMCSpec     // nil: no BMC
	// HostName is the node's name in OpenNebula, if it is neither Name nor a link's address.
	HostName string `json:",omitempty"`
	// WakeOnLAN is the MAC address of a network card that starts the node. Empty: the node has none.
	WakeOnLAN string `json:",omitempty"`
}

// BMCSpec describes how to reach a node's BMC. Only a member's key decrypts the sealed password.
type BMCSpec struct {
	Address     string // host or host:port
	User        string
	Password    string // sealed: "sealed:..."
	CipherSuite int    // IPMI 2.0 cipher suite ID, usually 3 or 17
	GUID        string // system GUID that the BMC must report; empty: not checked
	Key         string `json:",omitempty"` // K_g, sealed; empty: the BMC has none
	// Devices cut the power if the BMC does not. Without an Address there are only these.
	Devices []FenceDevice `json:",omitempty"`
}

// FenceDevice is a device that an agent of the package fence-agents drives.
type FenceDevice struct {
	Agent   string
	Options map[string]string // secret values are sealed
	// Level: devices of one level must all be off, and a level is used if those before it fail.
	Level  int
	Limit  time.Duration // of one call
	Tested bool          `json:",omitempty"` // an operator has seen that it cuts the power of this machine
	// NeverSuspended means that an operator has ruled out that the machine is suspended, see OffMayBeSuspended.
	NeverSuspended bool `json:",omitempty"`
}

// TellsIdentity reports whether the device can report the system UUID of its machine.
func (d FenceDevice) TellsIdentity() bool { return d.Agent == "fence_redfish" }

// IdentifiedDevice returns the index of the device to which GUID applies, or -1 if that is the BMC or none.
func (b BMCSpec) IdentifiedDevice() int {
	if b.Address != "" {
		return -1
	}
	return slices.IndexFunc(b.Devices, FenceDevice.TellsIdentity)
}

// WithoutSecrets returns a copy without password, key and options.
func (b BMCSpec) WithoutSecrets() *BMCSpec {
	b.Password = ""
	b.Key = ""
	b.Devices = slices.Clone(b.Devices)
	for i := range b.Devices {
		b.Devices[i].Options = nil
	}
	return &b
}

// ServiceSpec describes one service in the cluster document.
type ServiceSpec struct {
	Name       ServiceName
	Volume     VolumeSpec
	Network    NetworkSpec
	Probes     []ProbeSpec
	Nodes      []NodeName // nodes that may run it; empty: every node that is not a witness
	Prefer     []NodeName // preferred nodes, best first
	Policy     *Policy    // nil: the default policy
	Restart    RestartSpec
	StartLimit time.Duration // timeout of one activation
	StopLimit  time.Duration // timeout of a clean stop; then its processes are killed
	// MoveAfter is how long the holder may be without the service's network before the service moves.
	// 0: DefaultMoveAfter.
	MoveAfter time.Duration `json:",omitempty"`
	Backup    BackupSpec    `json:",omitzero"`
	// Reconcile is ReconcileAuto, ReconcileReport or empty, see State.RepairsItself.
	Reconcile string      `json:",omitempty"`
	Guests    GuestsSpec  `json:",omitzero"`
	Shares    []ShareSpec `json:",omitempty"`
}

// VolumeSpec describes the RBD image or the LUN with a service's container.
type VolumeSpec struct {
	Pool      string
	Namespace string
	Image     string
	FS        string       // ext4 or xfs
	Mapper    string       // MapperKernel, MapperLibrary or MapperAuto
	Cache     CacheSpec    `json:",omitzero"`
	Snapshots SnapshotSpec `json:",omitzero"`
	// LUN begins with LUNPrefix or SCSIPrefix. A volume on it has only FS and Owner, and if it is Thin, Snapshots.
	LUN   string `json:",omitempty"`
	Owner string `json:",omitempty"` // cluster/service, for the keys of its reservations
	Thin  bool   `json:",omitempty"` // a new volume is a thin volume of LVM
}

// The clients that can map an RBD image.
const (
	MapperKernel  = "krbd"
	MapperLibrary = "librbd"
	MapperAuto    = "auto" // each node uses its kernel's client if that works there, and otherwise the library
)

// HasSnapshots is false for a plain volume on a LUN.
func (v VolumeSpec) HasSnapshots() bool { return v.LUN == "" || v.Thin }

// LUNPrefix is followed by the LUN's world wide name, in hexadecimal digits.
const LUNPrefix = "/dev/disk/by-id/wwn-0x"

// SCSIPrefix begins the name of a LUN that has no world wide name. It is followed by 2 and the digits of an EUI-64,
// or by 1 and a T10 vendor identifier.
const SCSIPrefix = "/dev/disk/by-id/scsi-"

// WWN returns the digits of the LUN's world wide name, or "" if it has none.
func (v VolumeSpec) WWN() string {
	if v.hasSCSIName() {
		return ""
	}
	return strings.TrimPrefix(v.LUN, LUNPrefix)
}

func (v VolumeSpec) hasSCSIName() bool { return strings.HasPrefix(v.LUN, SCSIPrefix) }

// UsesCeph reports whether keepone queries Ceph. It returns false if there are services, and all of them are on LUNs.
func (s *Spec) UsesCeph() bool {
	return len(s.Services) == 0 || slices.ContainsFunc(s.Services, func(svc ServiceSpec) bool { return svc.Volume.LUN == "" })
}

// SnapshotSpec is how many snapshots of each kind are kept. 0: none is taken.
type SnapshotSpec struct {
	Hourly, Daily, Weekly int
}

// ScheduledSnapshots is how many snapshots the schedules of one volume may keep in all. The kernel maps
// no image with more than 510. The rest is for manual ones, upgrades, rollbacks and backups.
const ScheduledSnapshots = 350

// Name returns the image as Ceph's commands take it, or the name of the LUN.
func (v VolumeSpec) Name() string {
	if v.LUN != "" {
		return strings.TrimPrefix(v.LUN, "/dev/disk/by-id/")
	}
	if v.Namespace != "" {
		return v.Pool + "/" + v.Namespace + "/" + v.Image
	}
	return v.Pool + "/" + v.Image
}

// CacheSpec describes a cache of a volume on the holder's local disk. Every write is in the image
// before it is acknowledged.
type CacheSpec struct {
	Group string // LVM volume group with the same name on every node that has one; empty: no cache
	Size  uint64 // bytes
}

// NetworkSpec describes the container's network interface.
type NetworkSpec struct {
	Bridge    string
	MAC       string
	Addresses []netip.Prefix
	Gateway   netip.Addr
	// VLAN is the ID with which the bridge tags the container's frames. 0: the bridge's default for a new port.
	VLAN int `json:",omitempty"`
}

// ProbeSpec describes a health check of a service.
type ProbeSpec struct {
	Kind     string // tcp, http, opennebula, raftstatus, exec
	Port     int
	Path     string
	Command  []string
	User     string
	Password string // sealed
	Interval time.Duration
	Timeout  time.Duration
	Failures int // failures in a row until the service counts as failed
	// empty: restart the service; ActionWarn: only report a problem
	Action string `json:",omitempty"`
}

// ActionWarn is the action of a probe whose failure is only reported.
const ActionWarn = "warn"

// DefaultProbeFailures is the default of ProbeSpec.Failures. With this value, a service that does not respond at
// all gets more time, see pkg/node/agent.
const DefaultProbeFailures = 3

// WarnOnly reports whether a failure of the probe is only reported and does not restart the
// service.
func (p ProbeSpec) WarnOnly() bool { return p.Action == ActionWarn }

// Label returns the name of the probe in messages and metrics: http:2616/path, exec:/bin/check.
func (p ProbeSpec) Label() string {
	if len(p.Command) > 0 {
		return p.Kind + ":" + p.Command[0]
	}
	return fmt.Sprintf("%s:%d%s", p.Kind, p.Port, strings.TrimSuffix(p.Path, "/"))
}

// WithProbes returns the service with only those probes for which WarnOnly returns warnOnly.
func (s ServiceSpec) WithProbes(warnOnly bool) ServiceSpec {
	s.Probes = slices.DeleteFunc(slices.Clone(s.Probes), func(p ProbeSpec) bool { return p.WarnOnly() != warnOnly })
	return s
}

// ProbeCause is the reason why a probe fails.
type ProbeCause string

// The causes. docs/reference/settings.md has the time after which each one restarts the service.
const (
	ProbeRefused ProbeCause = "refused" // connection refused
	ProbeTimeout ProbeCause = "timeout" // no response in time; the service may be healthy
	// the response reports a problem, or is that of another program
	ProbeWrongAnswer ProbeCause = "wrong answer"
	// the service responded and refused the login: it is healthy, the document's password is wrong
	ProbeLogin ProbeCause = "login"
)

// FailedProbe is a failing probe, as the daemon of the holder reports it.
type FailedProbe struct {
	Probe    string // see ProbeSpec.Label
	Cause    ProbeCause
	Reason   string
	For      time.Duration // since it last passed
	WarnOnly bool          `json:",omitempty"` // the service is not restarted for it
	// unit that the container's init is starting or stopping; the restart waits for it
	WaitsForUnit string `json:",omitempty"`
	// an operator's work in the container; the restart waits for it
	WaitsForWork Work `json:",omitzero"`
	// the volume does not respond, and a restart would not help
	WaitsForStorage bool `json:",omitempty"`
}

// RestartSpec limits restarts on the same node.
type RestartSpec struct {
	Failures   int           // failures within Window after which the service moves to another node
	Window     time.Duration // also how long a node is avoided after a failure
	Backoff    time.Duration // before the second restart; doubles
	MaxBackoff time.Duration
}

// Node returns the spec of the node, or nil.
func (s *Spec) Node(name NodeName) *NodeSpec {
	for i := range s.Nodes {
		if s.Nodes[i].Name == name {
			return &s.Nodes[i]
		}
	}
	return nil
}

// Service returns the spec of the service, or nil.
func (s *Spec) Service(name ServiceName) *ServiceSpec {
	for i := range s.Services {
		if s.Services[i].Name == name {
			return &s.Services[i]
		}
	}
	return nil
}

// PolicyOf returns the fencing policy of a service.
func (s *Spec) PolicyOf(name ServiceName) Policy {
	if svc := s.Service(name); svc != nil && svc.Policy != nil {
		return *svc.Policy
	}
	return s.Fencing
}

// MayHold reports whether the cluster document allows the node to run the service.
func (s *Spec) MayHold(node NodeName, name ServiceName) bool {
	svc, n := s.Service(name), s.Node(node)
	if svc == nil || n == nil || n.Witness {
		return false
	}
	return len(svc.Nodes) == 0 || slices.Contains(svc.Nodes, node)
}

// ServiceRefusingClientScope returns a service whose fencing policy does not accept a storage proof
// alone, or "".
func (s *Spec) ServiceRefusingClientScope() ServiceName {
	for _, svc := range s.Services {
		policy := s.PolicyOf(svc.Name)
		oneProofIsEnough := policy.Require == RequireAny || len(policy.Proofs) == 1
		if !slices.Contains(policy.Proofs, ProofStorage) || !oneProofIsEnough {
			return svc.Name
		}
	}
	return ""
}

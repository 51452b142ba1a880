package config

import (
	"crypto/sha256"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// The limits of a document.
const (
	maxNodes       = 15
	maxServices    = 32 // a heartbeat has all of them in one packet
	maxDuration    = 24 * time.Hour
	maxNodeName    = 63
	maxBMCPassword = 20 // IPMI 2.0 §22.30
	// With the prefix "ko-" it is the name of a network interface, which has at most 15 bytes.
	maxServiceName = 12
)

// DefaultTiming returns the defaults of [timing].
func DefaultTiming() core.Timing {
	return core.Timing{
		Heartbeat: 200 * time.Millisecond,
		Suspect:   time.Second,
		Lease:     3 * time.Second,
		// The guard must stop the service within this time after the end of the lease. It covers
		// two clocks that drift apart by 500 ppm each (3 ms in 3 s), a late wake-up of the guard on
		// a busy machine, and the freeze and kill of the container's cgroup, measured at up to 70
		// ms.
		LeaseMargin:  300 * time.Millisecond,
		Down:         3 * time.Second,
		RaftElection: 400 * time.Millisecond,
		OffReadings:  100 * time.Millisecond,
	}
}

// DefaultPolicy returns the default fencing policy.
func DefaultPolicy() core.Policy {
	return core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}}
}

// StrictPolicy returns the policy "strict". It does not accept the proof storage alone. Either the
// node is off, or its watchdog has ended the service and its storage client is cut off.
func StrictPolicy() core.Policy {
	return core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofWatchdog}}
}

// DefaultRestart returns the defaults of [service.restart].
func DefaultRestart() core.RestartSpec {
	return core.RestartSpec{Failures: 3, Window: 10 * time.Minute, Backoff: time.Second, MaxBackoff: 30 * time.Second}
}

// document is a cluster document with the positions of its parts.
type document struct {
	root             section
	cluster          string
	manager          core.Manager
	timing           core.Timing
	fencing          core.Policy
	clientScope      bool // [pacemaker] client_scope
	powerOffsPerHour int
	powerOn          bool
	heartbeatURL     string
	notify           []notifyPart
	power            powerPart
	nodes            []nodePart
	hosts            []hostPart
	services         []servicePart
}

type nodePart struct {
	core.NodeSpec
	at    section
	links []textAt
}

type servicePart struct {
	core.ServiceSpec
	at section
}

func (d document) spec() core.Spec {
	spec := core.Spec{Cluster: d.cluster, Manager: d.manager, Timing: d.timing, Fencing: d.fencing, ClientScope: d.clientScope, PowerOffsPerHour: d.powerOffsPerHour, PowerOn: d.powerOn, HeartbeatURL: d.heartbeatURL, Power: d.power.PowerSpec}
	for _, target := range d.notify {
		spec.Notify = append(spec.Notify, target.NotifySpec)
	}
	for _, node := range d.nodes {
		spec.Nodes = append(spec.Nodes, node.NodeSpec)
	}
	for _, host := range d.hosts {
		spec.Hosts = append(spec.Hosts, host.HostSpec)
	}
	for _, service := range d.services {
		spec.Services = append(spec.Services, service.ServiceSpec)
	}
	return spec
}

func readDocument(r *reader) document {
	root := r.section()
	doc := document{
		root:    root,
		cluster: root.label("cluster", maxNodeName),
		manager: core.Manager(root.oneOf("manager", string(core.ManagerKeepone),
			string(core.ManagerKeepone), string(core.ManagerPacemaker))),
		timing:  readTiming(root.table("timing")),
		fencing: DefaultPolicy(),
	}
	if root.has("shots_per_hour") {
		doc.powerOffsPerHour = root.number("shots_per_hour", core.DefaultPowerOffLimit, 1, 100)
	}
	if doc.powerOn = root.boolean("power_on"); doc.powerOn && doc.manager == core.ManagerPacemaker {
		root.problem("power_on", `power_on can't be used with manager = "pacemaker": leave it out. Pacemaker's stonith-action decides whether a fenced node is powered on`)
	}
	if root.has("fencing") {
		doc.fencing = readPolicy(root.table("fencing"))
	}
	if root.has("pacemaker") {
		at := root.table("pacemaker")
		doc.clientScope = at.boolean("client_scope")
		at.checkUnknownKeys()
	}
	doc.heartbeatURL, doc.power = readHeartbeatURL(root), readBatteries(root)
	for _, at := range root.list("notify") {
		doc.notify = append(doc.notify, readNotify(at))
	}
	for _, at := range root.list("node") {
		doc.nodes = append(doc.nodes, readNode(at))
	}
	for _, at := range root.list("host") {
		doc.hosts = append(doc.hosts, readHost(at))
	}
	for _, at := range root.list("service") {
		doc.services = append(doc.services, readService(at, doc.cluster))
	}
	root.checkUnknownKeys()
	return doc
}

func readTiming(s section) core.Timing {
	t := DefaultTiming()
	for _, d := range timingKeys(&t) {
		*d.value = s.duration(d.key, *d.value)
	}
	return t
}

// timingKey is one duration of [timing].
type timingKey struct {
	key   string
	value *time.Duration
}

func timingKeys(t *core.Timing) []timingKey {
	return []timingKey{
		{"heartbeat", &t.Heartbeat},
		{"suspect", &t.Suspect},
		{"lease", &t.Lease},
		{"lease_margin", &t.LeaseMargin},
		{"down", &t.Down},
		{"raft_election", &t.RaftElection},
		{"off_readings", &t.OffReadings},
	}
}

// readPolicy reads [fencing] or [service.fencing]: the name of a preset, or require and proofs.
func readPolicy(s section) core.Policy {
	policy := DefaultPolicy()
	if s.oneOf("policy", "default", "default", "strict") == "strict" {
		policy = StrictPolicy()
	}
	if s.has("policy") && (s.has("require") || s.has("proofs")) {
		s.problem("policy", fmt.Sprintf("%s is a preset: leave out either policy, or require and proofs", s.fullKey("policy")))
	}
	policy.Require = core.Require(s.oneOf("require", string(policy.Require), string(core.RequireAny), string(core.RequireAll)))
	if s.has("proofs") {
		policy.Proofs = readProofs(s)
	}
	policy.FenceableOnly = s.boolean("fenceable_only")
	return policy
}

func readProofs(s section) []core.ProofKind {
	var proofs []core.ProofKind
	seen := map[string]bool{}
	for _, p := range s.texts("proofs") {
		switch kind := core.ProofKind(p.text); {
		case seen[p.text]:
			s.r.add(p.place, "%s has %s twice", s.fullKey("proofs"), p.text)
		case kind == core.ProofBMCOff || kind == core.ProofStorage || kind == core.ProofWatchdog:
			proofs = append(proofs, kind)
		case kind == core.ProofRebooted || kind == core.ProofHuman:
			s.r.add(p.place, "%s: %s always counts, so leave it out", s.fullKey("proofs"), kind)
		default:
			s.r.add(p.place, "%s: unknown proof %q: it must be bmc-off, storage or watchdog", s.fullKey("proofs"), p.text)
		}
		seen[p.text] = true
	}
	if len(seen) == 0 {
		s.problem("proofs", fmt.Sprintf("%s is empty: after the loss of its node a service could never start again", s.fullKey("proofs")))
	}
	return proofs
}

func readNode(s section) nodePart {
	part := nodePart{at: s, links: s.texts("links")}
	part.Name = core.NodeName(s.label("name", maxNodeName))
	part.Links = s.addrs("links")
	part.Witness = s.boolean("witness")
	part.HostName = s.str("host_name", "")
	part.WakeOnLAN = readWakeOnLAN(s)
	part.BMC = readPower(s)
	return part
}

func readBMCAddress(s section) string {
	address := s.required("address", "10.0.9.1")
	host := address
	if h, _, err := net.SplitHostPort(address); err == nil {
		host = h
	}
	if address != "" && (host == "" || !hostName(host)) {
		s.problem("address", fmt.Sprintf("%s is %q: it must be a host or host:port", s.fullKey("address"), address))
	}
	return address
}

// readCipherSuite accepts only suites with which a BMC signs and encrypts. With the others, any
// machine on the network could report a node as off (I3).
func readCipherSuite(s section) int {
	suite := s.number("cipher_suite", 3, 0, 17)
	if suite != 3 && suite != 8 && suite != 17 {
		s.problem("cipher_suite", fmt.Sprintf("%s is %d: it must be 3, 8 or 17. With the others, any machine on the network could answer as the BMC",
			s.fullKey("cipher_suite"), suite))
	}
	return suite
}

func hostName(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	for _, c := range []byte(host) {
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '.') {
			return false
		}
	}
	return true
}

// deriveMAC returns the default MAC address of a service: unicast and locally administered. It
// depends only on the two names, so it stays the same when the service moves.
func deriveMAC(cluster, service string) string {
	sum := sha256.Sum256([]byte("keepone mac\x00" + cluster + "\x00" + service))
	address := net.HardwareAddr(sum[:6])
	address[0] = address[0]&^0x01 | 0x02
	return address.String()
}

package core

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// HostSpec is a standalone host, one [[host]] of the cluster document: a KVM host that is not a member of the
// cluster. keepone can power it off for a front-end.
type HostSpec struct {
	Name     NodeName
	HostName string   `json:",omitempty"` // in OpenNebula, if it is not Name
	BMC      *BMCSpec // never nil
}

// TableHostGuards has a row for each host on which keepone-guard is installed, by its name.
const TableHostGuards TableName = "host-guards"

// TableOpenNebulaSetups has a row for each front-end that `keepone opennebula setup` has configured.
const TableOpenNebulaSetups TableName = "opennebula-setups"

// Host returns the standalone host with this name, or nil.
func (s *Spec) Host(name NodeName) *HostSpec {
	for i := range s.Hosts {
		if s.Hosts[i].Name == name {
			return &s.Hosts[i]
		}
	}
	return nil
}

// hasMachine reports whether the name is that of a member or of a standalone host.
func (s *State) hasMachine(name NodeName) bool {
	_, member := s.Nodes[name]
	return member || s.Spec.Host(name) != nil
}

// Machines returns all machines that may have a BMC: the nodes, followed by the standalone hosts, which have no links.
func (s *Spec) Machines() []NodeSpec {
	all := slices.Clone(s.Nodes)
	for _, host := range s.Hosts {
		all = append(all, host.asMachine())
	}
	return all
}

func (h HostSpec) asMachine() NodeSpec {
	return NodeSpec{Name: h.Name, HostName: h.HostName, BMC: h.BMC}
}

// Machine returns a copy of the node or host, or nil.
func (s *Spec) Machine(name NodeName) *NodeSpec {
	if node := s.Node(name); node != nil {
		machine := *node
		return &machine
	}
	if host := s.Host(name); host != nil {
		machine := host.asMachine()
		return &machine
	}
	return nil
}

// MachineOf returns the node or host that OpenNebula knows by this name: a host name, with or without
// its domain, or an address on a link.
func (s *Spec) MachineOf(hostName string) (NodeName, bool) {
	machines := s.Machines()
	for _, m := range machines { // a configured host name takes precedence
		if m.HostName != "" && strings.EqualFold(m.HostName, hostName) {
			return m.Name, true
		}
	}
	address, _ := netip.ParseAddr(hostName)
	name := NodeFromHostName(hostName)
	for _, m := range machines {
		matchesName := m.HostName == "" && m.Name == name
		matchesLink := address.IsValid() && slices.Contains(m.Links, address.Unmap())
		if matchesName || matchesLink {
			return m.Name, true
		}
	}
	return "", false
}

// The values of ServiceSpec.Reconcile.
const (
	ReconcileAuto   = "auto"   // keepone repairs OpenNebula's state after each failure
	ReconcileReport = "report" // keepone only lists the repairs
)

// RepairsItself reports whether keepone makes the safe repairs in a front-end without a request.
func (s *State) RepairsItself(spec ServiceSpec) bool {
	if spec.Reconcile == "" {
		return s.Level >= LevelSafeDefaults
	}
	return spec.Reconcile == ReconcileAuto
}

// GuestsSpec configures how the VMs of a front-end's lost host are restarted. A zero field means the default.
type GuestsSpec struct {
	ByHook        bool          `json:",omitempty"` // keepone leaves that to OpenNebula's host hook
	After         time.Duration `json:",omitempty"` // silence after which a host with virtual machines is powered off
	StartsPerHost int           `json:",omitempty"` // at the same time; the restart derives its default from each host's size
	// NoStorageFence means that the VMs of a host whose fence devices do not respond wait for an operator.
	NoStorageFence bool `json:",omitempty"`
	// NoCrashRestart means that a VM whose process dies on a healthy host is only reported.
	NoCrashRestart bool `json:",omitempty"`
	// NoAutoSetup means that only an operator runs the setup of the front-end.
	NoAutoSetup bool `json:",omitempty" level:"21"`
}

// The defaults of GuestsSpec.
const (
	// DefaultGuestsAfter outlasts spanning tree, which blocks a port for 30 to 50 s.
	DefaultGuestsAfter   = time.Minute
	DefaultStartsPerHost = 4
)

// GuestsAfter returns how long one silent machine is left alone for a front-end. Without a service it returns the longest
// time of all front-ends.
func (s *State) GuestsAfter(service ServiceName) time.Duration {
	byDefault := s.defaultGuestsAfter()
	if spec := s.Spec.Service(service); spec != nil {
		return cmp.Or(spec.Guests.After, byDefault)
	}
	var longest time.Duration
	for _, spec := range s.Spec.Services {
		if spec.IsFrontEnd() || spec.Guests.After != 0 {
			longest = max(longest, cmp.Or(spec.Guests.After, byDefault))
		}
	}
	return cmp.Or(longest, byDefault)
}

// keepGuestsAfter stores values of guests_after that are in the cluster document, but missing from Spec.
func (n *nextState) keepGuestsAfter(values map[ServiceName]time.Duration) {
	n.Spec.Services = slices.Clone(n.Spec.Services)
	for i, spec := range n.Spec.Services {
		n.Spec.Services[i].Guests.After = cmp.Or(spec.Guests.After, values[spec.Name])
	}
}

// WithDefaults returns the settings with a value in each field.
func (g GuestsSpec) WithDefaults() GuestsSpec {
	g.After = cmp.Or(g.After, DefaultGuestsAfter)
	g.StartsPerHost = cmp.Or(g.StartsPerHost, DefaultStartsPerHost)
	return g
}

// Software returns a name for the software in the service's container, for messages. Phases.Probe is its start time.
func (s *Spec) Software(service ServiceName) string {
	if spec := s.Service(service); spec != nil && spec.IsFrontEnd() {
		return "OpenNebula"
	}
	return "the service"
}

// hostBootPrefix is the prefix of the BootID in a fence of a standalone host. The host's real boots are unknown,
// so each fence gets a BootID of its own.
const hostBootPrefix = "host:"

// hostBootOf returns the BootID for a request to fence such a host. Requests that are open at the same
// time share it, so that the host is powered off once.
func (n *nextState) hostBootOf(r Request) BootID {
	for _, f := range n.Fences {
		if f.Node == r.Node && f.BootID.isStandaloneHost() && f.Open() {
			return f.BootID
		}
	}
	for _, open := range n.Requests {
		isForSameHost := open.Node == r.Node && open.BootID.isStandaloneHost()
		// I3: a proof from before this request does not show that the host is off now.
		if isForSameHost && open.State == RequestOpen && len(n.proofs(open.BootID)) == 0 {
			return open.BootID
		}
	}
	return BootID(fmt.Sprintf("%s%s:%d", hostBootPrefix, r.Node, r.ID))
}

// isStandaloneHost reports whether the BootID belongs to a fence of a standalone host.
func (b BootID) isStandaloneHost() bool { return strings.HasPrefix(string(b), hostBootPrefix) }

// fencesHost reports whether the request is to fence a standalone host. Pacemaker fences only members.
func (s *State) fencesHost(r Request) bool {
	isConfirmation := r.Kind == RequestFenceConfirm && s.Level >= LevelSafeDefaults
	byOperator := isConfirmation || (r.Kind == RequestFence && !r.byManager())
	return (byOperator || r.Kind == RequestHostFence) && s.Spec.Host(r.Node) != nil
}

// OpenHostFence returns the open request of a front-end to fence this node or host.
func (s *State) OpenHostFence(name NodeName) (Request, bool) {
	for _, r := range s.Requests {
		if r.Kind == RequestHostFence && r.Node == name && r.State == RequestOpen {
			return r, true
		}
	}
	return Request{}, false
}

// FencedNode returns the proof that a node is off as a whole. It returns false if a member hears the
// node, or if the proof is refuted.
func (s *State) FencedNode(v View, name NodeName) (Proof, bool) {
	node := s.Nodes[name]
	proof, proven := s.lastNodeProof(node.BootID)
	if !proven || node.State != NodeFenced {
		return proof, false
	}
	// I3: callers restart the node's VMs on this proof, so any later evidence that the node runs overrides it.
	return proof, !s.IsHeard(v, name) && s.Refutation(v, name) == NotRefuted
}

// IsHeard reports whether any member receives heartbeats or reports from the node. For a standalone host, it reports
// whether the leader receives the heartbeats of its guard.
func (s *State) IsHeard(v View, name NodeName) bool { return s.evidenceOfRunning(v, name) != "" }

// evidenceOfRunning returns the evidence that the node or host is running, or "" if there is none. A node without a working
// guard sends no heartbeats, but its daemon still sends reports.
func (s *State) evidenceOfRunning(v View, name NodeName) string {
	switch {
	case v.Nodes[name].Live == LiveOnline, v.Hosts[name].Live == LiveOnline, len(s.heardBy(v, name)) > 0:
		return "keepone receives its heartbeats"
	case v.Nodes[name].OnlyReports:
		return "its keeponed sends reports"
	}
	return ""
}

// isOnlyForFrontEnd reports whether the fence is for the whole node only because a front-end requested
// that.
func (s *State) isOnlyForFrontEnd(f Fence) bool {
	requested := false
	for _, r := range s.Requests {
		if r.demands(f) {
			return false
		}
		if r.Kind == RequestHostFence && r.ID == f.Request {
			requested = true
		}
	}
	return requested && f.WholeNode
}

// demands reports whether r is a request of an operator or of Pacemaker that caused the fence, or waits for it.
func (r Request) demands(f Fence) bool {
	if r.Kind != RequestFence || r.BootID != f.BootID {
		return false
	}
	return r.ID == f.Request || r.State == RequestOpen
}

// checkStillSilent returns an error if a node would be powered off only for a front-end, and is heard.
// The leader may not have withdrawn the fence yet.
func (s *State) checkStillSilent(c StartPowerOff, v View) error {
	for _, f := range s.Fences {
		if f.ID != c.Fence || !s.isOnlyForFrontEnd(f) || s.isGoingDown(f, s.Now) {
			continue
		}
		if sign := s.evidenceOfRunning(v, f.Node); sign != "" {
			return fmt.Errorf("%s, so %s runs: %w", sign, f.Node, ErrRefused)
		}
		if !v.Settled && !f.BootID.isStandaloneHost() {
			return fmt.Errorf("the leader is new and has not received heartbeats from every node yet: %w", ErrRefused)
		}
	}
	return nil
}

// FencedHost returns the proof that confirmed the newest fence of a standalone host. It returns false if a refutation
// is stored. The host may have been powered on since without a stored refutation: only its BMC can tell.
func (s *State) FencedHost(name NodeName) (Proof, bool) {
	if _, member := s.Nodes[name]; member {
		return Proof{}, false
	}
	proof, proven := s.LastProof(name)
	return proof, proven && s.storedRefutation(name, proof) == NotRefuted
}

// SeenOn reports whether the BMC of a machine that sends no heartbeats has reported on since then.
func (v View) SeenOn(name NodeName, since Time) bool {
	for _, node := range v.Nodes {
		if node.Report != nil && node.Report.SeenOn[name] > since {
			return true
		}
	}
	return false
}

// SeenOff reports whether the newest reading of a machine that sends no heartbeats is off. That is no proof.
func (v View) SeenOff(name NodeName) bool { return v.seenOffSince(name, 0) }

// seenOffSince is SeenOff for the readings after a time.
func (v View) seenOffSince(name NodeName, since Time) bool {
	var newest Time
	for _, node := range v.Nodes {
		if node.Report != nil {
			newest = max(newest, node.Report.SeenOff[name])
		}
	}
	return newest > since && !v.SeenOn(name, newest)
}

// HasGuard reports whether keepone-guard is installed on a standalone host.
func (s *State) HasGuard(name NodeName) bool {
	_, has := s.Tables[TableHostGuards][string(name)]
	return has
}

// beginHostFence returns an error if a front-end's request to fence a node or host is not acceptable. The leader
// decides later whether to carry it out.
func (n *nextState) beginHostFence(r Request) error {
	svc, err := n.service(r.Service)
	switch {
	case err != nil:
		return err
	case n.Maintenance.On:
		return fmt.Errorf("%s is not fenced: %w", r.Node, ErrMaintenance)
	case svc.Grant != nil && svc.Grant.Node == r.Node:
		return fmt.Errorf("%s is not fenced, because it runs the front-end that requested the fence: %w", r.Node, ErrRefused)
	}
	if open, ok := n.OpenHostFence(r.Node); ok {
		return fmt.Errorf("request %d to fence %s is open: %w", open.ID, r.Node, ErrRefused)
	}
	return n.beginFence(r)
}

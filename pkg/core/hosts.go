package core

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// HostSpec is a KVM host that does not run keepone, one [[host]] of the cluster document. keepone can
// power it off for a front-end.
type HostSpec struct {
	Name     NodeName
	HostName string   `json:",omitempty"` // in OpenNebula, if it is not Name
	BMC      *BMCSpec // never nil
}

// TableHostGuards has a row for each host on which keepone-guard is installed, by its name.
const TableHostGuards TableName = "host-guards"

// Host returns the host that does not run keepone, or nil.
func (s *Spec) Host(name NodeName) *HostSpec {
	for i := range s.Hosts {
		if s.Hosts[i].Name == name {
			return &s.Hosts[i]
		}
	}
	return nil
}

// Machines returns all machines that may have a BMC: the nodes, and then the hosts that do not run
// keepone, which have no links.
func (s *Spec) Machines() []NodeSpec {
	all := slices.Clone(s.Nodes)
	for _, host := range s.Hosts {
		all = append(all, NodeSpec{Name: host.Name, HostName: host.HostName, BMC: host.BMC})
	}
	return all
}

// Machine returns the node or host, or nil.
func (s *Spec) Machine(name NodeName) *NodeSpec {
	for _, m := range s.Machines() {
		if m.Name == name {
			return &m
		}
	}
	return nil
}

// MachineOf returns the node or host that OpenNebula knows by this name: a host name, with or without
// its domain, or an address on a link.
func (s *Spec) MachineOf(hostName string) (NodeName, bool) {
	machines := s.Machines()
	for _, m := range machines { // a name that was written down wins
		if m.HostName != "" && strings.EqualFold(m.HostName, hostName) {
			return m.Name, true
		}
	}
	address, _ := netip.ParseAddr(hostName)
	name := NodeFromHostName(hostName)
	for _, m := range machines {
		if m.HostName == "" && m.Name == name || address.IsValid() && slices.Contains(m.Links, address.Unmap()) {
			return m.Name, true
		}
	}
	return "", false
}

// usesHosts reports whether the document has a field of hosts.
func (s *Spec) usesHosts() bool {
	return len(s.Hosts) > 0 || slices.ContainsFunc(s.Nodes, func(n NodeSpec) bool { return n.HostName != "" }) ||
		slices.ContainsFunc(s.Services, func(svc ServiceSpec) bool { return svc.Reconcile != "" })
}

// ReconcileAuto is the value of ServiceSpec.Reconcile with which keepone repairs OpenNebula's state
// after each failover by itself.
const ReconcileAuto = "auto"

// GuestsSpec says how the virtual machines of a front-end's lost host start again. A zero field means
// the default.
type GuestsSpec struct {
	ByHook        bool          `json:",omitempty"` // keepone leaves that to OpenNebula's host hook
	After         time.Duration `json:",omitempty"` // silence after which a host with virtual machines is powered off
	StartsPerHost int           `json:",omitempty"` // at the same time
	// NoStorageFence means that the VMs of a host whose fence devices do not respond wait for an operator.
	NoStorageFence bool `json:",omitempty"`
}

// The defaults of GuestsSpec.
const (
	DefaultGuestsAfter   = 15 * time.Second
	DefaultStartsPerHost = 4
)

// WithDefaults returns the settings with a value in each field.
func (g GuestsSpec) WithDefaults() GuestsSpec {
	g.After = cmp.Or(g.After, DefaultGuestsAfter)
	g.StartsPerHost = cmp.Or(g.StartsPerHost, DefaultStartsPerHost)
	return g
}

// disablesStorageFence reports whether a service has storage_fence = false.
func (s *Spec) disablesStorageFence() bool {
	return slices.ContainsFunc(s.Services, func(svc ServiceSpec) bool { return svc.Guests.NoStorageFence })
}

// setsGuests reports whether a service has other values than the defaults.
func (s *Spec) setsGuests() bool {
	return slices.ContainsFunc(s.Services, func(svc ServiceSpec) bool { return svc.Guests != GuestsSpec{} })
}

// IsFrontEnd reports whether the service is a front-end of OpenNebula: it has a probe of oned. Only its
// container may ask keepone to fence hosts.
func (s ServiceSpec) IsFrontEnd() bool {
	return slices.ContainsFunc(s.Probes, func(p ProbeSpec) bool { return p.Kind == "opennebula" || p.Kind == "raftstatus" })
}

// Software returns a name for what starts in the service's container. Its start is Phases.Probe.
func (s *Spec) Software(service ServiceName) string {
	if spec := s.Service(service); spec != nil && spec.IsFrontEnd() {
		return "OpenNebula"
	}
	return "the service"
}

// hostBoot begins the BootID in a fence of a host that does not run keepone. Its boots are not known,
// so each order stands for one.
const hostBoot = "host:"

// hostBootOf returns the BootID for a request to fence such a host. Requests that are open at the same
// time share it, so that the host is powered off once.
func (n *nextState) hostBootOf(r Request) BootID {
	for _, f := range n.Fences {
		if f.Node == r.Node && f.BootID.ofHost() && f.Open() {
			return f.BootID
		}
	}
	for _, open := range n.Requests {
		if open.Node == r.Node && open.BootID.ofHost() && open.State == RequestOpen && len(n.proofs(open.BootID)) == 0 {
			return open.BootID
		}
	}
	return BootID(fmt.Sprintf("%s%s:%d", hostBoot, r.Node, r.ID))
}

// ofHost reports whether it stands for a host that does not run keepone.
func (b BootID) ofHost() bool { return strings.HasPrefix(string(b), hostBoot) }

// fencesHost reports whether the request is to fence a host that does not run keepone. Pacemaker fences
// only members.
func (s *State) fencesHost(r Request) bool {
	return (r.Kind == RequestFence && !r.byManager() || r.Kind == RequestHostFence) && s.Spec.Host(r.Node) != nil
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
	return proof, proven && node.State == NodeFenced && s.signOfRunning(v, name) == "" && s.Refutation(v, name) == NotRefuted
}

// IsHeard reports whether a member hears the node, or the leader the guard of the host.
func (s *State) IsHeard(v View, name NodeName) bool { return s.signOfRunning(v, name) != "" }

// signOfRunning returns how a member hears the node or host, or "" if none does. A node without a working
// guard sends no heartbeats, but its daemon sends reports.
func (s *State) signOfRunning(v View, name NodeName) string {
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
		if r.Kind == RequestFence && r.BootID == f.BootID && (r.ID == f.Request || r.State == RequestOpen) {
			return false
		}
		requested = requested || r.Kind == RequestHostFence && r.ID == f.Request
	}
	return requested && f.WholeNode
}

// checkStillSilent returns an error if a node would be powered off only for a front-end, and is heard.
// The leader may not have withdrawn the fence yet.
func (s *State) checkStillSilent(c StartPowerOff, v View) error {
	for _, f := range s.Fences {
		if f.ID != c.Fence || !s.isOnlyForFrontEnd(f) || s.isGoingDown(f, s.Now) {
			continue
		}
		if sign := s.signOfRunning(v, f.Node); sign != "" {
			return fmt.Errorf("%s, so %s runs: %w", sign, f.Node, ErrRefused)
		}
		if !v.Settled && !f.BootID.ofHost() {
			return fmt.Errorf("the leader is new and has not heard from every node yet: %w", ErrRefused)
		}
	}
	return nil
}

// FencedHost returns the proof that ended the newest fence of a host that does not run keepone. It returns false if
// a refutation is stored. The host may have been switched on since without one: only its BMC can tell.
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
func (v View) SeenOff(name NodeName) bool {
	var newest Time
	for _, node := range v.Nodes {
		if node.Report != nil {
			newest = max(newest, node.Report.SeenOff[name])
		}
	}
	return newest != 0 && !v.SeenOn(name, newest)
}

// HasGuard reports whether keepone-guard is installed on a standalone host.
func (s *State) HasGuard(name NodeName) bool {
	_, has := s.Tables[TableHostGuards][string(name)]
	return has
}

// beginHostFence checks a front-end's request to fence a node or host. The leader decides about it.
func (n *nextState) beginHostFence(r Request) error {
	svc, err := n.service(r.Service)
	switch {
	case err != nil:
		return err
	case n.Maintenance.On:
		return fmt.Errorf("%s is not fenced: %w", r.Node, ErrMaintenance)
	case svc.Grant != nil && svc.Grant.Node == r.Node:
		return fmt.Errorf("%s is not fenced, because it runs the front-end that asks: %w", r.Node, ErrRefused)
	}
	if open, ok := n.OpenHostFence(r.Node); ok {
		return fmt.Errorf("request %d to fence %s is open: %w", open.ID, r.Node, ErrRefused)
	}
	return n.beginFence(r)
}

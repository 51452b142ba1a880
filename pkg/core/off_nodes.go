package core

import (
	"net/netip"
	"slices"
	"strings"
)

// OffNode is a node whose last boot is proven to be off as a whole.
type OffNode struct {
	Name      NodeName
	BootID    BootID
	Since     Time         // of the newest proof
	Addresses []netip.Addr // of its links, and those from which its storage clients came
}

// OffNodes returns the nodes that a BMC or an operator has confirmed to be off, and that have not
// booted since. A node that only lost its storage clients may be up, and is not among them.
func (s *State) OffNodes() []OffNode {
	var off []OffNode
	for _, name := range s.NodeNames() {
		node := s.Nodes[name]
		if node.State != NodeFenced || s.Refutation(View{}, name) == RefutedByHeartbeat {
			continue
		}
		proof, ok := s.lastNodeProof(node.BootID)
		showsPowerOff := proof.Kind == ProofBMCOff || proof.Kind == ProofHuman
		if ok && proof.BootID == node.BootID && showsPowerOff {
			off = append(off, OffNode{Name: name, BootID: node.BootID, Since: proof.At, Addresses: s.AddressesOf(name)})
		}
	}
	return off
}

// DownNodes returns the nodes that are down without a proof, so they may still run. Since is when they were declared down.
func (s *State) DownNodes() []OffNode {
	var down []OffNode
	for _, name := range s.NodeNames() {
		if node := s.Nodes[name]; node.State == NodeDown {
			down = append(down, OffNode{Name: name, BootID: node.BootID, Since: node.Since, Addresses: s.AddressesOf(name)})
		}
	}
	return down
}

// HoldsOrHasLostImage reports whether a node's current boot holds a service on an RBD image, or has lost one that no other node has
// taken over yet.
func (s *State) HoldsOrHasLostImage(name NodeName) bool {
	return slices.ContainsFunc(s.Spec.Services, func(spec ServiceSpec) bool {
		svc := s.Services[spec.Name]
		holds := svc.Grant != nil && svc.Grant.Node == name
		hasLost := slices.ContainsFunc(svc.LostClients, func(c Client) bool { return c.Node == name && c.BootID == s.Nodes[name].BootID })
		return spec.Volume.LUN == "" && (holds || hasLost)
	})
}

// AddressesOf returns the addresses of a node's links, and of the storage clients that State records for the node.
// The two differ if Ceph has a network of its own.
func (s *State) AddressesOf(name NodeName) []netip.Addr {
	var all []netip.Addr
	if node := s.Spec.Node(name); node != nil {
		all = slices.Clone(node.Links)
	}
	for _, svc := range s.Services {
		clients := slices.Clone(svc.LostClients)
		if svc.Grant != nil {
			clients = append(clients, Client{Node: svc.Grant.Node, Addresses: svc.Grant.Clients})
		}
		for _, client := range clients {
			for _, address := range client.Addresses {
				if ip, ok := clientIP(address); ok && client.Node == name {
					all = append(all, ip)
				}
			}
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// clientIP returns the IP address of a storage client, IP:PORT/NONCE.
func clientIP(client string) (netip.Addr, bool) {
	host, _, _ := strings.Cut(client, "/")
	at, err := netip.ParseAddrPort(host)
	return at.Addr().Unmap(), err == nil
}

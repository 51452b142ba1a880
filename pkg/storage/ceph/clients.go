package ceph

import (
	"net/netip"
	"strings"
)

// ImageClients lists the clients that have an RBD image open for writing. An address has the form IP:PORT/NONCE.
type ImageClients struct {
	// Missing means that this Ceph cluster has no such image, or only a read-only mirror of it.
	Missing bool `json:",omitempty"`
	// Watchers have the image open, or had it open less than half a minute ago.
	Watchers []string `json:",omitempty"`
	// Owners have its exclusive lock, which a client takes at its first write and keeps when it dies.
	Owners []string `json:",omitempty"`
	// Responding lists the watchers that have acknowledged a notification.
	Responding []string `json:",omitempty"`
}

// ClientIP returns the IP address of a client, or the zero value if the client's address is malformed.
func ClientIP(client string) netip.Addr {
	address, _, _ := strings.Cut(client, "/")
	at, _ := netip.ParseAddrPort(address)
	return at.Addr().Unmap()
}

// AllClientsAt returns the blocklist entry that matches every present and future client at an IP address.
func AllClientsAt(ip netip.Addr) string { return netip.AddrPortFrom(ip, 0).String() + "/0" }

// HostBlock is a request to cut a host off from Ceph.
type HostBlock struct {
	Addresses []netip.Addr
	// Clients are known clients of the host. Each gets an entry of its own, which stays when the host is released.
	Clients []string `json:",omitempty"`
	// Images are about to be opened elsewhere. Their OSDs must know the entries, and their lock owners at Addresses are
	// added to Clients.
	Images []string `json:",omitempty"`
}

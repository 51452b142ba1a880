package container

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// This file connects to OpenNebula wherever it listens in its container. Behind a TLS proxy that is not the service's address.

// NoteOned records LISTEN_ADDRESS and PORT of a service's oned.conf. The address may be unspecified or invalid.
func (c *Containers) NoteOned(service core.ServiceName, listens netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.oned == nil {
		c.oned = map[core.ServiceName]netip.AddrPort{}
	}
	c.oned[service] = listens
}

// DialOned connects to oned or monitord, for callers that use OpenNebula and don't monitor it. It leaves out Dial's check of the
// bridge, which takes about 20 ms, because the kernel waits for all processors when it closes a packet socket.
func (c *Containers) DialOned(ctx context.Context, service core.ServiceName, network, address string) (net.Conn, error) {
	r, err := release.Load(c.RunDir, service)
	if err != nil {
		return nil, err
	}
	return c.dialOned(ctx, r, network, address)
}

// ProbeOned is Dial for oned.
func (c *Containers) ProbeOned(ctx context.Context, service core.ServiceName, network, address string) (net.Conn, error) {
	return c.dialAndCheck(ctx, service, network, address, c.dialOned)
}

func (c *Containers) dialOned(ctx context.Context, r release.Record, network, address string) (net.Conn, error) {
	usual, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	configured := c.oned[r.Service]
	c.mu.Unlock()
	var first error
	for _, candidate := range OnedAddresses(usual, configured, r.Network.Addresses) {
		conn, err := dialInside(ctx, r, network, candidate.String())
		if err == nil {
			return conn, nil
		}
		if first == nil {
			first = err
		}
		if candidate == usual && !errors.Is(err, unix.ECONNREFUSED) { // the container lacks its address, or has stopped
			return nil, err
		}
	}
	return nil, first
}

// OnedAddresses returns where a daemon of OpenNebula may listen, in the order in which to try that. The configured address
// comes first, because a proxy may have the usual one. The others cover an oned.conf that is unknown, or that oned has not read yet.
func OnedAddresses(usual, configured netip.AddrPort, own []netip.Prefix) []netip.AddrPort {
	var all []netip.AddrPort
	add := func(address netip.Addr, port uint16) {
		if candidate := netip.AddrPortFrom(address, port); !slices.Contains(all, candidate) {
			all = append(all, candidate)
		}
	}
	isForOned := usual.Port() == core.OpenNebulaPort || usual.Port() == configured.Port()
	if isForOned && configured.Port() != 0 {
		address := configured.Addr()
		if !address.IsValid() || address.IsUnspecified() {
			address = usual.Addr()
		}
		add(address, configured.Port())
	}
	add(usual.Addr(), usual.Port())
	add(netip.AddrFrom4([4]byte{127, 0, 0, 1}), usual.Port())
	add(netip.IPv6Loopback(), usual.Port())
	for _, prefix := range own {
		add(prefix.Addr(), usual.Port())
	}
	return all
}

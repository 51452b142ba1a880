package container

import (
	"context"
	"fmt"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/network/segment"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// Dial connects to a service from within its container's network namespace. The node may have no address in the
// service's network. It would then connect through its default gateway, and a lost router would look like a dead
// service. The container's address must also respond on its bridge, or no user could reach it.
func (c *Containers) Dial(ctx context.Context, service core.ServiceName, network, address string) (net.Conn, error) {
	return c.dialAndCheck(ctx, service, network, address, dialInside)
}

type dialFunc func(ctx context.Context, r release.Record, network, address string) (net.Conn, error)

func (c *Containers) dialAndCheck(ctx context.Context, service core.ServiceName, network, address string, dial dialFunc) (net.Conn, error) {
	r, err := release.Load(c.RunDir, service)
	if err != nil {
		return nil, err
	}
	conn, err := dial(ctx, r, network, address)
	if err != nil {
		return nil, err
	}
	if err := answersOnBridge(ctx, segmentOf(r), r.Network.MAC, address); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

func dialInside(ctx context.Context, r release.Record, network, address string) (net.Conn, error) {
	namespace, err := openNetwork(r)
	if err != nil {
		return nil, err
	}
	defer func() { _ = namespace.Close() }()
	return netif.DialInside(ctx, namespace, network, address)
}

// answersOnBridge returns an error if the address, with a port, does not respond on the bridge.
func answersOnBridge(ctx context.Context, s segment.Segment, mac, address string) error {
	at, err := netip.ParseAddrPort(address)
	if err != nil || s.Bridge == "" {
		return err
	}
	answers, err := s.ReachesAt(ctx, at.Addr(), mac)
	if err == nil && !answers {
		err = fmt.Errorf("the container does not respond on bridge %s: %w", s, unix.EHOSTUNREACH)
	}
	return err
}

package container

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/netif"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// Dial connects to a service from within its container's network namespace. The node may have no address in the
// service's network. It would then connect through its default gateway, and a lost router would look like a dead
// service. The container's address must also respond on its bridge, or no user could reach it.
func (c *Containers) Dial(ctx context.Context, service core.ServiceName, network, address string) (net.Conn, error) {
	r, err := release.Load(c.RunDir, service)
	if err != nil {
		return nil, err
	}
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", r.Init.PID))
	if err != nil {
		return nil, fmt.Errorf("the container's init has exited: %w", err)
	}
	defer func() { _ = namespace.Close() }()
	if alive, err := r.Init.Alive(); err != nil || !alive { // another process may have its PID
		return nil, fmt.Errorf("the container's init, process %d, has exited", r.Init.PID)
	}
	conn, err := netif.DialInside(ctx, namespace, network, address)
	if err != nil {
		return nil, err
	}
	if err := answersOnBridge(ctx, r.Network.Bridge, address); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// answersOnBridge returns an error if the address, with a port, does not respond on the bridge.
func answersOnBridge(ctx context.Context, bridge, address string) error {
	at, err := netip.ParseAddrPort(address)
	if err != nil || bridge == "" {
		return err
	}
	answers, err := netif.Reaches(ctx, bridge, at.Addr())
	if err == nil && !answers {
		err = fmt.Errorf("the container does not respond on bridge %s: %w", bridge, unix.EHOSTUNREACH)
	}
	return err
}

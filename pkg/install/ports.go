package install

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/config"
)

// checkPortIsFree refuses a node on which another program listens on keeponed's TCP port. The default is also that of Ceph's radosgw.
func checkPortIsFree(ctx context.Context, node config.NodeFile) error {
	for _, link := range node.Links {
		address := netip.AddrPortFrom(link, node.Ports.API)
		listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address.String())
		if errors.Is(err, syscall.EADDRINUSE) {
			return fmt.Errorf("%w: another program listens on %s, which keeponed needs. `ss -ltnp` names it. Give that program another port, "+
				"or set api in [ports] of the node file before the cluster is created", console.ErrRefused, address)
		}
		if err == nil { // keeponed reports other errors
			_ = listener.Close()
		}
	}
	return nil
}

package install

import (
	"errors"
	"net"
	"net/netip"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/config"
)

func TestPortInUseIsRefused(t *testing.T) {
	gateway, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := netip.MustParseAddrPort(gateway.Addr().String())
	node := config.NodeFile{Links: []netip.Addr{address.Addr()}, Ports: config.Ports{API: address.Port()}}
	if err := checkPortIsFree(t.Context(), node); !errors.Is(err, console.ErrRefused) {
		t.Errorf("got %v", err)
	}
	if err := errors.Join(gateway.Close(), checkPortIsFree(t.Context(), node)); err != nil {
		t.Error(err)
	}
}

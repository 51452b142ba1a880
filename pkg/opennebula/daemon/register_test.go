package daemon

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestClientNeedsAnAddressAndAPassword(t *testing.T) {
	var d plugin.Daemon
	d.Keys = accesstest.Must(pki.Init(t.TempDir(), "n1"))
	d.Containers = &container.Containers{}
	d.Requests = &requests.Server{Cluster: requeststest.Fixed{}}
	service, login := core.ServiceSpec{Name: "one"}, core.ProbeSpec{User: "oneadmin", Password: accesstest.Must(d.Keys.Seal("secret"))}
	if _, err := newClient(&d, service, login); !accesstest.ErrorContains(err, "has no address") {
		t.Errorf("without an address: %v", err)
	}
	service.Network.Addresses = []netip.Prefix{netip.MustParsePrefix("192.0.2.1/24")}
	if _, err := newClient(&d, service, login); err != nil {
		t.Error(err)
	}
	login.Password = "not sealed"
	if _, err := newClient(&d, service, login); !errors.Is(err, pki.ErrSealed) {
		t.Errorf("with an unreadable password: %v", err)
	}
}

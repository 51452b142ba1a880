package leave

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/network/netif"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

// nameOpenRepairs lists what keepone has found in OpenNebula, and will not repair after the departure.
func (d *departure) nameOpenRepairs(before api.Snapshot) {
	for _, own := range before.Facts.Own {
		if left := opennebula.OwnRepairs.Of(own.Extra)[d.Service]; left.Count > 0 {
			d.c.Notice("OpenNebula needs a repair that keepone will not make afterwards: %s. `keepone opennebula reconcile %s` lists all %d.",
				left.First, d.Service, left.Count)
		}
	}
}

// awaitOned waits until OpenNebula accepts a connection in the plain container, if the service is a front-end.
func (d *departure) awaitOned(ctx context.Context, spec *core.ServiceSpec) error {
	if spec == nil || !spec.HasLogin() || len(spec.Network.Addresses) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lxcTimeout)
	defer cancel()
	pid, err := program.Output(ctx, "lxc-info", "-P", d.Path, "-n", string(d.Service), "--pid", "--no-humanize")
	if err != nil {
		return err
	}
	namespace, err := os.Open(fmt.Sprintf("/proc/%s/ns/net", strings.TrimSpace(string(pid))))
	if err != nil {
		return fmt.Errorf("the container has stopped: %w", err)
	}
	defer namespace.Close()
	d.c.Printf("Waiting for OpenNebula.\n")
	port := spec.Probes[slices.IndexFunc(spec.Probes, core.ProbeSpec.LogsIn)].Port
	usual := netip.AddrPortFrom(spec.Network.Addresses[0].Addr(), uint16(port))
	for {
		for _, address := range container.OnedAddresses(usual, netip.AddrPort{}, spec.Network.Addresses) {
			if conn, err := netif.DialInside(ctx, namespace, "tcp", address.String()); err == nil {
				return conn.Close()
			}
		}
		if clock.Pause(ctx, time.Second/4) != nil {
			return fmt.Errorf("nothing listens on port %d after %s", port, lxcTimeout)
		}
	}
}

package sim

import (
	"context"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

// probeTakes is how long a node waits for an address that does not respond.
const probeTakes = 300 * time.Millisecond

// vmProber implements hostfence.Prober. The VMs' network is the one that leads to the storage, and their disks are no files.
type vmProber struct {
	c *cloud
	n *node
}

// readTraces gives each VM one address, which ends with its ID.
func readTraces(_ context.Context, _ core.ServiceName, vms []int) (map[int]oned.Traces, error) {
	all := map[int]oned.Traces{}
	for _, vm := range vms {
		all[vm] = oned.Traces{Addresses: []oned.Address{{IP: netip.AddrFrom4([4]byte{198, 18, byte(vm >> 8), byte(vm)})}}}
	}
	return all, nil
}

func (p vmProber) IsConnected(oned.Address) bool { return p.c != nil && !p.n.witness }

func (p vmProber) Responds(ctx context.Context, a oned.Address) (bool, error) {
	ip := a.IP.As4()
	for _, process := range p.c.vms[int(ip[2])<<8|int(ip[3])].copies {
		if process.reachesCeph() && p.c.w.net.reachesCeph(p.n) {
			return true, nil
		}
	}
	return false, clock.Pause(ctx, probeTakes)
}

func (vmProber) Stamps(context.Context, []string) (map[string]string, error) { return nil, nil }

package sim

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

// vmPorts implements vmports.Hypervisor and vmports.Ports for a node. A port has the domain ID of its copy as its name.
type vmPorts struct{ fencedHost }

// watchPorts runs the product's loop on a node.
func (d *daemon) watchPorts(p *process) {
	c := d.n.w.cloud
	local := vmPorts{fencedHost{c: c, h: c.hosts[d.n.id]}}
	d.frontEnd.Fencer.WatchPorts(p.ctx(p.within(0)), local, local)
}

func (v vmPorts) Copies(ctx context.Context) ([]libvirt.Copy, error) {
	if v.h.libvirtHangs {
		_ = clock.Pause(ctx, libvirt.Limit) // it fails either way
		return nil, errNoLibvirt
	}
	return v.processes(), nil
}

func (vmPorts) CephLogins(context.Context, libvirt.Copy) ([]libvirt.CephLogin, error) {
	return []libvirt.CephLogin{{Pool: "one"}}, nil
}

func (vmPorts) Ports(_ context.Context, c libvirt.Copy) ([]string, error) {
	return []string{strconv.Itoa(c.DomainID)}, nil
}

func (v vmPorts) IsRefusedByCeph(ctx context.Context, _ libvirt.CephLogin) (bool, error) {
	const reconnectEvery = 3 * time.Second // Ceph's mon_client_hunt_interval
	for !v.c.w.net.reachesCeph(v.h.n) {
		if clock.Pause(ctx, reconnectEvery) != nil {
			return false, libvirt.ErrCephSilent
		}
	}
	return v.c.w.ceph.blocksMachine(v.h.n), nil
}

// vmAt returns the VM whose running copy has a port, or nil.
func (v vmPorts) vmAt(port string) *simVM {
	for _, g := range v.c.vms {
		if p := g.copyOn(v.h.n); p != nil && strconv.Itoa(p.id) == port {
			return g
		}
	}
	return nil
}

func (v vmPorts) Hold(port string) error {
	if g := v.vmAt(port); g != nil && !slices.Contains(v.h.heldPorts, port) {
		v.h.heldPorts = append(v.h.heldPorts, port)
		v.c.w.note(eventVM, "%s is disconnected on %s", g.Name(), v.h.n.name)
	}
	return nil
}

func (v vmPorts) Held() ([]string, error) {
	v.h.heldPorts = slices.DeleteFunc(v.h.heldPorts, func(port string) bool { return v.vmAt(port) == nil })
	return slices.Clone(v.h.heldPorts), nil
}

func (v vmPorts) Release(port string) error {
	v.h.heldPorts = slices.DeleteFunc(v.h.heldPorts, func(held string) bool { return held == port })
	if g := v.vmAt(port); g != nil {
		v.c.w.note(eventVM, "%s is connected again on %s", g.Name(), v.h.n.name)
	}
	return nil
}

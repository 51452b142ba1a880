package access

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
)

// workDomains is the work of any node: it reports the IDs of the VMs that its hypervisor runs.
const workDomains = "list-domains"

// Domains queries a hypervisor for its VMs. If node is empty, the front-end logs in to the host.
func (d *Daemon) Domains(ctx context.Context, service core.ServiceName, node core.NodeName, host string) (libvirt.Domains, error) {
	if node != "" {
		return requests.Ask[libvirt.Domains](ctx, d.Server, requests.Caller{Name: "keepone"}, node, workDomains, struct{}{}, func(string) {})
	}
	return libvirt.List(ctx, libvirt.Remote(func(ctx context.Context, script string) ([]byte, error) {
		return d.loginAmongMany(ctx, service, host, script)
	}))
}

func (d *Daemon) domainsHere(ctx context.Context, _ string, _ struct{}, _ func(string)) (libvirt.Domains, error) {
	return d.ListDomains(ctx)
}

// workCrashes is the work of any node: it reports the VMs that have crashed there.
const workCrashes = "list-crashes"

// Crashes queries a machine for the VMs that have crashed there. If node is empty, the front-end logs in to the host.
func (d *Daemon) Crashes(ctx context.Context, service core.ServiceName, node core.NodeName, host string) ([]libvirt.Crash, error) {
	if node != "" {
		return requests.Ask[[]libvirt.Crash](ctx, d.Server, requests.Caller{Name: "keepone"}, node, workCrashes, struct{}{}, func(string) {})
	}
	return d.LibvirtOverSSH(service, host).Crashes(ctx)
}

func (d *Daemon) crashesHere(ctx context.Context, _ string, _ struct{}, _ func(string)) ([]libvirt.Crash, error) {
	return d.ListCrashes(ctx)
}

// WorkListVMs is the work of any node: it reports which VMs of OpenNebula its hypervisor runs.
const WorkListVMs = "list-vms"

// RunningVMs is the response.
type RunningVMs struct {
	VMs  []libvirt.VM
	None bool // the node has no libvirt
}

func (d *Daemon) listVMsHere(ctx context.Context, _ string, _ struct{}, _ func(string)) (RunningVMs, error) {
	vms, err := d.ListVMs(ctx)
	if errors.Is(err, libvirt.ErrNone) {
		return RunningVMs{None: true}, nil
	}
	return RunningVMs{VMs: vms}, err
}

// Package access contains what the jobs for OpenNebula share: the daemon, and the ways to reach a front-end, its
// hosts and the cluster.
package access

import (
	"context"
	"io"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/opennebula/storagefence"
)

// Daemon is what all jobs for OpenNebula need of the keeponed of one node. What only some need is passed to their constructors.
type Daemon struct {
	*requests.Server
	FrontEnds FrontEnds
	Cloud     func(core.ServiceName) (restart.Cloud, error)
	OwnView   func(core.State) core.View
	// IsPlanActive reports whether a roll or a power plan is under way.
	IsPlanActive func(*core.State) bool
	// IsOff reads the BMC of a node or host, and returns whether it reports off.
	IsOff func(context.Context, core.NodeName) (bool, error)

	// These query the hypervisor of this node, for the VMs of OpenNebula.
	ListVMs     func(context.Context) ([]libvirt.VM, error)
	ListDomains func(context.Context) (libvirt.Domains, error)
	ListCrashes func(context.Context) ([]libvirt.Crash, error)

	Operations Operations
	OnedStarts OnedStarts

	logins loginBatcher
}

// Handle adds the queries of this node's hypervisor to the server of requests.
func (d *Daemon) Handle() {
	requests.HandleWork(d.Server, WorkListVMs, d.listVMsHere)
	requests.HandleWork(d.Server, workDomains, d.domainsHere)
	requests.HandleWork(d.Server, workCrashes, d.crashesHere)
}

// FrontEnds reaches the OpenNebula front-ends that this node runs.
type FrontEnds struct {
	// Client returns a client that logs in as the user of the probe, over the container's network.
	Client func(core.ServiceSpec, core.ProbeSpec) (*oned.Client, error)
	// Run runs a command in the container of a service.
	Run func(ctx context.Context, service core.ServiceName, as oned.User, argv []string, in io.Reader) (code int, output string, err error)
	// StreamLowPriority is like Run for root, with a low CPU priority. It writes the output as it arrives. It may be nil.
	StreamLowPriority func(ctx context.Context, service core.ServiceName, argv []string, in io.Reader, out io.Writer) error
	// Program returns the keepone-host of this node, which runs in the container.
	Program func() ([]byte, error)
}

// FencedHost is a KVM host as a storage fence checks and releases it.
type FencedHost interface {
	storagefence.Host
	// Announce announces the MAC addresses of VMs that run there.
	Announce(ctx context.Context, vms []int) error
}

// StorageFences is what storage fences need. Without Ceph there are none.
type StorageFences struct {
	Ceph storagefence.Ceph
	// Local is this node, and Remote a host as the front-end reaches it, by its name in OpenNebula.
	Local  FencedHost
	Remote func(service core.ServiceName, host string) FencedHost
}

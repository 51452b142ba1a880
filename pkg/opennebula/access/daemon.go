// Package access contains what the jobs for OpenNebula share: the daemon, and the ways to reach a front-end, its
// hosts and the cluster.
package access

import (
	"context"
	"io"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/opennebula/storagefence"
)

// Daemon is the keeponed of one node, as the jobs for OpenNebula need it.
type Daemon struct {
	*requests.Server
	// HasPlan reports whether a roll or a power plan is under way. It may be nil.
	HasPlan   func(*core.State) bool
	FrontEnds FrontEnds
	// IsOff reads the BMC of a node or host, and returns whether it reports off.
	IsOff func(context.Context, core.NodeName) (bool, error)
	// ListVMs returns the VMs of OpenNebula that the hypervisor of this node runs.
	ListVMs func(context.Context) ([]libvirt.VM, error)
	Guests

	logins loginBatcher
}

// Handle adds the queries of this node's hypervisor to the server of requests.
func (d *Daemon) Handle() {
	requests.HandleWork(d.Server, WorkListVMs, d.listVMsHere)
	requests.HandleWork(d.Server, workDomains, d.domainsHere)
	requests.HandleWork(d.Server, workCrashes, d.crashesHere)
}

// Locks reaches the pools of OpenNebula's datastores.
type Locks interface {
	restart.Locks
	// Check returns an error if keepone's user may not read one of the pools.
	Check(ctx context.Context, pools []string) error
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

// Guests is what the restart of virtual machines needs beside that.
type Guests struct {
	Cloud       func(core.ServiceName) (restart.Cloud, error)
	ListDomains func(context.Context) (libvirt.Domains, error) // of this node
	Hypervisor  libvirt.Exec                                   // runs virsh on this node, for a shutdown of VMs
	// ListCrashes returns the crashes of VMs on this node. Nil: there are none.
	ListCrashes func(context.Context) ([]libvirt.Crash, error)
	Locks       Locks
	OwnView     func(core.State) core.View
	// HostKey and HeartbeatPort are for the guards of hosts.
	HostKey       func(core.NodeName) ([]byte, error)
	HeartbeatPort uint16
	// ListForeign returns the domains of this node that OpenNebula has not created. Nil: there are none.
	ListForeign func(context.Context) ([]string, error)
	Fences      StorageFences
	// AskCeph queries Ceph about its daemons, and LockedImages returns the disks in some pools whose lock belongs to one of the
	// addresses. Both are nil without Ceph.
	AskCeph      func(context.Context, helper.Request) (helper.Response, error)
	LockedImages func(ctx context.Context, pools []string, at []netip.Addr) ([]string, error)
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

// IsPlanActive reports whether a roll or a power plan is under way.
func (d *Daemon) IsPlanActive(state *core.State) bool { return d.HasPlan != nil && d.HasPlan(state) }

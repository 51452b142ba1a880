// Package daemon is the part of package opennebula that runs in keeponed. It connects the daemon with these internal
// packages, each of which does one job:
//
//	setup      installs keepone's hook in a front-end, checks it, and watches the front-end's parts
//	hostfence  fences lost hosts
//	drain      migrates the VMs of a node, and returns its host to use
//	repair     repairs what a failure or a rollback has left
//	vmpower    restarts VMs, and shuts them down for a power outage
//	access     what they share
package daemon

import (
	"context"
	"sync"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/setup"
)

type (
	// FrontEnds reaches the OpenNebula front-ends that this node runs.
	FrontEnds = access.FrontEnds
	// Guests is what the restart of VMs needs beside that.
	Guests = access.Guests
	// Locks reaches the pools of OpenNebula's datastores.
	Locks = access.Locks
	// StorageFences is what storage fences need. Without Ceph there are none.
	StorageFences = access.StorageFences
	// FencedHost is a KVM host as a storage fence checks and releases it.
	FencedHost = access.FencedHost
	// FrontEnd is an OpenNebula whose container runs on this node.
	FrontEnd = setup.FrontEnd
	// Machines is what the check of a setup knows about the nodes and hosts.
	Machines = setup.Machines
	// DriverWatch tracks which drivers of the front-ends on this node can't start.
	DriverWatch = setup.DriverWatch
)

// ErrNoOpenNebula means that the container has no OpenNebula, or not where its packages install it.
var ErrNoOpenNebula = setup.ErrNoOpenNebula

// FailedDrivers waits until OpenNebula's drivers have loaded, and returns a sentence for each one that can't start.
func FailedDrivers(ctx context.Context, exec container.Exec) ([]string, error) {
	return setup.FailedDrivers(ctx, exec)
}

// Server carries out this feature's requests and work on one node, with parts that the caller provides. Set its fields before
// the first call of a method.
type Server struct {
	*requests.Server
	// HasPlan reports whether a roll or a power plan is under way. It may be nil.
	HasPlan   func(*core.State) bool
	FrontEnds FrontEnds
	// IsOff reads the BMC of a node or host, and returns whether it reports off.
	IsOff func(context.Context, core.NodeName) (bool, error)
	// ListVMs returns the VMs of OpenNebula that the hypervisor of this node runs.
	ListVMs func(context.Context) ([]libvirt.VM, error)
	Guests

	once    sync.Once
	created jobs
}

func (s *Server) jobs() jobs {
	s.once.Do(func() {
		s.created = newJobs(&access.Daemon{
			Server: s.Server, HasPlan: s.HasPlan, FrontEnds: s.FrontEnds, IsOff: s.IsOff, ListVMs: s.ListVMs, Guests: s.Guests,
		})
	})
	return s.created
}

// Handle adds this feature's methods and work to the server of requests.
func (s *Server) Handle() { s.jobs().handle() }

// FaultsOf implements plugin.Inspector. It returns the drivers that can't start in a front-end.
func (s *Server) FaultsOf(ctx context.Context, c requests.Caller, service core.ServiceName) (failed []string, known bool) {
	return s.jobs().setup.FaultsOf(ctx, c, service)
}

// Faults implements plugin.Inspector.
func (*Server) Faults(ctx context.Context, exec container.Exec) ([]string, error) {
	return setup.FailedDrivers(ctx, exec)
}

// Broken implements plugin.Inspector.
func (s *Server) Broken(before, after []string) string { return s.jobs().setup.Broken(before, after) }

// FenceHost fences the node or host that the front-end of a service knows as host. It returns when the whole machine is
// proven off, or with the reason why it is not. Only the holder of the service may call it.
func (s *Server) FenceHost(ctx context.Context, service core.ServiceName, host string, say func(string)) (api.Answer, error) {
	return s.jobs().fencer.FenceHost(ctx, service, host, say)
}

// HostState returns whether the machine that the front-end of a service knows as host is fenced now.
func (s *Server) HostState(ctx context.Context, service core.ServiceName, host string) (opennebula.HostState, error) {
	return s.jobs().fencer.HostState(ctx, service, host)
}

// HostStates returns the state of every node and host that may run VMs.
func (s *Server) HostStates(ctx context.Context) ([]opennebula.HostState, error) {
	return s.jobs().fencer.HostStates(ctx)
}

// ImpactOf returns what Ceph reports about the VMs and the daemons of a silent machine.
func (s *Server) ImpactOf(ctx context.Context, state core.State, machine core.NodeName) core.Impact {
	return s.jobs().fencer.ImpactOf(ctx, state, machine)
}

// KeepStorageFences checks hosts for a storage fence and releases those that are back, until ctx is done.
func (s *Server) KeepStorageFences(ctx context.Context) { s.jobs().fencer.KeepStorageFences(ctx) }

// KeepReconciled inspects the front-ends on this node after each failure, until ctx is done. If reconcile = "auto", it repairs
// what the failure has left.
func (s *Server) KeepReconciled(ctx context.Context) { s.jobs().keepReconciled(ctx) }

// RepairsLeft returns what needs repair in the front-ends that this node runs.
func (s *Server) RepairsLeft() map[core.ServiceName]opennebula.RepairsLeft {
	return s.jobs().repairs.RepairsLeft()
}

// KeepRestarting restarts the VMs of the front-ends on this node, until ctx is done.
func (s *Server) KeepRestarting(ctx context.Context) { s.jobs().power.KeepRestarting(ctx) }

// ReadProtection takes one reading of a front-end on this node, for a given state of Ceph.
func (s *Server) ReadProtection(ctx context.Context, service core.ServiceName, found api.Ceph) (opennebula.ProtectionReport, error) {
	return s.jobs().power.ReadProtection(ctx, service, found)
}

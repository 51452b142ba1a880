package restart

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/cloud"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/logins"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
)

// Reader reads OpenNebula. *oned.Client is one.
type Reader interface {
	cloud.Source
	GroupRules(context.Context) (map[int]oned.Rules, error)
	Tenants(context.Context) (map[int]oned.Tenant, error)
	Replicas(context.Context) (map[int][]int, error)
}

// HostChanger changes OpenNebula's hosts. *oned.Client is one.
type HostChanger interface {
	SetHost(ctx context.Context, host int, status oned.HostStatus) error
	MarkLost(ctx context.Context, host int, lost bool) error
	MarkDrained(ctx context.Context, host int, drained bool) error
	MarkAgentRestart(ctx context.Context, host int, restarts bool) error
	Plan(ctx context.Context, cluster int) (oned.Plan, error)
	DeletePlan(ctx context.Context, cluster int) error
}

// VMChanger changes OpenNebula's virtual machines. *oned.Client is one.
type VMChanger interface {
	cloud.API
	ReportLost(ctx context.Context, host int, others []int) error
	ResetReady(ctx context.Context, vm int) error
	// ReportDown sets some VMs of a host to UNKNOWN. vms contains the name of each in libvirt.
	ReportDown(ctx context.Context, host int, vms map[int]string) error
}

// Cloud is the OpenNebula of one front-end.
type Cloud interface {
	Reader
	HostChanger
	VMChanger
	// VMSet returns the short form of some VMs, without those that are done.
	VMSet(ctx context.Context, ids []int) ([]oned.VM, error)
}

// Cluster is keepone's cluster.
type Cluster interface {
	table.Cluster
	Now() core.Time
	// LeaderView returns what a settled leader with a quorum sees.
	LeaderView(context.Context) (core.View, error)
	// OwnView returns what this node sees. It does not wait.
	OwnView(core.State) core.View
}

// Machines reaches nodes and hosts. host is OpenNebula's name of one.
type Machines interface {
	// Domains queries a hypervisor for its VMs. node is empty for a host that does not run keeponed.
	Domains(ctx context.Context, node core.NodeName, host string) (libvirt.Domains, error)
	// Writers lists the deployments in progress on a host, and after that its VMs.
	Writers(ctx context.Context, host string) (libvirt.Writers, error)
	// Kill kills what a recent listing of the host contains.
	Kill(ctx context.Context, host string, listed libvirt.Writers) error
	// IsOff reads a BMC.
	IsOff(context.Context, core.NodeName) (bool, error)
	// Fence returns nil when the host is proven off, and otherwise why it is not, which may be a TooEarlyError.
	Fence(ctx context.Context, host string) error
	// EndLogins closes the SSH connections of OpenNebula's drivers to a host. It returns how many processes of the
	// front-end were working with the host, or a negative number if that is unknown.
	EndLogins(ctx context.Context, host string) (int, error)
	// Crashes returns what libvirt has logged on a machine. node is empty for a host that does not run keeponed.
	Crashes(ctx context.Context, node core.NodeName, host string) ([]libvirt.Crash, error)
	// StopIncoming destroys a VM on a host only if it is paused there because of a migration.
	StopIncoming(ctx context.Context, host string, vm int) error
	// CheckLogins returns the logins to and from a host that fail, although they work among its peers.
	CheckLogins(ctx context.Context, host string, peers []string) []logins.Fault
	// PrepareFence begins the checks for a call of Fence that follows within LoginAhead. It does not wait.
	PrepareFence(ctx context.Context, machine core.NodeName)
}

// TooEarlyError is a refusal of a fence that expires by itself.
type TooEarlyError struct{ Refusal error }

func (e TooEarlyError) Error() string { return e.Refusal.Error() }
func (e TooEarlyError) Unwrap() error { return e.Refusal }

// Locks finds and cuts off the clients of Ceph that have the locks of disks.
type Locks interface {
	// Owners returns the addresses of the clients, by image. With an error it returns those that it has found.
	Owners(ctx context.Context, images []string) (map[string][]string, error)
	Blocklist(ctx context.Context, addresses []string) error
	// CutOffMachine blocklists the clients at the addresses that have the lock of a VM's disk in one of the pools. It
	// returns them by image. It reads no lock after ctx is done.
	CutOffMachine(ctx context.Context, pools []string, at []netip.Addr) (map[string][]string, error)
}

// Parts is what a Restarter works with.
type Parts struct {
	Node     core.NodeName
	Service  core.ServiceName
	Cluster  Cluster
	Cloud    Cloud
	Machines Machines
	Locks    Locks
	Log      *slog.Logger
	// StorageFencer is nil if storage fences are unavailable.
	StorageFencer StorageFencer
	// Preparer may be nil.
	Preparer *Preparer
	// Files may be nil. A VM with files on its host then waits for that host.
	Files FileCopies
}

// run is what the workers of a Restarter share.
type run struct {
	Parts
	grant core.Grant
	// started is the wall-clock time at which this run was requested. It is computed once, because cluster time stands still
	// without a leader, so a later result would be too late.
	started  time.Time
	running  context.Context // of Restarter.Run, because queries and requests for a fence outlast their pass
	querying clock.Group
	power    *hoststate.Reader
	vms      decide.Records
}

// powerReader returns the reader that classifies the machines. It keeps its BMC readings between passes.
func (r *run) powerReader() *hoststate.Reader {
	if r.power == nil {
		isOff := func(ctx context.Context, name core.NodeName) (bool, error) { return r.Machines.IsOff(ctx, name) }
		r.power = &hoststate.Reader{Cluster: r.Cluster, IsOff: isOff, Log: r.Log}
	}
	return r.power
}

// holds reports whether the run of the front-end continues, and keepone is configured to restart its virtual machines.
func (r *run) holds(s *core.State) bool {
	g := s.Services[r.Service].Grant
	if !IsNeeded(s, r.Service) || g == nil {
		return false
	}
	isSameRun := g.Node == r.Node && g.Epoch == r.grant.Epoch && g.Run == r.grant.Run
	return isSameRun && g.Phase == core.PhaseRunning
}

// mayAct reports whether OpenNebula's state may be trusted, and keepone may change it.
func (r *run) mayAct(s *core.State) bool {
	// I3: after a rollback or restore, the database may list a VM on another host than the one that runs it.
	return r.holds(s) && !s.Maintenance.On && !s.Services[r.Service].TurnedBack.Pending()
}

// unchanged reports whether the inventory's facts about the machines still hold (I3). They hold if no machine has resumed
// its heartbeats, booted or been lost since state, and no machine that is off can have booted unnoticed.
func (r *run) unchanged(state *core.State, s *decide.Inventory) bool {
	if slices.ContainsFunc(s.Hosts, func(h *decide.Host) bool { return h.IsOff() && !r.powerReader().StillOff(h.Machine) }) {
		return false
	}
	now, _ := r.Cluster.Watch()
	if s.Stopped.Due != 0 && opennebula.StoppedOf(&now, r.Service).Since > s.Stopped.Since { // keepone shuts VMs down again
		return false
	}
	return r.mayAct(&now) && !slices.ContainsFunc(state.NodeNames(), func(name core.NodeName) bool {
		return now.Nodes[name].State != state.Nodes[name].State || now.Nodes[name].BootID != state.Nodes[name].BootID
	})
}

func (r *run) executor() cloud.Executor {
	return cloud.Executor{API: r.Cloud, Cluster: r.Cluster, Service: r.Service}
}

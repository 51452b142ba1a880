package frontend

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/libvirt"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/node/worker"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostsocket"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/operate/feature"
	"github.com/keepone-ha/keepone/pkg/operate/op"
	"github.com/keepone-ha/keepone/pkg/operate/readiness"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
)

// FrontEnds reaches the OpenNebula front-ends that this node runs.
type FrontEnds struct {
	// Client returns a client that logs in as the user of the probe, over the container's network.
	Client func(core.ServiceSpec, core.ProbeSpec) (*oned.Client, error)
	// Run runs a command in the container of a service.
	Run func(ctx context.Context, service core.ServiceName, as oned.User, argv []string, in io.Reader) (code int, output string, err error)
	// RunLowPriority is like Run for root, with a low CPU priority. If it is nil, Run is used.
	RunLowPriority func(ctx context.Context, service core.ServiceName, argv []string) (code int, output string, err error)
	// Program returns the keepone-host of this node, which runs in the container.
	Program func() ([]byte, error)
}

// Server carries out this feature's requests and work on one node.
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

	repairs    repairs
	settingUp  sync.Mutex // held while this node changes a front-end's setup
	hostFences hostFences // requested by front-ends here
	loginPacer loginPacer
	workingVMs workingVMs

	evacuations evacuationRecords
	undrains    undrains
	monitoring  monitoringWatch
	units       unitWatch
	stops       stopMemories
}

// Guests is what the restart of virtual machines needs beside that.
type Guests struct {
	Cloud       func(core.ServiceName) (restart.Cloud, error)
	ListDomains func(context.Context) (libvirt.Domains, error) // of this node
	Hypervisor  libvirt.Exec                                   // runs virsh on this node, for a shutdown of VMs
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
	AskCeph      func(context.Context, worker.Request) (worker.Response, error)
	LockedImages func(ctx context.Context, pools []string, at []netip.Addr) ([]string, error)
}

// Register adds this feature to a daemon.
func Register(d *feature.Daemon) {
	s := &Server{
		Server: d.Requests, FrontEnds: frontEndsOf(d), IsOff: d.Power.IsOff,
		ListVMs: func(ctx context.Context) ([]libvirt.VM, error) { return libvirt.VMs(ctx, libvirt.Here) },
	}
	s.Guests = Guests{
		Cloud:       func(service core.ServiceName) (restart.Cloud, error) { return s.frontEnd(service) },
		ListDomains: func(ctx context.Context) (libvirt.Domains, error) { return libvirt.List(ctx, libvirt.Here) },
		Hypervisor:  libvirt.Here,
		Locks:       helperLocks{d.Helpers, d.Ceph}, OwnView: d.View, HeartbeatPort: d.File.Ports.Heartbeat,
		HostKey: func(host core.NodeName) ([]byte, error) {
			state := s.Cluster.State()
			return d.Keys.HostKeyOf(host, state.HostKeyGeneration(host))
		},
	}
	s.HasPlan = func(state *core.State) bool {
		return slices.ContainsFunc(d.PlannedWork, func(isActive func(*core.State) bool) bool { return isActive(state) })
	}
	s.ListForeign = listForeignHere
	s.Fences = StorageFences{Ceph: helperFence{d.Helpers, d.Ceph}, Local: libvirt.Host{Run: libvirt.Here}, Remote: s.hostOverSSH}
	d.Loops = append(d.Loops, s.KeepStorageFences) // a node that is cut off may never get a current State
	d.CephAddresses = opennebula.CephAddressesOf
	d.ProofsInUse = opennebula.ProofsInUse
	s.AskCeph = d.AskCeph
	s.LockedImages = helperLocks{d.Helpers, d.Ceph}.lockedImages
	d.Impact = s.ImpactOf
	s.Handle()
	sockets := &hostSockets{
		runDir: d.File.RunDir, boot: d.BootID, watch: s.Cluster.Watch, log: d.Log, unconnected: &unconnected{},
		handler: func(name core.ServiceName) hostsocket.Handler { return hostRequests{s, name} },
	}
	drivers := DriverWatch{record: s.recordDrivers}
	d.WhenCurrent(s.KeepReconciled, s.KeepRestarting, s.forgetGuards, sockets.run, func(ctx context.Context) { drivers.Run(ctx, d.BootID, s.Cluster.Watch, s.execIn) })
	d.WhenCurrent(s.watchMonitoring, s.watchUnits)
	d.Checks = append(d.Checks, readiness.Check{OfCluster: s.doctor})
	d.Own = append(d.Own, func(own *op.Own) {
		opennebula.OwnRepairs.Set(&own.Extra, s.RepairsLeft())
		opennebula.OwnDrivers.Set(&own.Extra, drivers.Failed())
		opennebula.OwnUnmonitored.Set(&own.Extra, s.monitoring.unmonitored())
		opennebula.OwnFailedUnits.Set(&own.Extra, s.units.list())
		opennebula.OwnUnconnected.Set(&own.Extra, sockets.unconnected.list())
	})
	d.Inspector = s
	s.registerProtection(d)
}

// Handle adds this feature's methods and work to the server of requests.
func (s *Server) Handle() {
	s.RemovalChecks = append(s.RemovalChecks, s.checkRemoval)
	requests.Handle(s.Server, opennebula.MethodSetup, api.AccessChange, s.setUpFrontEnd)
	requests.Handle(s.Server, opennebula.MethodCheck, api.AccessRead, s.checkFrontEnd)
	requests.Handle(s.Server, opennebula.MethodReconcile, api.AccessChange, s.reconcile)
	requests.Handle(s.Server, opennebula.MethodGuests, api.AccessChange, s.moveGuests)
	requests.Handle(s.Server, opennebula.MethodReturnHost, api.AccessChange, s.returnHost)
	requests.Handle(s.Server, opennebula.MethodSwitchGuests, api.AccessChange, s.switchGuests)
	requests.Handle(s.Server, opennebula.MethodStopGuests, api.AccessChange, s.stopGuests)
	requests.Handle(s.Server, opennebula.MethodForecast, api.AccessRead, s.forecast)
	requests.Handle(s.Server, opennebula.MethodHostGuard, api.AccessChange, s.hostGuard)

	requests.HandleWork(s.Server, workFrontEndSetup, s.setUpFrontEndHere)
	requests.HandleWork(s.Server, workFrontEndCheck, s.checkFrontEndHere)
	requests.HandleWork(s.Server, workCheckUsable, s.checkUsableHere)
	requests.HandleWork(s.Server, workCheckBridge, s.checkBridgeHere)
	requests.HandleWork(s.Server, workDrivers, s.driversHere)
	requests.HandleWork(s.Server, workReconcile, s.reconcileHere)
	requests.HandleWork(s.Server, workListVMs, s.listVMsHere)
	requests.HandleWork(s.Server, workCountGuests, s.countGuestsHere)
	requests.HandleWork(s.Server, workMoveGuests, s.moveGuestsHere)
	requests.HandleWork(s.Server, workSwitchGuests, s.switchGuestsHere)
	requests.HandleWork(s.Server, workListGuests, s.listGuestsHere)
	requests.HandleWork(s.Server, workPowerOffGuests, s.powerOffGuestsHere)
	requests.HandleWork(s.Server, workHypervisor, s.hypervisorHere)
	requests.HandleWork(s.Server, workEnableHost, s.enableHostHere)
	requests.HandleWork(s.Server, workReachesDevice, s.reachesDeviceHere)
	requests.HandleWork(s.Server, workDomains, s.domainsHere)
	requests.HandleWork(s.Server, workForecast, s.forecastHere)
	requests.HandleWork(s.Server, workHostView, s.hostViewHere)
	s.handleMigration()
	s.Remarks = append(s.Remarks, s.remark)
}

// frontEndsOf returns the access to the containers of a daemon's node.
func frontEndsOf(d *feature.Daemon) FrontEnds {
	return FrontEnds{
		Client: func(service core.ServiceSpec, login core.ProbeSpec) (*oned.Client, error) {
			return newClient(d, service, login)
		},
		Run: func(ctx context.Context, service core.ServiceName, as oned.User, argv []string, in io.Reader) (int, string, error) {
			return d.Containers.ExecAs(ctx, service, as.UID, as.GID, argv, in)
		},
		RunLowPriority: d.Containers.ExecLowPriority,
		Program:        func() ([]byte, error) { return os.ReadFile(filepath.Join(d.Programs, "keepone-host")) },
	}
}

// newClient returns a client for the OpenNebula in a service's container on this node.
func newClient(d *feature.Daemon, service core.ServiceSpec, login core.ProbeSpec) (*oned.Client, error) {
	if len(service.Network.Addresses) == 0 {
		return nil, fmt.Errorf("service %s has no address", service.Name)
	}
	password, err := d.Keys.Unseal(login.Password)
	if err != nil {
		return nil, fmt.Errorf("read the password of %s: %w", login.User, err)
	}
	state := d.Requests.Cluster.State()
	setup, _ := opennebula.Restarts(&state, service.Name)
	return oned.New(oned.Options{
		MonitorPort: setup.MonitorPort,
		Host:        service.Network.Addresses[0].Addr(), Port: login.Port, Path: login.Path, User: login.User, Password: password,
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			return d.Containers.Dial(ctx, service.Name, network, address)
		},
	}), nil
}

package hostfence

import (
	"context"
	"net/netip"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostsocket"
)

// Server fences hosts for the front-ends of one node.
type Server struct {
	*access.Daemon
	Fences access.StorageFences
	Ceph   Ceph
	Guards Guards
	Prober Prober
	// ReadTraces queries a front-end on this node for the addresses and files of VMs.
	ReadTraces func(context.Context, core.ServiceName, []int) (map[int]oned.Traces, error)

	hostFences     hostFences // requested by front-ends here
	workingVMs     workingVMs // on Ceph
	workingOutside workingVMs
	failedProbes   failedProbes
	diskFiles      diskFiles
}

// Ceph tells what the loss of a machine would cost.
type Ceph struct {
	// Ask queries Ceph about its daemons.
	Ask func(context.Context, helper.Request) (helper.Response, error)
	// LockedImages returns the disks in some pools whose lock belongs to one of the addresses.
	LockedImages func(ctx context.Context, pools []string, at []netip.Addr) ([]string, error)
}

// Guards is what the guard of a standalone host needs to reach the nodes.
type Guards struct {
	KeyOf func(host core.NodeName) ([]byte, error)
	Port  uint16 // of heartbeats
}

// NewServer returns the fences of one daemon.
func NewServer(daemon *access.Daemon, fences access.StorageFences, ceph Ceph, guards Guards) *Server {
	s := &Server{Daemon: daemon, Fences: fences, Ceph: ceph, Guards: guards}
	s.ReadTraces = s.readTracesFromOned
	return s
}

// Handle adds the requests about guards and fence devices to the server of requests.
func (s *Server) Handle() {
	requests.Handle(s.Server, opennebula.MethodHostGuard, rpc.AccessChange, s.hostGuard)
	requests.HandleWork(s.Server, workReachesDevice, s.reachesDeviceHere)
	requests.HandleWork(s.Server, workHostView, s.hostViewHere)
	requests.HandleWork(s.Server, workVMSigns, s.signsHere)
}

// Register adds the sockets of the host hook and the storage fences to a daemon.
func (s *Server) Register(d *plugin.Daemon) {
	d.Loops = append(d.Loops, s.KeepStorageFences) // a node that is cut off may never get a current State
	d.Impact = s.ImpactOf
	sockets := &hostSockets{
		runDir: d.File.RunDir, boot: d.BootID, watch: s.Cluster.Watch, log: d.Log, unconnected: &unconnected{},
		handler: func(name core.ServiceName) hostsocket.Handler { return hostRequests{s, name} },
	}
	d.WhenCurrent(s.forgetGuards, sockets.run, s.WatchDiskFiles)
	d.Own = append(d.Own, func(own *api.Own) { opennebula.OwnUnconnected.Set(&own.Extra, sockets.unconnected.list()) })
}

// Package vmpower starts and stops VMs. It shuts them down for a power outage, and runs package restart and the readings of
// package protection in the daemon.
package vmpower

import (
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/hostfence"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// Server starts and stops the VMs of the front-ends of one node.
type Server struct {
	*access.Daemon
	Locks      restart.Locks
	Hypervisor libvirt.Exec // runs virsh on this node
	Fencer     *hostfence.Server
	// HasFewProcessors is that of restart.Preparer.
	HasFewProcessors bool

	stops  stopMemories
	files  fileKeepers
	trials trialRunners
}

// NewServer returns the restarts and shutdowns of one daemon.
func NewServer(daemon *access.Daemon, fencer *hostfence.Server, locks restart.Locks, hypervisor libvirt.Exec) *Server {
	return &Server{Daemon: daemon, Fencer: fencer, Locks: locks, Hypervisor: hypervisor}
}

// Handle adds the shutdown and the start of VMs, and the forecast of restarts, to the server of requests.
func (s *Server) Handle() {
	requests.Handle(s.Server, opennebula.MethodSwitchVMs, rpc.AccessChange, s.switchVMs)
	requests.Handle(s.Server, opennebula.MethodStopVMs, rpc.AccessChange, s.stopVMs)
	requests.Handle(s.Server, opennebula.MethodStartVMs, rpc.AccessChange, s.startVMs)
	requests.Handle(s.Server, opennebula.MethodForecast, rpc.AccessRead, s.forecast)
	requests.HandleWork(s.Server, workSwitchVMs, s.switchVMsHere)
	requests.HandleWork(s.Server, workListVMs, s.listVMsHere)
	requests.HandleWork(s.Server, workPowerOffVMs, s.powerOffVMsHere)
	requests.HandleWork(s.Server, workHypervisor, s.hypervisorHere)
	requests.HandleWork(s.Server, workDecideCopies, s.decideCopiesHere)
	requests.HandleWork(s.Server, workForecast, s.forecastHere)
}

// Package daemon connects rolls and the power plan to keeponed.
package daemon

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
	"github.com/keepone-ha/keepone/pkg/power"
	"github.com/keepone-ha/keepone/pkg/power/upscheck"
	"github.com/keepone-ha/keepone/pkg/roll"
)

// Machine is the machine of this node.
type Machine interface {
	// Run starts a command, unless it has started one with this name since its boot. It returns the result, or nil
	// while the command runs. The command outlives this daemon.
	Run(ctx context.Context, name string, command []string, limit time.Duration) *plan.Result
	// ShutDown requests a reboot or a power-off, and does not wait for it.
	ShutDown(ctx context.Context, reboot bool) error
	// Keep stores data that survives a reboot, and Kept returns it. Nil removes it.
	Keep(text []byte) error
	Kept() []byte
}

// UPSes reads and commands the UPSes.
type UPSes interface {
	Read(context.Context, core.UPSSpec) (nut.Reading, error)
	CutAndReturn(context.Context, core.UPSSpec) error
}

// Steward is this feature in one daemon. Its fields must not change after the first call of a method.
type Steward struct {
	*requests.Server
	Boot    core.BootID
	Leads   func() bool
	View    func(core.State) core.View // of this node
	AskCeph func(context.Context, helper.Request) (helper.Response, error)
	// PowerOn powers a node on. known lists the nodes if State may not contain them.
	PowerOn func(ctx context.Context, node core.NodeName, known []core.NodeSpec) error
	// PowerOnAfterShutdown is PowerOn for a node that is known to have shut down. It may cycle the node's outlets. If
	// it is nil, PowerOn is used.
	PowerOnAfterShutdown func(ctx context.Context, node core.NodeName, known []core.NodeSpec) (cycled bool, err error)
	Machine              Machine
	UPSes                UPSes
	// Hypervisor runs virsh on this node. Without it the node does not check for VMs before it powers off.
	Hypervisor libvirt.Exec
	// Pacemaker is called only while Pacemaker manages the cluster.
	Pacemaker func() plugin.ManagerReading

	isRejectedBy func(context.Context, core.NodeName) bool
	runsCommand  func() bool

	once  sync.Once
	roll  *roll.Controller
	power *power.Controller
}

// Register adds this feature to a daemon.
func Register(d *plugin.Daemon) {
	runner := roll.NewRunner(d.File.RunDir, d.File.DataDir)
	s := &Steward{
		Server: d.Requests, Boot: d.BootID, Leads: d.Leads, View: d.View, AskCeph: d.AskCeph, PowerOn: d.Power.On, UPSes: upsd{d.Keys.Unseal},
		PowerOnAfterShutdown: d.Power.OnAfterShutdown,
		Machine:              machine{Runner: runner, data: d.File.DataDir},
	}
	s.Hypervisor = libvirt.Here
	s.Pacemaker = func() plugin.ManagerReading { return d.Manager.Reading } // another feature sets it
	s.isRejectedBy = d.Peers.IsRejectedBy
	s.runsCommand = runner.IsRunning
	s.Handle()
	d.Own, d.Loops = append(d.Own, s.AddOwn), append(d.Loops, s.Wake)
	d.WhenCurrent(s.Loops()...)
	d.PlannedWork = append(d.PlannedWork, plan.IsActive)
	d.OnBattery = plan.UPSesOnBattery
	upscheck.Register(d)
}

// connect creates the controllers at its first call.
func (s *Steward) connect() {
	s.once.Do(func() {
		d := &step.Daemon{Server: s.Server, Boot: s.Boot, Leads: s.Leads, View: s.View, AskCeph: s.AskCeph}
		s.roll = &roll.Controller{Daemon: d, Machine: s.Machine}
		s.power = &power.Controller{Daemon: d, Machine: s.Machine, UPSes: s.UPSes, PowerOn: s.PowerOn, PowerOnAfterShutdown: s.PowerOnAfterShutdown}
		s.power.Hypervisor = s.Hypervisor
		s.power.Pacemaker = s.Pacemaker
		s.power.IsRejectedBy = s.isRejectedBy
		s.power.RunsCommand = s.runsCommand
	})
}

// Handle registers the requests.
func (s *Steward) Handle() {
	s.connect()
	s.roll.Handle()
	s.power.Handle()
}

// Loops returns the loops that run once State is current. Wake runs from the start.
func (s *Steward) Loops() []func(context.Context) {
	s.connect()
	return slices.Concat(s.roll.Loops(), s.power.Loops())
}

// Wake powers the other nodes on when this node has no leader and they may have shut down.
func (s *Steward) Wake(ctx context.Context) {
	s.connect()
	s.power.Wake(ctx)
}

// AddOwn adds the readings of the UPSes to what this node reports about itself.
func (s *Steward) AddOwn(own *api.Own) {
	s.connect()
	s.power.AddOwn(own)
}

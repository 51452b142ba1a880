package power

import (
	"context"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/nut"
	"github.com/keepone-ha/keepone/pkg/history"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// powerActor is the name under which the plan makes its requests.
const powerActor = history.PowerActor

// Machine is the machine of this node.
type Machine interface {
	// ShutDown requests a reboot or a power-off, and does not wait for it.
	ShutDown(ctx context.Context, reboot bool) error
	// Keep stores the boot record, and Kept returns it. Nil removes it.
	Keep(text []byte) error
	Kept() []byte
}

// UPSes reads and commands the UPSes.
type UPSes interface {
	Read(context.Context, core.UPSSpec) (nut.Reading, error)
	CutAndReturn(context.Context, core.UPSSpec) error
}

// Parts is what the power plan needs of this node and of the others. All are required.
type Parts struct {
	Machine Machine
	UPSes   UPSes
	// Hypervisor runs virsh on this node.
	Hypervisor libvirt.Exec
	// PowerOn powers a node on. known lists the nodes if State may not contain them.
	PowerOn func(ctx context.Context, node core.NodeName, known []core.NodeSpec) error
	// PowerOnAfterShutdown may also cycle the node's outlets.
	PowerOnAfterShutdown func(ctx context.Context, node core.NodeName, known []core.NodeSpec) (cycled bool, err error)
	// IsRejectedBy reports whether another node runs, and does not accept this one as a member.
	IsRejectedBy func(context.Context, core.NodeName) bool
	// Pacemaker is called only while Pacemaker manages the cluster.
	Pacemaker func() plugin.ManagerReading
	// RunsCommand reports whether the command of a roll runs on this node.
	RunsCommand func() bool
}

// NewController returns the power plan of one daemon.
func NewController(daemon *step.Daemon, parts Parts) *Controller {
	return &Controller{Daemon: daemon, Parts: parts}
}

// Controller executes the power plan in one daemon.
type Controller struct {
	*step.Daemon
	Parts

	mu       sync.Mutex
	record   bootRecord
	readings []reading
	powerOns map[core.NodeName]*powerOnState
	start    *plan.LocalStart // nil unless this node starts the cluster without a leader
	forcedBy string           // who has run `keepone power on` here without a leader
	forcedAt time.Time
}

// Handle registers the requests.
func (s *Controller) Handle() {
	requests.Handle(s.Server, plan.MethodPowerOff, rpc.AccessChange, s.powerOff)
	requests.Handle(s.Server, plan.MethodPowerOn, rpc.AccessChange, s.powerOn)
}

// Loops returns the loops that run once State is current. Wake runs from the start.
func (s *Controller) Loops() []func(context.Context) {
	return []func(context.Context){s.While(hasWork, s.lead), s.While(hasVMsToShed, s.shedVMs), s.While(hasAbandonedUpgrade, s.forgetUpgrades)}
}

// hasWork reports whether the leader has something to do. The row may outlast [power].
func hasWork(state *core.State) bool {
	p := plan.CurrentPower(state)
	isInOutage := p.Order != nil || len(p.Asleep) > 0 || len(p.UPSes) > 0 || len(p.Cycled) > 0
	return state.Spec.Power != nil || isInOutage
}

// hasLeader reports whether this node's State is being replicated from a leader.
func (s *Controller) hasLeader() bool {
	return s.IsCurrent() && s.Cluster.Leader() != ""
}

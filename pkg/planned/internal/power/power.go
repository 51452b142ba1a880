// Package power reads the UPSes, lets nodes sleep on battery, shuts the cluster down, and starts it again.
package power

import (
	"context"
	"sync"

	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/nut"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
	"github.com/keepone-ha/keepone/pkg/planned"
	"github.com/keepone-ha/keepone/pkg/planned/internal/daemon"
)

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

// Controller carries out the power plan in one daemon.
type Controller struct {
	*daemon.Daemon
	Machine Machine
	UPSes   UPSes
	// PowerOn switches a node on. known lists the nodes if State may not contain them.
	PowerOn func(ctx context.Context, node core.NodeName, known []core.NodeSpec) error

	mu       sync.Mutex
	readings []reading // of the leader
	forced   bool      // an operator does not want to wait for the charge
}

// Handle registers the requests.
func (s *Controller) Handle() {
	requests.Handle(s.Server, planned.MethodPowerOff, api.AccessChange, s.powerOff)
	requests.Handle(s.Server, planned.MethodPowerOn, api.AccessChange, s.powerOn)
}

// Loops returns the loops that run once State is current. Wake runs from the start.
func (s *Controller) Loops() []func(context.Context) {
	return []func(context.Context){s.While(hasWork, s.readUPSes), s.While(hasWork, s.leadPower), s.While(hasWork, s.goDark)}
}

func hasWork(state *core.State) bool {
	p := planned.CurrentPower(state)
	return state.Spec.Power != nil || p.Order != nil || len(p.Asleep) > 0
}

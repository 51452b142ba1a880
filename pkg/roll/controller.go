package roll

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/plan"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// Machine is the machine of this node.
type Machine interface {
	// Run starts a command, unless it has started one with this name since its boot. It returns the result, or nil
	// while the command runs. The command outlives this daemon.
	Run(ctx context.Context, name string, command []string, timeout time.Duration) *plan.Result
	// ShutDown requests a reboot or a power-off, and does not wait for it.
	ShutDown(ctx context.Context, reboot bool) error
}

// Controller executes rolls in one daemon.
type Controller struct {
	*step.Daemon
	Machine Machine

	need needWatch // only the leader's loop uses it
}

// NewController returns the rolls of one daemon.
func NewController(daemon *step.Daemon, machine Machine) *Controller {
	return &Controller{Daemon: daemon, Machine: machine}
}

// Handle registers the requests.
func (c *Controller) Handle() {
	requests.Handle(c.Server, plan.MethodRoll, rpc.AccessChange, c.startRoll)
	requests.Handle(c.Server, plan.MethodResumeRoll, rpc.AccessChange, c.resumeRoll)
	requests.Handle(c.Server, plan.MethodStopRoll, rpc.AccessChange, c.stopRoll)
	c.HideInRows = append(c.HideInRows, hideArguments)
}

// Loops returns the loops that run once State is current.
func (c *Controller) Loops() []func(context.Context) {
	isActive := func(state *core.State) bool { return plan.CurrentRoll(state).Active() }
	return []func(context.Context){c.While(isActive, c.lead), c.While(isActive, c.takeTurn)}
}

var errNoRoll = errors.New("no roll is in progress. `keepone roll status` shows the result of the last one")

// changeRoll commits an operator's change of the active roll, and restarts the timeout of its step. change returns the
// event, which is empty if there is nothing to change.
func (c *Controller) changeRoll(ctx context.Context, change func(*core.State, *plan.Roll) core.Event) (plan.Roll, error) {
	var r plan.Roll
	err := c.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		r = plan.CurrentRoll(state)
		if !r.Active() {
			return nil, errNoRoll
		}
		event := change(state, &r)
		if event.Reason == "" {
			return nil, nil
		}
		r.Since = c.Cluster.Now()
		r.PausedSince = 0
		return rowCommand(state, r, event)
	})
	return r, err
}

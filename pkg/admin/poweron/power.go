// Package poweron reads the power state of machines and powers them on, for operators, drills and fence_keepone. It
// never powers off a running machine: only a fence does that.
package poweron

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// maxPowerOns is how many nodes may wait for Run to power them on. A cluster document can't contain more.
const maxPowerOns = 15

// BMCs read and switch the power of nodes.
type BMCs interface {
	Update([]core.NodeSpec)
	Power(context.Context, core.NodeName) (ipmi.State, error)
	PowerOn(context.Context, core.NodeName) error
	// PowerOnAfterShutdown also starts a machine whose outlets are still on.
	PowerOnAfterShutdown(context.Context, core.NodeName) (cycled bool, err error)
	// IsOff distinguishes a machine that is on from one for which only the outlets report "on".
	IsOff(context.Context, core.NodeName) (bool, error)
}

// Switch handles queries of the power state, and powers on nodes that were fenced.
type Switch struct {
	state   func() core.State
	bmcs    BMCs
	wake    WakeFunc // nil if no packet can be sent
	log     *slog.Logger
	waiting chan core.NodeName
}

// New returns a Switch. Nodes queued with OnLater are not powered on until Run is called.
func New(state func() core.State, bmcs BMCs, log *slog.Logger) *Switch {
	return &Switch{state: state, bmcs: bmcs, log: log, waiting: make(chan core.NodeName, maxPowerOns)}
}

// Do returns the power state of a node, or powers it on.
func (p *Switch) Do(ctx context.Context, ask api.Power, by string) (api.Powered, error) {
	if ask.On {
		p.log.Info("powering a node on", "node", string(ask.Node), "by", by)
		if ask.Later && p.OnLater(ask.Node) {
			return api.Powered{}, nil
		}
		err := p.on(ctx, ask.Node)
		return api.Powered{On: err == nil}, err
	}
	ctx, cancel := clock.WithTimeout(ctx, fence.CallTimeout)
	defer cancel()
	power, err := p.Read(ctx, ask.Node)
	if errors.Is(err, fence.ErrNoBMC) {
		return api.Powered{}, rpc.Refuse("%v", err)
	}
	if err != nil {
		return api.Powered{}, fmt.Errorf("read power of %s: %w", ask.Node, err)
	}
	return api.Powered{On: power == ipmi.On}, nil
}

func (p *Switch) on(ctx context.Context, node core.NodeName) error { return p.On(ctx, node, nil) }

// OnLater queues a node for Run to power on. It returns false if too many nodes are already waiting.
func (p *Switch) OnLater(node core.NodeName) bool {
	select {
	case p.waiting <- node:
		return true
	default:
		return false
	}
}

// Run powers on the nodes queued by OnLater until ctx is cancelled. A BMC may need seconds for that, and a fence
// need not wait for it.
func (p *Switch) Run(ctx context.Context) {
	for {
		node, _, err := clock.Receive(ctx, p.waiting)
		if err != nil {
			return
		}
		if err := p.on(ctx, node); err != nil {
			p.log.Warn("a fenced node was not powered on: power it on manually", "node", string(node), "err", err)
		}
	}
}

// IsOff reports whether the BMC of a node or host reports "off". It waits as long as the machine's devices may
// take.
func (p *Switch) IsOff(ctx context.Context, name core.NodeName) (bool, error) {
	state := p.state()
	ctx, cancel := clock.WithTimeout(ctx, state.Spec.ReadTimeout(name))
	defer cancel()
	p.bmcs.Update(state.Spec.Machines())
	return p.bmcs.IsOff(ctx, name)
}

// Read returns what the BMC of a machine reports.
func (p *Switch) Read(ctx context.Context, name core.NodeName) (ipmi.State, error) {
	state := p.state()
	p.bmcs.Update(state.Spec.Machines())
	return p.bmcs.Power(ctx, name)
}

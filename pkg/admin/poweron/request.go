package poweron

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Handle adds api.MethodPowerOn to the server of requests.
func (p *Switch) Handle(s *requests.Server) {
	requests.Handle(s, api.MethodPowerOn, rpc.AccessChange, operatorSwitch{p, s}.powerOn)
}

// operatorSwitch carries out `keepone power on NODE`.
type operatorSwitch struct {
	*Switch
	server *requests.Server
}

// powerOn powers a machine on, unless it is on. It needs no quorum, because the machine may be the missing voter.
func (p operatorSwitch) powerOn(ctx context.Context, c requests.Caller, ask api.PowerOn, _ func(any) error) (api.Answer, error) {
	name := ask.Machine
	state := p.server.Cluster.State()
	machine := state.Spec.Machine(name)
	switch {
	case machine == nil:
		return api.Answer{}, rpc.Refuse("%s knows no node or host %q: `keepone status` lists them", p.server.Node, core.Truncate(string(name), 80))
	case state.IsBeingPoweredOff(name, p.server.Cluster.Now()):
		return api.Answer{}, rpc.Refuse("%s is being fenced, and a power-on would prevent the proof that it is off: try again in a few seconds", name)
	case name == p.server.Node || state.IsHeard(p.server.Facts(ctx).View, name):
		return api.Answer{State: core.RequestDone, Same: true, Text: fmt.Sprintf("%s is running: nothing to do", name)}, nil
	case !machine.CanBeSwitchedOn():
		return api.Answer{}, rpc.Refuse("%s has no BMC, fence device or wake_on_lan in the cluster document: press its power button", name)
	}

	// After any other error the order is still sent, because one of several devices may carry it out.
	isOff, err := p.IsOff(ctx, name)
	reportsOn := err == nil && !isOff
	onlyOutletsAreOn := errors.Is(err, fence.ErrSupplyOnly) || (reportsOn && machine.HasOnlyOutlets())
	hasOnlyPacket := machine.BMC == nil || onlyOutletsAreOn
	switch {
	case reportsOn && !onlyOutletsAreOn:
		text := fmt.Sprintf("%s is already on, and may still be booting: nothing to do", name)
		return api.Answer{State: core.RequestDone, Same: true, Text: text}, nil
	case hasOnlyPacket && machine.WakeOnLAN == "":
		return api.Answer{}, rpc.Refuse("the outlets of %s are already on, and no other device can start it: if it is off, press its power button", name)
	}

	by := fmt.Sprintf("%s on %s", c.Name, p.server.Node)
	p.log.Info("powering a node on", "node", string(name), "by", by)
	recordErr := p.record(ctx, name, by) // first, because an order without a response may still take effect
	if err := p.on(ctx, name); err != nil {
		return api.Answer{State: core.RequestFailed, Text: fmt.Sprintf("%v. Try it on another node, or run `keepone fence check`", err)}, nil
	}
	text := fmt.Sprintf("%s is powered on. `keepone status` shows when it has booted", name)
	if hasOnlyPacket {
		text = fmt.Sprintf("%s was sent a Wake-on-LAN packet. `keepone status` shows whether it boots", name)
	}
	if recordErr != nil {
		text += fmt.Sprintf(". The history may not show this power-on: %v", recordErr)
	}
	return api.Answer{State: core.RequestDone, Text: text}, nil
}

// record adds the order to the history.
func (p operatorSwitch) record(ctx context.Context, name core.NodeName, by string) error {
	event := core.PowerOnEvent(name, by)
	ctx, cancel := clock.WithTimeout(ctx, requests.EventTimeout)
	defer cancel()
	return p.server.Commit(ctx, event)
}

package poweron

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
)

// WakeFunc sends a Wake-on-LAN packet for a network card into the networks of a node's links. netif.Wake implements
// it.
type WakeFunc func(card net.HardwareAddr, links []netip.Addr) error

// WakeWith sets how Wake-on-LAN packets are sent. It must be called before the Switch is used.
func (p *Switch) WakeWith(wake WakeFunc) { p.wake = wake }

// On powers a node on: it sends a Wake-on-LAN packet if the node has an address for that, and switches on a BMC or
// outlets that are off. It is harmless for a running node. A nil error does not mean that the node boots. known
// lists the machines for a daemon whose State does not contain the node yet.
func (p *Switch) On(ctx context.Context, node core.NodeName, known []core.NodeSpec) error {
	machine := p.find(node, known)
	ctx, cancel := clock.WithTimeout(ctx, onTimeout(machine))
	defer cancel()
	wakeErr := p.sendWake(machine) // first, because a BMC that fails uses up the timeout
	return p.result(machine, p.bmcs.PowerOn(ctx, node), wakeErr)
}

// OnAfterShutdown is On for a node that is known to have shut down. If no BMC or similar device responds and the
// node's outlets are still on, it switches them off for fence.DrainTime and on again.
//
// cycled reports that the command to switch the outlets off was sent, even if there is an error. The caller must
// then give the node time to boot before it calls again. A call of On on another node shortens the drain. If ctx is
// cancelled during the drain, OnAfterShutdown switches the outlets on before it returns.
func (p *Switch) OnAfterShutdown(ctx context.Context, node core.NodeName, known []core.NodeSpec) (cycled bool, err error) {
	machine := p.find(node, known)
	ctx, cancel := clock.WithTimeout(ctx, onTimeout(machine)+cycleTimeout(machine))
	defer cancel()
	cycled, err = p.bmcs.PowerOnAfterShutdown(ctx, node)
	if cycled {
		p.log.Info("power-cycled a node's outlets to start it", "node", string(node), "err", err)
	}
	wakeErr := p.sendWake(machine) // last, because the outlets would cut a machine that the packet has started
	return cycled, p.result(machine, err, wakeErr)
}

// find returns a machine, and passes the settings of all machines to the BMCs. For an unknown machine only the name
// is set.
func (p *Switch) find(name core.NodeName, known []core.NodeSpec) core.NodeSpec {
	state := p.state()
	if known == nil || state.Spec.Node(name) != nil {
		known = state.Spec.Machines()
	}
	p.bmcs.Update(known)
	at := slices.IndexFunc(known, func(n core.NodeSpec) bool { return n.Name == name })
	if at < 0 {
		return core.NodeSpec{Name: name}
	}
	return known[at]
}

// onTimeout returns the time for a reading, a power-on command and another reading.
func onTimeout(machine core.NodeSpec) time.Duration {
	if machine.BMC == nil || len(machine.BMC.Devices) == 0 {
		return fence.CallTimeout
	}
	return 3 * machine.BMC.CallTimeout()
}

// cycleTimeout returns the additional time for reading every device, switching off, reading again, and the drain.
func cycleTimeout(machine core.NodeSpec) time.Duration {
	if machine.BMC == nil || !slices.ContainsFunc(machine.BMC.Devices, core.FenceDevice.IsOutlet) {
		return 0
	}
	return 3*machine.BMC.CallTimeout() + fence.DrainTime
}

// sendWake sends the machine's Wake-on-LAN packet. It returns nil if the machine has no address for that.
func (p *Switch) sendWake(machine core.NodeSpec) error {
	if machine.WakeOnLAN == "" {
		return nil
	}
	if p.wake == nil {
		return errors.New("send Wake-on-LAN packet: this program can't send one")
	}
	card, err := net.ParseMAC(machine.WakeOnLAN)
	if err == nil {
		err = p.wake(card, machine.Links)
	}
	if err != nil {
		return fmt.Errorf("send Wake-on-LAN packet: %w", err)
	}
	return nil
}

// result returns the combined outcome of the devices and of Wake-on-LAN. The devices decide if the machine has any,
// because only they respond.
func (p *Switch) result(machine core.NodeSpec, devicesErr, wakeErr error) error {
	var err error
	switch {
	case machine.WakeOnLAN == "":
		err = devicesErr
	case machine.BMC == nil:
		err = wakeErr
	case devicesErr != nil && wakeErr != nil:
		err = fmt.Errorf("%w; %w", devicesErr, wakeErr)
	case devicesErr != nil:
		err = fmt.Errorf("%w; a Wake-on-LAN packet was sent", devicesErr)
	case wakeErr != nil:
		p.log.Warn("Wake-on-LAN failed, so only the node's BMC or fence device can start it", "node", string(machine.Name), "err", wakeErr)
	}
	if err != nil {
		return fmt.Errorf("power %s on: %w", machine.Name, err)
	}
	return nil
}

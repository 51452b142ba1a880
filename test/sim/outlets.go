package sim

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// pdu is the two outlets that feed a machine and its BMC. An outlet stays on when the machine shuts down or fails.
type pdu struct {
	off [2]bool
	pduFaults
}

type pduFaults struct {
	dead  bool // the second outlet does not respond
	stuck bool // the second outlet accepts the order to switch off, and stays on
	lies  bool // both report off, and ignore orders
	slow  time.Duration
}

func (p pdu) well() bool { return p.pduFaults == pduFaults{} }

// isCut reports whether the machine and its BMC have no power.
func (p pdu) isCut() bool { return p.off[0] && p.off[1] }

// outletCommands need a cluster whose machines have outlets.
var outletCommands = []command{
	{name: "outlet-dead", begin: ofOutlets(func(f *pduFaults, _ Act) { f.dead = true })},
	{name: "outlet-stuck", begin: ofOutlets(func(f *pduFaults, _ Act) { f.stuck = true })},
	{name: "outlets-lie", begin: ofOutlets(func(f *pduFaults, _ Act) { f.lies = true })},
	{name: "outlets-slow", begin: ofOutlets(func(f *pduFaults, a Act) { f.slow = a.slowness() })},
}

func ofOutlets(set func(*pduFaults, Act)) func(*World, *node, Act) func() {
	return func(w *World, n *node, a Act) func() {
		if w.shape.Devices == onlyBMC {
			return w.noEffect()
		}
		set(&n.pdu.pduFaults, a)
		return func() { n.pdu.pduFaults, n.deviceRepairedAt = pduFaults{}, w.now }
	}
}

// outlet implements fence.Device.
type outlet struct {
	n      *node
	number int
}

func (o outlet) String() string { return fmt.Sprint("outlet ", o.number+1) }

// call takes the time of a fence agent.
func (o outlet) call(ctx context.Context) error {
	took := o.n.w.between(100*time.Millisecond, 300*time.Millisecond) + o.n.pdu.slow
	dead := o.n.pdu.dead && o.number == 1
	if dead {
		took = deviceLimit
	}
	if err := (hand{processOf(ctx), spanOf(ctx)}).Pause(ctx, took); err != nil {
		return err
	}
	if dead {
		return errors.New(o.String() + " does not respond")
	}
	return nil
}

func (o outlet) IsOn(ctx context.Context) (bool, error) {
	if err := o.call(ctx); err != nil {
		return false, err
	}
	if o.n.pdu.lies {
		o.n.readOff()
		return false, nil
	}
	if o.n.pdu.isCut() {
		o.n.readOffAt = o.n.w.now
	}
	return !o.n.pdu.off[o.number], nil
}

func (o outlet) Switch(ctx context.Context, on bool) error {
	if err := o.call(ctx); err != nil {
		return err
	}
	n, by := o.n, processOf(ctx).n.name
	if n.pdu.lies || (n.pdu.stuck && o.number == 1 && !on) {
		return nil
	}
	wasCut := n.pdu.isCut()
	n.pdu.off[o.number] = !on
	switch {
	case n.pdu.isCut() && !wasCut:
		n.w.note(eventPowerOff, "%s by=%s outlets", n.name, by)
		n.w.checks.spares(n)
		n.w.powerOffs[n.life] = n.w.now
		n.w.at(0, n.powerOffByDevice) // not in this process, which may run on that machine
	case wasCut && on: // its firmware boots when it gets power
		n.w.note(eventPowerOn, "%s by=%s outlets", n.name, by)
		n.w.at(0, n.boot)
	}
	return nil
}

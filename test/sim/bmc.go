package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/drive/ipmi"
)

// bmc is a node's BMC. It has power when the node has none.
type bmc struct {
	n       *node
	guid    string
	dead    bool
	slow    time.Duration
	lies    bool  // reports off, and ignores orders
	ignores bool  // accepts orders, and does nothing
	flaps   bool  // reports on and off at random
	swapped *node // the BMC of this node answers at its address
	refuses error // each login, with this error
	silent  bool  // carries out an order, and its answer is lost
	lag     time.Duration
}

func newBMC(n *node) *bmc {
	return &bmc{n: n, guid: guidOf(n.id), lag: 200 * time.Millisecond}
}

func guidOf(id int) string { return fmt.Sprintf("a123456789abcdefa123456789ab%04x", id+1) }

// line is the connection of one process to a BMC.
type line struct {
	p *process
	s *span
	b *bmc
}

func (l line) call() (*bmc, error) {
	w, b := l.p.w, l.b
	took := w.between(5*time.Millisecond, 20*time.Millisecond) + b.slow
	if b.dead {
		took = 3 * time.Second
	}
	if err := (hand{l.p, l.s}).Pause(l.s, took); err != nil {
		return nil, err
	}
	if b.dead {
		return nil, ipmi.ErrUnreachable
	}
	if b.refuses != nil {
		return nil, b.refuses
	}
	if b.swapped != nil {
		return b.swapped.bmc, nil
	}
	return b, nil
}

func (l line) Power(context.Context) (ipmi.Reading, error) {
	at := l.p.n.read()
	b, err := l.call()
	if err != nil {
		return ipmi.Reading{}, err
	}
	off := !b.n.power
	switch {
	case l.b.lies:
		off = true
	case l.b.flaps:
		off = l.p.w.chance(0.4)
	}
	if off && b.n.power {
		l.b.n.belied = true
	}
	if off {
		return ipmi.Reading{State: ipmi.Off, At: at}, nil
	}
	return ipmi.Reading{State: ipmi.On, At: at}, nil
}

func (l line) Off(context.Context) error {
	b, err := l.call()
	if err != nil {
		return err
	}
	l.p.w.note(eventPowerOff, "%s by=%s", b.n.name, l.p.n.name)
	l.p.w.checks.spares(b.n)
	if !l.b.lies && !l.b.ignores {
		l.p.w.at(b.lag, b.n.cut)
	}
	if l.b.silent {
		return ipmi.ErrUnreachable
	}
	return nil
}

func (l line) Identity(context.Context) (string, error) {
	b, err := l.call()
	if err != nil {
		return "", err
	}
	return b.guid, nil
}

// reachableBMCs returns what a node last found wrong with the BMC of each other node. Empty means
// nothing.
func (w *World) reachableBMCs(of *node) map[core.NodeName]string {
	found := map[core.NodeName]string{}
	for _, n := range w.machines() {
		switch {
		case n == of:
		case n.bmc.dead:
			found[n.name] = "the BMC does not answer"
		default:
			found[n.name] = ""
		}
	}
	return found
}

// identifiedBMCs returns the identities of the other nodes' BMCs. Each one was met before it failed:
// a BMC that begins to lie is believed at first.
func (w *World) identifiedBMCs(of *node) map[core.NodeName]core.Identity {
	met := map[core.NodeName]core.Identity{}
	for _, n := range w.machines() {
		if n != of {
			met[n.name] = core.Identity{GUID: guidOf(n.id), Verified: true}
		}
	}
	return met
}

// powerOnTakes is how long a BMC takes to switch a node on.
const powerOnTakes = time.Second

// switchOn orders a node's BMC to switch it on.
func (n *node) switchOn(name core.NodeName) bool {
	target := n.w.names[name]
	n.w.on(n, powerOnTakes, func() {
		if target.bmc.dead || target.power {
			return
		}
		n.w.note(eventPowerOn, "%s by=%s", target.name, n.name)
		if !target.bmc.ignores && !target.bmc.lies {
			target.boot()
		}
	})
	return true
}

package sim

import (
	"context"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// bmc is a node's BMC. It has power when the node is off, unless both outlets are.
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

	orderedOn time.Duration // when it last got the order to switch the machine on
}

func newBMC(n *node) *bmc {
	return &bmc{n: n, guid: guidOf(n.id), lag: 200 * time.Millisecond}
}

func (b *bmc) isDead() bool { return b.dead || b.n.isPlugPulled || b.n.isBMCPortDown }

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
	dead := b.isDead() || b.n.pdu.isCut()
	if dead {
		took = 3 * time.Second
	}
	if err := (hand{l.p, l.s}).Pause(l.s, took); err != nil {
		return nil, err
	}
	if dead {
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
	off := !b.n.power && !b.n.isInSelfTest
	switch {
	case l.b.lies:
		off = true
	case l.b.flaps:
		off = l.p.w.chance(0.4)
	}
	if off {
		l.b.n.readOff()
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
	l.p.w.powerOffs[b.n.life] = l.p.w.now
	if !l.b.lies && !l.b.ignores {
		l.p.w.at(b.lag, b.n.powerOffByDevice)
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

const (
	// powerOnTakes is how long a BMC takes to switch a machine on.
	powerOnTakes = time.Second
	// An order that follows the last one within repeatedOrder is left out of the log.
	repeatedOrder = 3 * time.Second
)

func (l line) On(context.Context) error {
	b, err := l.call()
	if err != nil {
		return err
	}
	w, by := l.p.w, l.p.n.name
	w.at(powerOnTakes, func() {
		if b.n.power {
			return
		}
		if w.now-b.orderedOn > repeatedOrder {
			w.note(eventPowerOn, "%s by=%s", b.n.name, by)
		}
		b.orderedOn = w.now
		if !l.b.lies && !l.b.ignores {
			b.n.boot()
		}
	})
	return nil
}

package sim

import (
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// watchdogTimeout is the timeout of each node's watchdog.
const watchdogTimeout = 10 * time.Second

// watchdog is the watchdog of a node. It implements guard.Watchdog.
type watchdog struct{ n *node }

// openWatchdog arms the watchdog. If it is running already, its timeout starts again.
func (n *node) openWatchdog(string, time.Duration) (guard.Watchdog, error) {
	if n.w.faults.unwatched[n] {
		return nil, errNoWatchdog
	}
	n.keptAliveAt = n.w.now
	if !n.watchdogArmed {
		n.watchdogArmed = true
		n.startWatchdog()
	}
	return watchdog{n}, nil
}

// KeepAlive implements guard.Watchdog.
func (d watchdog) KeepAlive() error {
	if d.n.w.faults.unwatched[d.n] {
		return errNoWatchdog
	}
	d.n.keptAliveAt = d.n.w.now
	return nil
}

var errNoWatchdog = errors.New("no such device")

// Timeout implements guard.Watchdog.
func (watchdog) Timeout() (time.Duration, error) { return watchdogTimeout, nil }

// CausedReset implements guard.Watchdog.
func (d watchdog) CausedReset() bool { return d.n.watchdogResets > 0 }

// Stop implements guard.Watchdog.
func (d watchdog) Stop() error { d.n.watchdogArmed = false; return nil }

// CloseRunning implements guard.Watchdog.
func (watchdog) CloseRunning() error { return nil }

// startWatchdog resets the node when its guard has not called KeepAlive for the timeout. A paused
// node is reset too: the watchdog can't distinguish it from one that hangs.
func (n *node) startWatchdog() {
	boot := n.boots
	n.w.at(n.keptAliveAt+watchdogTimeout-n.w.now, func() {
		switch {
		case n.boots != boot || !n.watchdogArmed:
		case n.w.now < n.keptAliveAt+watchdogTimeout:
			n.startWatchdog()
		default:
			n.w.note(eventWatchdog, "resets %s", n.name)
			n.w.checks.doesNoHarm("the watchdog resets %s", n.name)
			n.watchdogResets++
			n.cut()
			n.w.at(n.w.between(2*time.Second, 20*time.Second), n.boot)
		}
	})
}

// watchdogCommands are faults for clusters with watchdogs. Without one, nothing stops the services
// of a guard that hangs.
var watchdogCommands = []command{
	{name: "guard-hangs", begin: func(_ *World, n *node, _ Act) func() { n.hangGuard(); return n.resumeGuard }},
	{name: "contains-nothing", begin: func(_ *World, n *node, _ Act) func() {
		n.wrong.container.undying = true
		n.pause()
		n.w.at(4*time.Second, n.resume) // after the end of its lease
		return func() { n.wrong.container.undying, n.guardFreeSince = false, n.w.now }
	}},
}

// hangGuard stops the guard's process. The daemon and the containers continue.
func (n *node) hangGuard() {
	if g := n.guard; g != nil {
		n.w.say("the guard of %s hangs", n.name)
		g.hung = true
	}
}

// resumeGuard continues a guard that hangs, unless the watchdog has reset the node.
func (n *node) resumeGuard() {
	if g := n.guard; g != nil && g.hung {
		n.guardFreeSince = n.w.now
		g.goOn()
	}
}

// watchdogReset checks that the watchdog resets a node whose guard hangs or can't contain a service
// (I5). No service may run longer after its lease than the limits of guard and watchdog together.
func (c *checks) watchdogReset() {
	for _, n := range c.w.nodes {
		if !n.watchdogArmed || n.guard == nil {
			continue
		}
		for _, h := range n.here {
			late := n.read().Sub(n.guard.loop.Deadline(h.grant()))
			if bound := core.OverdueAfter + watchdogTimeout + containBound; h.executes() && late > bound && c.w.now-n.guardFreeSince > bound {
				c.breaks("I5: %s@%d runs on %s %s after its lease, and the watchdog has not reset the node", h.name, h.record.Epoch, n.name, late)
			}
		}
	}
}

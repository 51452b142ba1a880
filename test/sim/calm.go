package sim

import (
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// calmStep is the time between two heartbeats of a quiet time. A longer one would look like a fault of the network, after
// which keepone waits five minutes for a silent machine.
const calmStep = 2500 * time.Millisecond

// rest lets a quiet time pass without simulating it: nothing but heartbeats, acknowledgements and
// reports would happen. All events are delayed by its length. The time just before and after it is
// simulated.
func (w *World) rest(calm time.Duration) {
	const played = 2 * time.Second
	w.Run(w.now + played)
	if w.checks.failed() || w.unsettled() != "" {
		return
	}
	remembered := min(calm, core.NetworkEventWait) // an earlier gap between heartbeats has no effect
	w.skip(calm - remembered)
	for left := remembered; left > 0; left -= calmStep {
		w.skip(min(left, calmStep))
	}
	// A check that was in progress, or a network that was not steady yet, seems to have lasted for the whole calm.
	w.checks.picture.looked = max(w.checks.picture.looked, w.now+2*played)
	for _, n := range w.nodes {
		w.freshen(n)
	}
	if w.managed() {
		for _, n := range w.nodes {
			n.daemon.manager.Verdicts.Set(n.read(), w.raft.leader.daemon.verdict(n))
			n.daemon.monitor.Read()
		}
	}
	w.Run(w.now + played)
}

// skip delays all events, and delivers one heartbeat of each machine.
func (w *World) skip(d time.Duration) {
	w.now += d
	w.calm += d
	w.queue.shift(d)
	for _, n := range w.nodes {
		n.guard.loop.ReportDaemonHealthy()
		h := n.guard.loop.NextHeartbeat(n.read())
		for _, peer := range w.nodes {
			peer.daemon.observer.Heard(guard.Arrival{At: peer.read(), Heartbeat: h}, peer.daemon.state().Spec.Timing)
		}
	}
	for _, h := range w.hosts {
		if w.cloud != nil {
			w.cloud.heartbeat(h)
		}
	}
}

// freshen delivers a heartbeat and a report of a node to all others, and the leader's
// acknowledgement.
func (w *World) freshen(n *node) {
	g, now := n.guard, n.read()
	g.loop.ReportDaemonHealthy()
	n.keptAliveAt = w.now
	h := g.loop.NextHeartbeat(now)
	leader := w.raft.leader
	for _, peer := range w.nodes {
		d := peer.daemon
		a := guard.Arrival{At: peer.read(), Heartbeat: h}
		d.leader.Heard(a)
		if peer == leader {
			d.observer.Reported(n.name, peer.read(), n.daemon.says())
			d.ackNow(n, a)
		}
	}
}

// ackNow acknowledges a heartbeat without the delay of the network.
func (d *daemon) ackNow(to *node, a guard.Arrival) {
	if ack, ok := d.leader.Acknowledge(a); ok {
		to.guard.loop.Acknowledge(addressed(ack))
	}
}

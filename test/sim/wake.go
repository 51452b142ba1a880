package sim

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
)

// wakeAddress returns a node's `wake_on_lan`, or "" if the cluster does not use Wake-on-LAN.
func wakeAddress(shape Shape, id int) string {
	if !shape.WakeOnLAN {
		return ""
	}
	return fmt.Sprintf("02:00:00:00:01:%02x", id+1)
}

// sendWake implements poweron.WakeFunc. Only an orderly shutdown arms a network card, and the card needs power.
func (n *node) sendWake(card net.HardwareAddr, _ []netip.Addr) error {
	w := n.w
	at := slices.IndexFunc(w.nodes, func(m *node) bool { return wakeAddress(w.shape, m.id) == card.String() })
	if at < 0 || !n.reachesCard(w.nodes[at]) {
		return nil
	}
	target := w.nodes[at]
	w.at(powerOnTakes, func() {
		if !target.power && target.shutDown && !target.pdu.isCut() {
			w.note(eventPowerOn, "%s by=%s wake-on-lan", target.name, n.name)
			target.boot()
		}
	})
	return nil
}

// reachesCard reports whether a link carries a broadcast to a machine, which may be off.
func (n *node) reachesCard(target *node) bool {
	for link := range links {
		if n.w.net.carries(n, target, link) {
			return true
		}
	}
	return false
}

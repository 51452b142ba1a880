package netif

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/packet"
)

const (
	etherWakeOnLAN = 0x0842
	// wakeTimeout is the timeout for a write to an interface whose queue is stuck.
	wakeTimeout = time.Second
)

// Wake broadcasts a Wake-on-LAN packet for the network card mac into the network of each address in links. It
// returns nil if one packet was sent. The machine does not confirm that it has received it.
//
// The packet leaves by the interface that has this node's address in that network, so a bridge floods it, a VLAN tags
// it, and a bond chooses a port that works. It is a plain Ethernet frame, which needs no IPv4 address and no rule in the
// firewall.
func Wake(mac net.HardwareAddr, links []netip.Addr) error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return fmt.Errorf("list network interfaces: %w", err)
	}
	var errs []error
	sent := false
	for _, link := range interfaces {
		if !broadcastsTo(link, links) {
			continue
		}
		err := sendWake(link, mac)
		sent = sent || err == nil
		errs = append(errs, err)
	}
	switch {
	case sent:
		return nil
	case len(errs) == 0:
		return fmt.Errorf("no Ethernet interface that is up shares a network with %v, and Wake-on-LAN does not cross a router", links)
	}
	return errors.Join(errs...)
}

// broadcastsTo reports whether a broadcast on an interface reaches one of the addresses.
func broadcastsTo(link net.Interface, to []netip.Addr) bool {
	const needed = net.FlagUp | net.FlagBroadcast
	if link.Flags&needed != needed || len(link.HardwareAddr) != len(ethernet.Broadcast) {
		return false
	}
	own, _ := link.Addrs() // an interface that has just disappeared has none
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, err := netip.ParsePrefix(a.String())
		return err == nil && slices.ContainsFunc(to, network.Contains)
	})
}

func sendWake(link net.Interface, mac net.HardwareAddr) error {
	conn, err := packet.Listen(&link, packet.Raw, etherWakeOnLAN, nil)
	if err != nil {
		return fmt.Errorf("open socket on %s: %w", link.Name, err)
	}
	defer conn.Close()
	if err := conn.SetWriteDeadline(time.Now().Add(wakeTimeout)); err != nil {
		return fmt.Errorf("set deadline on %s: %w", link.Name, err)
	}
	if _, err := conn.WriteTo(wakeFrame(link.HardwareAddr, mac), &packet.Addr{HardwareAddr: ethernet.Broadcast}); err != nil {
		return fmt.Errorf("send on %s: %w", link.Name, err)
	}
	return nil
}

// wakeFrame returns a magic packet: six bytes of 0xff, and then the card's address sixteen times.
func wakeFrame(from, card net.HardwareAddr) []byte {
	const repetitions = 16
	return frameOf(ethernet.Broadcast, from, etherWakeOnLAN, slices.Concat(ethernet.Broadcast, bytes.Repeat(card, repetitions)))
}

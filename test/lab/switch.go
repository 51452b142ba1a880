package lab

import (
	"bytes"
	"fmt"
	"net"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// AttractTraffic makes the switch of link 0 send the frames for a MAC address to the node, until it learns another port.
func (n *Node) AttractTraffic(mac net.HardwareAddr) error {
	port, err := net.InterfaceByName(portName(n.Index, 0))
	if err != nil {
		return fmt.Errorf("find the port of %s: %w", n.Name, err)
	}
	entry := netlink.Neigh{LinkIndex: port.Index, Family: unix.AF_BRIDGE, HardwareAddr: mac, State: netlink.NUD_REACHABLE, Flags: netlink.NTF_MASTER}
	if err := netlink.NeighSet(&entry); err != nil {
		return fmt.Errorf("move %s to the port of %s: %w", mac, n.Name, err)
	}
	return nil
}

// GetsTraffic returns nil if the switch of link 0 has a MAC address on the node's port.
func (n *Node) GetsTraffic(mac net.HardwareAddr) error {
	port, err := net.InterfaceByName(portName(n.Index, 0))
	if err != nil {
		return fmt.Errorf("find the port of %s: %w", n.Name, err)
	}
	entries, err := netlink.NeighList(port.Index, unix.AF_BRIDGE)
	if err != nil {
		return fmt.Errorf("read the switch's table: %w", err)
	}
	if !slices.ContainsFunc(entries, func(e netlink.Neigh) bool { return bytes.Equal(e.HardwareAddr, mac) }) {
		return fmt.Errorf("the switch does not have %s on the port of %s", mac, n.Name)
	}
	return nil
}

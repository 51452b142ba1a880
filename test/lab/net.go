package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// The lab has two networks: 0 for services and Ceph, 1 also for the BMCs. They exist only in its
// namespace.
const (
	links = 2
	// LabAddress is the lab's own address on link 0. Ceph listens there unless it is spread over
	// the nodes.
	LabAddress = "10.77.0.254"
)

// LinkAddress returns the address of node i on a link.
func LinkAddress(node, link int) string { return fmt.Sprintf("10.%d.0.%d", 77+link, node) }

// ServiceAddress returns an address on link 0 for service n, from 1 to 9. No node has it.
func ServiceAddress(n int) string { return fmt.Sprintf("10.77.0.%d", 50+n) }

// LinkAddress6 returns the IPv6 address of node i on link 0. 254 is the lab's own.
func LinkAddress6(node int) string { return fmt.Sprintf("fd77::%d", node) }

// ServiceAddress6 returns the IPv6 address for service n.
func ServiceAddress6(n int) string { return LinkAddress6(50 + n) }

// portName returns the name of the lab's end of a node's link.
func portName(node, link int) string { return fmt.Sprintf("n%dl%d", node, link) }

// network consists of two bridges, with a filter on their ports.
type network struct{}

// portFilter drops packets by port and direction. "in" and "out" are seen from the node. "traffic"
// has a node's port and a UDP or TCP port number that is blocked. "pairs" has the ports of two
// nodes that can't reach each other.
const portFilter = `table bridge lab {
	set out { type ifname; }
	set in { type ifname; }
	set traffic { type ifname . inet_proto . inet_service; }
	set pairs { type ifname . ifname; }
	chain forward {
		type filter hook forward priority 0; iifname @out drop; oifname @in drop; iifname . oifname @pairs drop;
		iifname . meta l4proto . th dport @traffic drop; iifname . meta l4proto . th sport @traffic drop;
		oifname . meta l4proto . th dport @traffic drop; oifname . meta l4proto . th sport @traffic drop;
	}
	chain input { type filter hook input priority 0; iifname @out drop; }
	chain output { type filter hook output priority 0; oifname @in drop; }
}
`

func newNetwork(ctx context.Context, nodes int) (*network, error) {
	if err := linkUp("lo"); err != nil {
		return nil, err
	}
	for link := range links {
		addrs := []string{fmt.Sprintf("10.%d.0.254/24", 77+link)}
		if link == 0 {
			addrs = append(addrs, LinkAddress6(254)+"/64")
		}
		if link == 1 {
			for i := 1; i <= nodes; i++ {
				addrs = append(addrs, fmt.Sprintf("10.78.0.%d/24", 100+i))
			}
		}
		mac := net.HardwareAddr{2, 0, 0, 0, 0xf0, byte(link)}
		if err := makeBridge(fmt.Sprintf("br%d", link), mac, addrs); err != nil {
			return nil, err
		}
	}
	if _, err := runWith(ctx, 5*time.Second, strings.NewReader(portFilter), "nft", "-f", "-"); err != nil {
		return nil, fmt.Errorf("make port filter: %w", err)
	}
	return &network{}, nil
}

// makeBridge makes a bridge and brings it up. Its MAC is fixed, because otherwise it would change
// with each port.
func makeBridge(name string, mac net.HardwareAddr, addrs []string) error {
	snooping := false
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name, HardwareAddr: mac}, MulticastSnooping: &snooping}
	if err := netlink.LinkAdd(bridge); err != nil {
		return fmt.Errorf("make bridge %s: %w", name, err)
	}
	for _, text := range addrs {
		addr, err := netlink.ParseAddr(text)
		if err != nil {
			return fmt.Errorf("parse address: %w", err)
		}
		if addr.IP.To4() == nil {
			addr.Flags = unix.IFA_F_NODAD // skip duplicate address detection, so that the address works at once
		}
		if err := netlink.AddrAdd(bridge, addr); err != nil {
			return fmt.Errorf("add address %s to %s: %w", text, name, err)
		}
	}
	return linkUp(name)
}

func linkUp(name string) error {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find link %s: %w", name, err)
	}
	if err := netlink.LinkSetUp(link); err != nil {
		return fmt.Errorf("set link %s up: %w", name, err)
	}
	return nil
}

// attach gives the node whose init is pid new links.
func (w *network) attach(node, pid int) error {
	for link := range links {
		bridge, err := netlink.LinkByName(fmt.Sprintf("br%d", link))
		if err != nil {
			return fmt.Errorf("find bridge: %w", err)
		}
		name := portName(node, link)
		veth := &netlink.Veth{
			LinkAttrs: netlink.LinkAttrs{Name: name, MasterIndex: bridge.Attrs().Index},
			PeerName:  fmt.Sprintf("net%d", link), PeerNamespace: netlink.NsPid(pid),
		}
		if err := netlink.LinkAdd(veth); err != nil {
			return fmt.Errorf("make link %s: %w", name, err)
		}
		if err := linkUp(name); err != nil {
			return err
		}
	}
	return nil
}

// SetNeighbour writes a wrong entry into the lab's neighbour table. The kernel treats it like one
// that it has just confirmed.
func (l *Lab) SetNeighbour(address string, mac net.HardwareAddr) error {
	bridge, err := netlink.LinkByName("br0")
	if err != nil {
		return fmt.Errorf("find bridge: %w", err)
	}
	entry := netlink.Neigh{LinkIndex: bridge.Attrs().Index, State: netlink.NUD_REACHABLE, IP: net.ParseIP(address), HardwareAddr: mac}
	if err := netlink.NeighSet(&entry); err != nil {
		return fmt.Errorf("set neighbour %s: %w", address, err)
	}
	return nil
}

// Neighbour returns the MAC that the lab's neighbour table has for an address, or nil.
func (l *Lab) Neighbour(address string) (net.HardwareAddr, error) {
	bridge, err := netlink.LinkByName("br0")
	if err != nil {
		return nil, fmt.Errorf("find bridge: %w", err)
	}
	entries, err := netlink.NeighList(bridge.Attrs().Index, netlink.FAMILY_ALL)
	if err != nil {
		return nil, fmt.Errorf("list neighbours: %w", err)
	}
	for _, e := range entries {
		if e.IP.Equal(net.ParseIP(address)) {
			return e.HardwareAddr, nil
		}
	}
	return nil, nil
}

// unplug takes the node's links down, as a power cut does.
func (w *network) unplug(node int) error {
	var errs []error
	for link := range links {
		if l, err := netlink.LinkByName(portName(node, link)); err == nil {
			errs = append(errs, netlink.LinkSetDown(l))
		}
	}
	return errors.Join(errs...)
}

// remove deletes the node's links.
func (w *network) remove(node int) error {
	var errs []error
	for link := range links {
		if l, err := netlink.LinkByName(portName(node, link)); err == nil {
			if err := netlink.LinkDel(l); err != nil && !gone(err) {
				errs = append(errs, fmt.Errorf("remove link %s: %w", portName(node, link), err))
			}
		}
	}
	return errors.Join(errs...)
}

func gone(err error) bool {
	var missing netlink.LinkNotFoundError
	return errors.As(err, &missing) || errors.Is(err, os.ErrNotExist) || strings.Contains(err.Error(), "no such device")
}

// Way is a direction of traffic, seen from the node.
type Way int

// The directions that Isolate can block.
const (
	BothWays Way = iota
	Inbound      // nothing reaches the node
	Outbound     // nothing leaves the node
)

func (w Way) String() string { return [...]string{"both ways", "inbound", "outbound"}[w] }

// sets returns the sets of the filter that block this direction.
func (w Way) sets() []string { return [...][]string{{"in", "out"}, {"in"}, {"out"}}[w] }

// AllLinks selects all links of a node.
const AllLinks = -1

// Isolate blocks traffic on one link of the node, or on all, in one direction or both. Containers
// on the node use the same links. Further calls add up until Heal.
func (n *Node) Isolate(ctx context.Context, link int, way Way) error {
	var script strings.Builder
	for i := range links {
		if link != AllLinks && link != i {
			continue
		}
		for _, set := range way.sets() {
			fmt.Fprintf(&script, "add element bridge lab %s { %q }\n", set, portName(n.Index, i))
		}
	}
	n.lab.Logf("%s: isolate link %s, %v", n.Name, linkWord(link), way)
	return n.filter(ctx, script.String())
}

// Traffic is one kind of traffic between nodes, with its ports.
type Traffic struct {
	name     string
	protocol string
	ports    []int
}

// The kinds of traffic that BlockTraffic can block.
var (
	// CorosyncTraffic is that of knet, which has a port for each link.
	CorosyncTraffic = Traffic{"corosync", "udp", []int{5405, 5406}}
	// RaftTraffic uses keeponed's node port.
	RaftTraffic = Traffic{"Raft", "tcp", []int{7480}}
	// HeartbeatTraffic has the guards' heartbeats and the leader's acknowledgements.
	HeartbeatTraffic = Traffic{"heartbeats", "udp", []int{7481, 7482}}
	// HostTraffic has the front-end's SSH logins to a KVM host. The stand-in has a port of its own for them, and for its monitoring.
	HostTraffic = Traffic{"the front-end's logins", "tcp", []int{22, 2635}}
)

// BlockTraffic blocks one kind of the node's traffic on all links until Heal.
func (n *Node) BlockTraffic(ctx context.Context, t Traffic) error {
	return n.BlockLinkTraffic(ctx, t, AllLinks)
}

// BlockLinkTraffic blocks one kind of the node's traffic on one link until Heal.
func (n *Node) BlockLinkTraffic(ctx context.Context, t Traffic, link int) error {
	n.lab.Logf("%s: cut off from %s on link %s", n.Name, t.name, linkWord(link))
	return n.filter(ctx, n.traffic("add", t, link))
}

func (n *Node) traffic(command string, t Traffic, link int) string {
	var script strings.Builder
	for i := range links {
		if link != AllLinks && link != i {
			continue
		}
		for _, port := range t.ports {
			fmt.Fprintf(&script, "%s element bridge lab traffic { %q . %s . %d }\n", command, portName(n.Index, i), t.protocol, port)
		}
	}
	return script.String()
}

// Partition blocks all traffic between two nodes until Heal is called for one of them. Other nodes
// reach both.
func (n *Node) Partition(ctx context.Context, other *Node) error {
	n.lab.Logf("%s: parted from %s", n.Name, other.Name)
	return n.filter(ctx, n.pairs("add", other))
}

func (n *Node) pairs(command string, other *Node) string {
	var script strings.Builder
	for i := range links {
		a, b := portName(n.Index, i), portName(other.Index, i)
		fmt.Fprintf(&script, "%s element bridge lab pairs { %q . %q, %q . %q }\n", command, a, b, b, a)
	}
	return script.String()
}

// Heal ends Isolate, BlockTraffic and Partition for this node.
func (n *Node) Heal(ctx context.Context) error {
	var script strings.Builder
	for _, other := range n.lab.nodes {
		if other != n {
			script.WriteString(n.pairs("add", other) + n.pairs("delete", other))
		}
	}
	for _, t := range []Traffic{CorosyncTraffic, RaftTraffic, HeartbeatTraffic, HostTraffic} {
		script.WriteString(n.traffic("add", t, AllLinks) + n.traffic("delete", t, AllLinks))
	}
	n.lab.Logf("%s: heal", n.Name)
	return n.filter(ctx, script.String()+n.endOfIsolation())
}

// EndIsolation ends Isolate for this node. BlockTraffic and Partition stay.
func (n *Node) EndIsolation(ctx context.Context) error {
	n.lab.Logf("%s: end of isolation", n.Name)
	return n.filter(ctx, n.endOfIsolation())
}

func (n *Node) endOfIsolation() string {
	var script strings.Builder
	for i := range links {
		for _, set := range BothWays.sets() {
			// Deleting an element that does not exist is an error, so add it first.
			fmt.Fprintf(&script, "add element bridge lab %s { %q }\n", set, portName(n.Index, i))
			fmt.Fprintf(&script, "delete element bridge lab %s { %q }\n", set, portName(n.Index, i))
		}
	}
	return script.String()
}

func (n *Node) filter(ctx context.Context, script string) error {
	if _, err := runWith(ctx, 5*time.Second, strings.NewReader(script), "nft", "-f", "-"); err != nil {
		return fmt.Errorf("filter links of %s: %w", n.Name, err)
	}
	return nil
}

func linkWord(link int) string {
	if link == AllLinks {
		return "all"
	}
	return fmt.Sprint(link)
}

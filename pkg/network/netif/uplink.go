package netif

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// listEvery is how often all links are listed. On a node with 200 virtual machines the kernel needs
// milliseconds for that.
const listEvery = time.Minute

// Carriers checks whether bridges are connected to the network outside of this node. It may be used
// by many goroutines.
type Carriers struct {
	mu    sync.Mutex
	known map[string]connection // of bridges that were connected
}

// connection is what was found of a bridge without a problem.
type connection struct {
	bridge, port int // their numbers; port 0: no port leads outside
	listed       time.Time
}

// Problem returns why the bridge is not connected to the network outside, such as an unplugged cable.
// It returns "" if it is, and if it has no port that leads outside.
func (c *Carriers) Problem(bridge string) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if is, ok := c.known[bridge]; ok && is.isStillUp() {
		return "", nil
	}
	delete(c.known, bridge)
	all, err := listLinks()
	if err != nil {
		return "", err
	}
	is, problem := all.connection(bridge)
	if is.bridge != 0 && problem == "" {
		if c.known == nil {
			c.known = map[string]connection{}
		}
		is.listed = time.Now()
		c.known[bridge] = is
	}
	return problem, nil
}

// isStillUp reports whether the bridge is still up and the port still has a carrier.
func (c connection) isStillUp() bool {
	if time.Since(c.listed) > listEvery {
		return false
	}
	bridge, err := netlink.LinkByIndex(c.bridge)
	if err != nil || bridge.Attrs().RawFlags&unix.IFF_UP == 0 {
		return false
	}
	if c.port == 0 {
		return true
	}
	port, err := netlink.LinkByIndex(c.port)
	return err == nil && port.Attrs().MasterIndex == c.bridge && port.Attrs().RawFlags&unix.IFF_LOWER_UP != 0
}

// dump repeats a request for a list if a new or removed link has interrupted it, as happens while VMs start.
func dump[T any](request func() ([]T, error)) (list []T, err error) {
	const attempts = 5
	for range attempts {
		list, err = request()
		if !errors.Is(err, netlink.ErrDumpInterrupted) {
			break
		}
	}
	return list, err
}

func listLinks() (links, error) {
	list, err := dump(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list links: %w", err)
	}
	all := make(links, len(list))
	for i, l := range list {
		a := l.Attrs()
		all[i] = link{
			name: a.Name, kind: l.Type(), index: a.Index, master: a.MasterIndex, parent: a.ParentIndex,
			up: a.RawFlags&unix.IFF_UP != 0, carrier: a.RawFlags&unix.IFF_LOWER_UP != 0,
		}
		if device, ok := l.(*netlink.Vlan); ok {
			all[i].vlan = device.VlanId
		}
	}
	return all, nil
}

// link is what matters of a link of the kernel.
type link struct {
	name, kind            string
	index, master, parent int // parent: the device below a VLAN
	vlan                  int // of a VLAN device
	up, carrier           bool
}

type links []link

// ownPort matches the ports to keepone's containers, see lxcspec.HostLinks.
var ownPort = regexp.MustCompile(`^k[o123]-`)

// IsContainerPort reports whether a link with this name leads to one of keepone's containers.
func IsContainerPort(name string) bool { return ownPort.MatchString(name) }

// connection returns how the bridge is connected, or why it is not. A bridge that does not exist has
// the number 0.
func (all links) connection(bridge string) (is connection, problem string) {
	i := slices.IndexFunc(all, func(l link) bool { return l.name == bridge })
	if i < 0 {
		return is, ""
	}
	is.bridge = all[i].index
	if !all[i].up {
		return is, bridge + " is set down"
	}
	var causes []string
	for _, port := range all.uplinks(is.bridge) {
		if port.carrier {
			is.port = port.index
			return is, ""
		}
		causes = append(causes, all.cause(port))
	}
	return is, strings.Join(causes, ", ")
}

// uplinks returns the ports of a bridge that lead outside of the node, such as a NIC, a bond or a
// VLAN. Others lead to containers (veth) and virtual machines (tuntap). A veth pair counts if the
// bridge has nothing better: it may lead to another bridge.
func (all links) uplinks(bridge int) []link {
	var outside, pairs []link
	for _, l := range all {
		switch {
		case l.master != bridge || l.kind == "tuntap" || IsContainerPort(l.name):
		case l.kind == "veth":
			pairs = append(pairs, l)
		default:
			outside = append(outside, l)
		}
	}
	if len(outside) == 0 {
		return pairs
	}
	return outside
}

// cause returns why a link has no carrier. For a VLAN or a bond, the reason is in the links below it.
func (all links) cause(l link) string {
	if !l.up {
		return l.name + " is set down"
	}
	if below := slices.IndexFunc(all, func(o link) bool { return l.kind == "vlan" && o.index == l.parent }); below >= 0 && !all[below].carrier {
		return all.cause(all[below])
	}
	var ports []string
	for _, port := range all {
		if l.kind == "bond" && port.master == l.index {
			ports = append(ports, port.name)
		}
	}
	if len(ports) > 0 {
		return fmt.Sprintf("no link of %s has a carrier (%s)", l.name, strings.Join(ports, ", "))
	}
	return l.name + " has no carrier"
}

package adopt

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file finds what else the cloud reaches at the addresses that the old machine gives up.

// listener is a socket on which the old machine accepts connections or datagrams.
type listener struct {
	address netip.Addr // invalid or unspecified: all addresses
	port    int
	isUDP   bool
	unit    string // empty if it is unknown, or if the kernel listens
}

// essentialPorts are those of services that a cloud depends on. Their clients need not be connected during the inspection.
var essentialPorts = map[int]string{
	53: "a name server", 88: "a Kerberos server", 389: "an LDAP server", 445: "an SMB server", 636: "an LDAP server",
	nfsPort: "an NFS server", 3260: "an iSCSI target", 3300: "a Ceph monitor", 3493: "upsd", 3551: "apcupsd", 5403: "a quorum device",
	5405: "corosync", 6789: "a Ceph monitor", 16509: "libvirt", 16514: "libvirt", 24007: "GlusterFS",
}

const (
	sshPort = 22
	nfsPort = 2049
)

var (
	// clientPorts are the UDP ports that clients of DHCP and NTP bind on each address.
	clientPorts = []int{68, 123, 546}
	cephUnits   = regexp.MustCompile(`^ceph[-@.]`)
)

// parseSocket reads a local address as ss prints it, such as 10.0.0.1:53, *:53, [::]:53 or 127.0.0.53%lo:53.
func parseSocket(text string) (listener, bool) {
	at := strings.LastIndex(text, ":")
	port, err := strconv.Atoi(text[at+1:])
	if at < 0 || err != nil {
		return listener{}, false
	}
	host, _, _ := strings.Cut(text[:at], "%")
	address, _ := netip.ParseAddr(strings.Trim(host, "[]")) // invalid for *
	return listener{address: address.Unmap(), port: port}, true
}

// parseListeners returns the listeners in the output of inspect.sh.
func parseListeners(s sections) []listener {
	socketUnits := map[int]string{}
	for _, line := range s["socket units"] {
		address, unit, _ := strings.Cut(line, " ")
		if l, ok := parseSocket(address); ok {
			socketUnits[l.port] = unit
		}
	}
	var all []listener
	for _, section := range []string{"listeners", "ports", "udp listeners"} {
		for _, line := range s[section] {
			address, unit, _ := strings.Cut(line, " ")
			l, ok := parseSocket(address)
			l.isUDP = section == "udp listeners"
			isRepeated := slices.ContainsFunc(all, func(other listener) bool {
				return other.address == l.address && other.port == l.port && other.isUDP == l.isUDP
			})
			if !ok || isRepeated {
				continue
			}
			l.unit = unit
			if unit == "init.scope" { // systemd listens for a socket unit
				l.unit = socketUnits[l.port]
			}
			all = append(all, l)
		}
	}
	return all
}

// connection is an established TCP connection of the old machine.
type connection struct {
	local listener
	peer  netip.Addr
}

func parseConnections(lines []string) []connection {
	var all []connection
	for _, line := range lines {
		local, peer, _ := strings.Cut(line, " ")
		from, isLocalValid := parseSocket(local)
		to, isPeerValid := parseSocket(peer)
		if isLocalValid && isPeerValid {
			all = append(all, connection{from, to.address})
		}
	}
	return all
}

// parseMonitors returns the addresses in the lines of ceph.conf that name monitors.
func parseMonitors(lines []string) []netip.Addr {
	var all []netip.Addr
	for _, word := range strings.FieldsFunc(strings.Join(lines, " "), func(r rune) bool { return strings.ContainsRune(" \t=,;[]/", r) }) {
		word = strings.TrimPrefix(strings.TrimPrefix(word, "v1:"), "v2:")
		if address, err := netip.ParseAddr(word); err == nil {
			all = append(all, address)
		} else if socket, err := netip.ParseAddrPort(word); err == nil {
			all = append(all, socket.Addr())
		}
	}
	return all
}

// serviceOnPort returns the unit that listens on a TCP port, or "" if that is unknown or a socket unit.
func (f Front) serviceOnPort(port int) string {
	for _, l := range f.listeners {
		isService := l.unit != "" && !strings.HasSuffix(l.unit, ".socket")
		if l.port == port && !l.isUDP && isService {
			return l.unit
		}
	}
	return ""
}

func (l listener) isOnAllAddresses() bool { return !l.address.IsValid() || l.address.IsUnspecified() }

// name returns what an operator calls the listener.
func (l listener) name() string {
	kind := essentialPorts[l.port]
	if kind != "" && l.unit != "" {
		return fmt.Sprintf("%s (%s)", kind, l.unit)
	}
	return cmp.Or(kind, l.unit, fmt.Sprintf("the program on port %d", l.port))
}

// resolveHosts returns the addresses of OpenNebula's hosts by their names, as the old machine resolves them.
func (m Machine) resolveHosts(ctx context.Context) (map[string][]netip.Addr, error) {
	session, err := m.session(ctx)
	if err != nil {
		return nil, err
	}
	text, err := call(ctx, m.dial, "one.hostpool.info", session, nil)
	if err != nil {
		return nil, err
	}
	objects, err := parsePool(text)
	if err != nil {
		return nil, err
	}
	// All names are resolved at once, because a name server may be slow to deny each of them.
	const script = `for name; do timeout 20 getent ahosts -- "$name" | awk -v name="$name" '$2 == "STREAM" { print $1, name }' & done; wait`
	hosts := map[string][]netip.Addr{}
	var names []string
	for _, object := range objects {
		_, name, _ := strings.Cut(object, " ")
		if address, err := netip.ParseAddr(name); err == nil {
			hosts[name] = []netip.Addr{address}
		} else {
			names = append(names, name)
		}
	}
	out, err := m.Run(ctx, nil, append([]string{"sh", "-c", script, "sh"}, names...)...)
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(out) {
		text, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if address, err := netip.ParseAddr(text); err == nil {
			hosts[name] = append(hosts[name], address)
		}
	}
	return hosts, nil
}

// refuseNeededAddresses refuses to take an address at which the cloud needs something that stays on the old machine. It
// needs the units that move.
func (p *Plan) refuseNeededAddresses(f Front) {
	given := slices.Concat(p.Yield, f.floating) // a zone gives up all its floating addresses
	slices.SortFunc(given, netip.Addr.Compare)
	given = slices.Compact(given)
	for _, address := range given {
		needed, others := p.servicesAt(f, address)
		switch {
		case len(needed) > 0 && f.hasNoCluster:
			p.note("The front-end can't keep %s while it is also the address of %s.", address, strings.Join(needed, ", "))
		case len(needed) > 0:
			p.refuse("%s would give up %s, which is also the address of %s. That stays on %[1]s, and nobody would reach it after the switch. "+
				"Give the service another address. Or first move that and its clients to another address or machine, so that it does not listen on %[2]s",
				f.Host, address, strings.Join(needed, ", "))
		}
		if len(others) > 0 && !f.hasNoCluster {
			p.note("These stay on %s, and can't be reached at %s after the switch: %s. No other machine is connected to them there.",
				f.Host, address, strings.Join(others, ", "))
		}
	}
	if f.hostsFailure != nil && len(given) > 0 && !f.hasNoCluster {
		p.refuse("keepone can't tell whether a KVM host has the address that %s would give up: %v. Repeat the command when `onehost list` works there", f.Host, f.hostsFailure)
	}
	for _, name := range slices.Sorted(maps.Keys(f.hosts)) {
		if slices.ContainsFunc(f.hosts[name], netip.Addr.IsLoopback) && !f.hasNoCluster {
			p.refuse("the name of the KVM host %s resolves to a loopback address on %s, so it would mean the container. "+
				"Make that name resolve to an address that %[2]s keeps, or change the name with `onehost rename`", name, f.Host)
		}
	}
}

// servicesAt returns the names of what stays on the old machine and is reachable at an address. needed are those that the cloud
// is known to use there.
func (p *Plan) servicesAt(f Front, address netip.Addr) (needed, others []string) {
	for _, l := range f.listeners {
		isReachable := l.address == address || l.isOnAllAddresses()
		isClient := l.isUDP && slices.Contains(clientPorts, l.port)
		if !isReachable || isClient || p.isInContainer(l) {
			continue
		}
		isEssential := essentialPorts[l.port] != "" || cephUnits.MatchString(l.unit)
		switch {
		case l.port == nfsPort && len(f.Sharing.Exports) == 0 && l.unit == "": // the kernel's server is installed, but unused
		case l.address == address, isEssential, f.hasClients(address, l):
			needed = append(needed, l.name())
		case l.unit != "":
			others = append(others, l.unit)
		}
	}
	if slices.Contains(f.monitors, address) {
		needed = append(needed, "a Ceph monitor according to /etc/ceph")
	}
	for name, addresses := range f.hosts {
		if slices.Contains(addresses, address) {
			needed = append(needed, "the KVM host "+name)
		}
	}
	slices.Sort(needed)
	slices.Sort(others)
	return slices.Compact(needed), slices.Compact(others)
}

// isInContainer reports whether the container will have the listener too.
func (p *Plan) isInContainer(l listener) bool {
	if l.unit == "" {
		return l.port == sshPort
	}
	return slices.Contains(p.Stop, l.unit) || systemUnits.MatchString(l.unit)
}

// hasClients reports whether another machine is connected to a listener at an address.
func (f Front) hasClients(address netip.Addr, l listener) bool {
	return !l.isUDP && slices.ContainsFunc(f.connections, func(c connection) bool {
		isRemote := !f.has(c.peer) && !c.peer.IsLoopback()
		return c.local.address == address && c.local.port == l.port && isRemote
	})
}

package machine

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/user"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/watchdog"
	"github.com/keepone-ha/keepone/pkg/install/bridge"
	"github.com/keepone-ha/keepone/pkg/network/firewall"
	"github.com/keepone-ha/keepone/pkg/network/hostnet"
	"github.com/keepone-ha/keepone/pkg/status/doctor"
)

// Prepare prints what this machine lacks for keepone, and offers to correct it. It prints nothing about checks
// that pass.
func (m *Machine) Prepare(ctx context.Context, node core.NodeSpec, cluster core.Spec) error {
	if err := bridge.OfferMissing(ctx, m.a, node, cluster); err != nil {
		return err
	}
	if err := m.openFirewall(ctx, node.Links); err != nil {
		return err
	}
	for _, service := range cluster.Services {
		if err := m.OpenBridge(ctx, node, service); err != nil {
			return err
		}
	}
	if synced := doctor.ClockSynced(); synced != nil && !*synced {
		m.c.Notice("This node's clock is not synchronised, which Ceph's monitors need. See `timedatectl`, and install chrony if it shows no NTP service.")
	}
	hosts, err := os.ReadFile("/etc/hosts")
	if _, corosync := os.Stat("/etc/corosync/corosync.conf"); err == nil && (corosync == nil || cluster.Manager == core.ManagerPacemaker) {
		if address := loopbackOf(string(hosts), string(node.Name)); address != "" {
			m.c.Notice("/etc/hosts gives %s the address %s, where corosync on other nodes can't reach it. Write %s instead.", node.Name, address, node.Links[0])
		}
	}
	if err := m.offerWatchdogDriver(ctx, "/", watchdog.List()); err != nil {
		return err
	}
	if err := m.offerWatchdog(ctx, watchdog.List()); err != nil {
		return err
	}
	return m.joinGroup(ctx)
}

// loopbackOf returns the loopback address that a hosts file gives a name, or "".
func loopbackOf(hosts, name string) string {
	for line := range strings.Lines(hosts) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		if addr, err := netip.ParseAddr(words[0]); err == nil && addr.IsLoopback() && slices.Contains(words[1:], name) {
			return words[0]
		}
	}
	return ""
}

// openFirewall offers to open keepone's ports for the networks of the links.
func (m *Machine) openFirewall(ctx context.Context, links []netip.Addr) error {
	host, err := hostnet.Read()
	if err != nil {
		return err
	}
	wanted := neededAccess(host, links)
	if len(wanted) == 0 {
		return nil
	}
	tool, closed, err := firewall.Host{}.Closed(ctx, wanted)
	ports := fmt.Sprintf("TCP port %d and the UDP ports %d and %d", wanted[0].TCP[0], wanted[0].UDP[0], wanted[0].UDP[1])
	if err != nil {
		m.c.Notice("%v. The other nodes must reach %s.", err, ports)
		return nil
	}
	if len(closed) == 0 {
		return nil
	}
	if tool == firewall.ByHand {
		m.c.Notice("This node's firewall (nftables) does not let other nodes reach keepone. " +
			"Add these rules to its input chain, usually in /etc/nftables.conf:")
		m.c.Show("  %s\n", strings.ReplaceAll(firewall.Rules(closed), "\n", "\n  "))
		return nil
	}
	var networks []string
	for _, access := range closed {
		networks = append(networks, access.From.Masked().String())
	}
	agreed, err := m.a.Agree(ctx, "open-firewall", fmt.Sprintf("Open this node's firewall (%s) for keepone's ports from %s?", tool, strings.Join(networks, ", ")))
	if err != nil {
		return err
	}
	if !agreed {
		m.c.Notice("This node's firewall (%s) does not let other nodes reach %s.", tool, ports)
		return nil
	}
	if err := (firewall.Host{}).Open(ctx, tool, closed); err != nil {
		m.c.Notice("%v. The other nodes must reach %s.", err, ports)
	}
	return nil
}

// OpenBridge offers to let the traffic of a service pass ufw, whose default drops what crosses a bridge.
func (m *Machine) OpenBridge(ctx context.Context, node core.NodeSpec, service core.ServiceSpec) error {
	isExcluded := len(service.Nodes) > 0 && !slices.Contains(service.Nodes, node.Name)
	if node.Witness || isExcluded || service.Network.Bridge == "" {
		return nil
	}
	var addresses []netip.Addr
	for _, prefix := range service.Network.Addresses {
		addresses = append(addresses, prefix.Addr())
	}
	closed, err := firewall.Host{}.ClosedByUFW(ctx, service.Network.Bridge, addresses)
	if err != nil {
		m.c.Notice("%v. The firewall must let the traffic of %s cross %s.", err, service.Name, service.Network.Bridge)
	}
	for _, addr := range closed {
		agreed, err := m.a.Agree(ctx, "open-firewall", fmt.Sprintf("Open this node's firewall (ufw) for the traffic of %s at %s?", service.Name, addr))
		if err != nil {
			return err
		}
		if !agreed {
			m.c.Notice("Nobody would reach %s on this node. To change that, run `ufw route allow to %s` and `ufw route allow from %[2]s`.", service.Name, addr)
		} else if err := (firewall.Host{}).OpenRoutes(ctx, addr); err != nil {
			m.c.Notice("%v. Nobody would reach %s on this node.", err, service.Name)
		}
	}
	return nil
}

// neededAccess returns what the other nodes must reach here, for each network of the links.
func neededAccess(host hostnet.Host, links []netip.Addr) []firewall.Access {
	ports := config.DefaultPorts()
	var all []firewall.Access
	for _, i := range host.Interfaces {
		for _, own := range i.Addresses {
			if slices.Contains(links, own.Addr()) {
				all = append(all, firewall.Access{
					From: own, Interface: i.Name, TCP: []uint16{ports.API}, UDP: []uint16{ports.Heartbeat, ports.Guard},
				})
			}
		}
	}
	return all
}

// readers is the group whose members can read the cluster's state.
const readers = "keepone"

// joinGroup offers to add the user who ran sudo to the group of readers.
func (m *Machine) joinGroup(ctx context.Context) error {
	person, err := user.Lookup(os.Getenv("SUDO_USER"))
	if err != nil || person.Uid == "0" {
		return nil
	}
	group, err := user.LookupGroup(readers)
	if err != nil {
		return nil // the package creates it
	}
	groups, err := person.GroupIds()
	if err != nil || slices.Contains(groups, group.Gid) {
		return nil
	}
	agreed, err := m.a.Agree(ctx, "join-group", fmt.Sprintf("Let %s run `keepone status` without sudo, as a member of the group %s?", person.Username, readers))
	if err != nil || !agreed {
		return err
	}
	if _, err := program.Run(ctx, "gpasswd", "--add", person.Username, readers); err != nil {
		m.c.Notice("%s was not added to the group: %v", person.Username, err)
		return nil
	}
	m.c.Notice("%s can run `keepone status` after the next login.", person.Username)
	return nil
}

// maxClockSkew is the difference of two clocks at which Ceph's monitors warn.
const maxClockSkew = 50 * time.Millisecond

// WarnOfClock prints how far this node's clock is from the cluster's, if that is certainly too
// much.
func (m *Machine) WarnOfClock(c core.ClockOffset) {
	if c.Precision == 0 || c.Ahead.Abs()-c.Precision <= maxClockSkew {
		return
	}
	unit := time.Millisecond
	if c.Ahead.Abs() > time.Minute {
		unit = time.Second
	}
	direction := "ahead of"
	if c.Ahead < 0 {
		direction = "behind"
	}
	m.c.Notice("This node's clock is %s %s the cluster's (± %s). Ceph's monitors need synchronised clocks, and logs are hard to compare. "+
		"Let an NTP client set it on every node: `timedatectl` shows whether one runs, and chrony is one.",
		c.Ahead.Abs().Round(unit), direction, max(c.Precision.Round(time.Millisecond), time.Millisecond))
}

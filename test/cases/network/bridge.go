package network

import (
	"context"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// ownNetwork configures link 0 of a node without a bridge, as users of the tool do. The lab reaches the
// node by link 1.
type ownNetwork struct {
	tool       string
	path, text string
	start, end string // commands
}

var ownNetworks = []ownNetwork{
	{
		tool: "ifupdown", path: "/etc/network/interfaces", text: `source /etc/network/interfaces.d/*

auto lo
iface lo inet loopback

# The primary network interface
allow-hotplug eth0
iface eth0 inet static
	address %ADDRESS%/24
	gateway ` + lab.LabAddress + `
	# Nothing answers there.
	dns-nameservers ` + lab.LabAddress + `
`,
		start: "ifup eth0", end: "ifdown br0 eth0; echo >/etc/network/interfaces",
	},
	{
		tool: "systemd-networkd", path: "/etc/systemd/network/20-cards.network", text: `[Match]
Name=eth0

[Network]
Address=%ADDRESS%/24
Gateway=` + lab.LabAddress + `
`,
		start: "systemctl start systemd-networkd && networkctl reload", end: "ip link delete br0; rm /etc/systemd/network/*; networkctl reload",
	},
	{
		tool: "netplan", path: "/etc/netplan/10-cards.yaml", text: `network:
  version: 2
  ethernets:
    eth0:
      addresses: [%ADDRESS%/24]
      routes:
        - {to: default, via: ` + lab.LabAddress + `}
`,
		start: "netplan apply",
	},
}

const createBridge = "keepone bridge create --yes"

// bridgesCreated creates a bridge with each tool. Before that the process dies in the middle, and with
// the first tool also the network drops what arrives on a bridge. Both are undone.
func bridgesCreated(ctx context.Context, t *lab.T) error {
	n := t.Node(1)
	if _, err := harness.Sh(ctx, n, "ip link set eth0 nomaster && ip link delete br0 && ip address flush dev eth0 && ip link set eth0 down"); err != nil {
		return err
	}
	for i, network := range ownNetworks {
		if err := network.begin(ctx, n); err != nil {
			return fmt.Errorf("configure %s: %w", network.tool, err)
		}
		steps := []func(context.Context, *lab.Node, ownNetwork) error{bridgeBreaksOthers, bridgeDeaf, bridgeKilled, bridgeCreated}
		if i > 0 { // the check is the same with each tool
			steps = steps[2:]
		}
		for _, step := range steps {
			if err := step(ctx, n, network); err != nil {
				return fmt.Errorf("with %s: %w", network.tool, err)
			}
		}
		if _, err := harness.Sh(ctx, n, network.end); err != nil {
			return fmt.Errorf("remove the bridge of %s: %w", network.tool, err)
		}
	}
	return nil
}

func (network ownNetwork) begin(ctx context.Context, n *lab.Node) error {
	if err := harness.Put(ctx, n, network.path, strings.ReplaceAll(network.text, "%ADDRESS%", n.Address(0))); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, "chmod 644 "+network.path+" && "+network.start); err != nil {
		return err
	}
	return harness.Await(ctx, machines.StepLimit, "the default route", func() error {
		out, err := harness.Sh(ctx, n, "ip route show default")
		if err == nil {
			err = harness.Contains("the kernel", out, []string{"dev eth0"})
		}
		return err
	})
}

// bridgeBreaksOthers adds things that name the port outside of its own configuration. Each of them must survive the command.
func bridgeBreaksOthers(ctx context.Context, n *lab.Node, network ownNetwork) error {
	const (
		rule  = `add table inet own; add chain inet own in { type filter hook input priority 0; }; add rule inet own in iifname eth0 tcp dport 22 accept`
		hook  = "/etc/network/if-up.d/own"
		route = "198.51.100.0/24 via 10.77.0.253 dev eth0"
	)
	for _, c := range []struct{ add, says, remove string }{
		{"nft '" + rule + "'", `such as ` + "`" + `iifname "eth0" tcp dport 22 accept`, "nft delete table inet own"},
		{"ip address add 10.77.0.201/24 dev eth0 label eth0:1", "the alias eth0:1", "ip address delete 10.77.0.201/24 dev eth0"},
		{ // the route comes from a script, and the address was added by hand
			`printf '#!/bin/sh\n[ "$IFACE" != eth0 ] || ip route add ` + route + `\nexit 0\n' >` + hook + " && chmod +x " + hook +
				" && ip route add " + route + " && ip address add 10.77.0.202/24 dev eth0",
			"br0 lacks the address 10.77.0.202/24, and br0 lacks the route 198.51.100.0/24 via 10.77.0.253",
			"rm " + hook + " && ip route delete " + route + " && ip address delete 10.77.0.202/24 dev eth0",
		},
	} {
		if _, err := harness.Sh(ctx, n, c.add); err != nil {
			return err
		}
		if err := undone(ctx, n, network, "! "+createBridge+" >/root/said 2>&1 && tr -s ' \\n' ' ' </root/said", c.says); err != nil {
			return err
		}
		if _, err := harness.Sh(ctx, n, c.remove); err != nil {
			return err
		}
	}
	return nil
}

func bridgeDeaf(ctx context.Context, n *lab.Node, network ownNetwork) error {
	const deaf = "nft 'add table bridge deaf; add chain bridge deaf in { type filter hook input priority 0; policy drop; }'"
	return undone(ctx, n, network, deaf+" && ! "+createBridge+" 2>&1 && nft delete table bridge deaf", "does not respond on br0")
}

func bridgeKilled(ctx context.Context, n *lab.Node, network ownNetwork) error {
	return undone(ctx, n, network, createBridge+` >/root/said 2>&1 &
		for i in $(seq 300); do ! ip link show br0 >/dev/null 2>&1 || break; sleep 0.1; done
		systemctl kill --kill-who=main --signal=KILL keepone-bridge
		! wait $! && cat /root/said`, "the change was interrupted and undone")
}

// undone runs commands that create a bridge in vain, and expects the network as it was.
func undone(ctx context.Context, n *lab.Node, network ownNetwork, commands, says string) error {
	was, err := networkOf(ctx, n, network)
	if err != nil {
		return err
	}
	out, err := harness.Sh(ctx, n, commands)
	if err == nil {
		err = harness.Contains("keepone", out, []string{says})
	}
	if err != nil {
		return err
	}
	return harness.Await(ctx, machines.StepLimit, "the old network", func() error {
		is, err := networkOf(ctx, n, network)
		if err == nil && is != was {
			err = fmt.Errorf("it differs: %s\nit was: %s", is, was)
		}
		return err
	})
}

func bridgeCreated(ctx context.Context, n *lab.Node, _ ownNetwork) error {
	out, err := harness.Sh(ctx, n, createBridge+` 2>&1 && ip -o link show master br0 && ip -4 -o address show br0 &&
		ip route show default && cat /sys/class/net/br0/address`)
	if err != nil {
		return err
	}
	return harness.Contains("the node", out, []string{
		"br0 is a bridge on eth0", ": eth0:", n.Address(0) + "/24", "default via " + lab.LabAddress + " dev br0", "\n52:54:00:77:00:01",
	})
}

// networkOf returns the node's network and the files that configure it.
func networkOf(ctx context.Context, n *lab.Node, network ownNetwork) (string, error) {
	return harness.Sh(ctx, n, "ip -4 -o address show; ip -o link show type bridge; ip route; ls $(dirname "+network.path+"); cat "+network.path)
}

// ownBMC reads the address of the node's BMC through the node's own device.
func ownBMC(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	out, err := harness.Sh(ctx, n, "modprobe -a ipmi_si ipmi_devintf && ipmitool lan print 1")
	if err != nil {
		return err
	}
	return harness.Contains("the BMC", out, []string{n.BMC().Address})
}

package network

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// vmBond is a cluster whose front-end network is a bridge on a bond of two cables. Ceph is reached
// by link 1, as with a storage network of its own.
var vmBond = &lab.Group{Name: "vm-bond", Nodes: 2, Bonds: true, Limit: machines.GroupLimit, Form: formBonded, Begin: beginBonded}

// uplink is a way to connect the front-end's bridge to the network.
type uplink struct {
	name  string
	mode  string // of the bond
	trunk lab.Trunk
}

const vlanID = 100

var (
	bondLACP   = uplink{"lacp", "802.3ad", lab.Trunk{LACP: true}}
	bondBackup = uplink{"active-backup", "active-backup", lab.Trunk{}}
	bondVLAN   = uplink{"vlan", "802.3ad", lab.Trunk{LACP: true, VLAN: vlanID}}
)

// networkFiles has a node's files for systemd-networkd. %MODE% is the bond's mode, %ABOVE% the line
// that puts the bridge or the VLAN on the bond.
var networkFiles = map[string]string{
	"10-bond0.netdev": `[NetDev]
Name=bond0
Kind=bond
[Bond]
Mode=%MODE%
MIIMonitorSec=100ms
TransmitHashPolicy=layer2+3
`,
	"10-vlan.netdev": `[NetDev]
Name=bond0.100
Kind=vlan
[VLAN]
Id=100
`,
	"10-br0.netdev": `[NetDev]
Name=br0
Kind=bridge
[Bridge]
ForwardDelaySec=0
MulticastSnooping=no
`,
	"20-cables.network": `[Match]
Name=eth0 eth2
[Network]
Bond=bond0
`,
	"30-bond0.network": `[Match]
Name=bond0
[Network]
%ABOVE%
LinkLocalAddressing=no
`,
	"30-vlan.network": `[Match]
Name=bond0.100
[Network]
Bridge=br0
LinkLocalAddressing=no
`,
	"40-br0.network": `[Match]
Name=br0
[Network]
Address=%LINK0%/24
LinkLocalAddressing=no
ConfigureWithoutCarrier=yes
`,
	"50-storage.network": `[Match]
Name=eth1
[Network]
Address=%LINK1%/24
LinkLocalAddressing=no
KeepConfiguration=yes
[Route]
Destination=` + lab.LabAddress + `/32
Gateway=10.78.0.254
`,
}

// connectBy configures a node's uplink, and the switch's ports for it. The bridge and what is connected
// to it remain.
func connectBy(ctx context.Context, n *lab.Node, u uplink) error {
	above := "Bridge=br0"
	if u.trunk.VLAN != 0 {
		above = "VLAN=bond0.100"
	}
	fill := strings.NewReplacer("%MODE%", u.mode, "%ABOVE%", above, "%LINK0%", n.Address(0), "%LINK1%", n.Address(1))
	var script strings.Builder // one command, because each takes a second on an emulated machine
	fmt.Fprintln(&script, "cd /etc/systemd/network && rm -f *")
	for name, text := range networkFiles {
		if u.trunk.VLAN != 0 || !strings.Contains(name, "vlan") {
			fmt.Fprintf(&script, "cat >%s <<END\n%sEND\n", name, fill.Replace(text))
		}
	}
	script.WriteString(`systemctl mask --quiet systemd-networkd-wait-online
		systemctl enable --quiet systemd-networkd
		for old in bond0.100 bond0; do ! ip link show $old >/dev/null 2>&1 || ip link del $old; done
		systemctl restart systemd-networkd`)
	if err := n.SetTrunk(u.trunk); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, n, script.String()); err != nil {
		return err
	}
	return harness.Await(ctx, machines.StepLimit, u.name+" of "+n.Name, func() error { return wired(ctx, n, u) })
}

// wired returns an error unless the bond uses both cables as the mode says, and the bridge is on it.
func wired(ctx context.Context, n *lab.Node, u uplink) error {
	text, err := harness.Sh(ctx, n, "cat /proc/net/bonding/bond0; ls /sys/class/net/br0/brif; ip -4 -o addr show dev br0")
	if err != nil {
		return err
	}
	want := []string{"Number of ports: 2", "Partner Mac Address: 02:00:00:00:f0:aa"}
	if !u.trunk.LACP {
		want = []string{"fault-tolerance (active-backup)"}
	}
	want = append(want, n.Address(0)+"/24")
	if err := harness.Contains("the bond", text, want); err != nil {
		return fmt.Errorf("%w: %s", err, text)
	}
	if up := strings.Count(text, "MII Status: up"); up != 1+lab.Cables {
		return fmt.Errorf("%d of the bond and its ports are up: %s", up, text)
	}
	return nil
}

// absentWitness is the third node that a cluster needs. It has not joined yet, because a third
// emulated machine would take the processors from the other two.
const absentWitness = `
[[node]]
name = "n3"
links = ["10.77.0.3", "10.78.0.3"]
witness = true
`

func formBonded(ctx context.Context, t *lab.T) (any, error) {
	if err := harness.Each(t.Nodes(), func(n *lab.Node) error { return connectBy(ctx, n, bondLACP) }); err != nil {
		return nil, err
	}
	return machines.FormEdited(ctx, t, func(c *harness.Cluster) {
		// Longer than the reboot of the switch, beyondDown.
		c.Document = strings.Replace(c.Document, `bridge = "br0"`, `bridge = "br0"`+"\nmove_after = \"1m\"", 1) + absentWitness
	})
}

// beginBonded leaves the start of the service to the case, which configures the uplink first.
func beginBonded(context.Context, any) error { return nil }

// startOn starts the service of a restored cluster whose nodes have this uplink.
func startOn(ctx context.Context, c *harness.Cluster, u uplink) error {
	err := harness.Each(c.Nodes(), func(n *lab.Node) error {
		if u != bondLACP {
			return connectBy(ctx, n, u)
		}
		return n.SetTrunk(u.trunk) // it is formed with this one
	})
	if err != nil {
		return err
	}
	return errors.Join(awaitWired(ctx, c, u), machines.Begin(ctx, c))
}

package network

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/machines"
	"github.com/keepone-ha/keepone/test/lab"
)

// The front-end is in one VLAN of a bridge whose uplink is a trunk.

// trunkBridge is a kind of bridge br0 on an active-backup bond of both cables. The node's own address is on
// host0. If that is a port, the bridge itself is no member of the VLAN.
type trunkBridge struct {
	// install runs once, and boot at each boot. $VLAN is the VLAN's ID, and $NODE the node's number.
	install, boot string
	// showPort prints the VLANs of the container's port, which must be wantPort.
	showPort, wantPort string
	// beforeCut and afterCut run on the holder before its power cut, and after its next boot.
	beforeCut, afterCut string
}

// delaySwitch keeps ovs-vswitchd from starting in the first 10 s after a boot. Version 3.1.0 counts no processors during
// that time. On a machine with one or two, it then opens no socket for upcalls, and forwards nothing until it is restarted.
const delaySwitch = `mkdir -p /etc/systemd/system/ovs-vswitchd.service.d
cat >/etc/systemd/system/ovs-vswitchd.service.d/delay.conf <<'END'
[Service]
ExecStartPre=/bin/sh -c "while grep -q '^[0-9][.]' /proc/uptime; do sleep 1; done"
END
`

var switchBridge = trunkBridge{
	install: delaySwitch + `systemctl unmask --quiet openvswitch-switch ovsdb-server ovs-vswitchd ovs-record-hostname
		systemctl enable --quiet --now openvswitch-switch
		ovs-vsctl --timeout=60 add-br br0 -- add-bond br0 bond0 eth0 eth2 bond_mode=active-backup trunks=$VLAN \
			-- add-port br0 host0 tag=$VLAN -- set Interface host0 type=internal`,
	boot: `ip link set eth0 up
		ip link set eth2 up`,
	showPort: "ovs-vsctl get Port ko-one vlan_mode tag", wantPort: fmt.Sprint("access ", vlanID),
	beforeCut: "sync /etc/openvswitch/conf.db", // so that the port is certain to be remembered
	afterCut:  "ovs-vsctl --timeout=60 --retry port-to-br ko-one",
}

var vlanAwareBridge = trunkBridge{
	// n1 has its address on a VLAN device, from which `keepone init` takes its proposals. The others have theirs on a port.
	// The bridge of n2 has no default VLAN, for which LXC gets another configuration.
	boot: `ip link add br0 type bridge vlan_filtering 1 vlan_default_pvid $((NODE != 2)) forward_delay 0 mcast_snooping 0
		ip link add bond0 type bond mode active-backup miimon 100
		for cable in eth0 eth2; do ip link set $cable down; ip link set $cable master bond0; done
		ip link set bond0 master br0 up
		ip link set br0 up
		if [ $NODE = 1 ]; then
			bridge vlan add dev bond0 vid $VLAN
			bridge vlan add dev br0 vid $VLAN self
			ip link add link br0 name host0 type vlan id $VLAN
		else
			bridge vlan add dev bond0 vid $((VLAN - 10))-$((VLAN + 10))
			ip link add host0 type veth peer name host0-br
			ip link set host0-br master br0 up
			bridge vlan add dev host0-br vid $VLAN pvid untagged
		fi`,
	showPort: "bridge vlan show dev ko-one | tail -n +2", wantPort: fmt.Sprintf("ko-one %d PVID Egress Untagged", vlanID),
	beforeCut: "true", afterCut: "true",
}

const trunkUnit = `[Unit]
Description=Connect the node to the trunk
After=openvswitch-switch.service
Before=network-online.target keepone-guard.service keeponed.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -e /etc/lab-trunk.sh
[Install]
WantedBy=multi-user.target
`

// connect configures a node's bridge so that it returns after a boot. Ceph is reached by link 1.
func (b trunkBridge) connect(ctx context.Context, n *lab.Node) error {
	variables := fmt.Sprintf("VLAN=%d NODE=%d\n", vlanID, n.Index)
	boot := variables + b.boot + fmt.Sprintf(`
		ip link set host0 address 52:54:00:77:20:%02x up
		ip addr replace %s/24 dev host0
		ip route replace %s/32 via 10.78.0.254
`, n.Index, n.Address(0), lab.LabAddress)
	err := errors.Join(
		n.SetTrunk(lab.Trunk{VLAN: vlanID}),
		harness.Put(ctx, n, "/etc/lab-trunk.sh", boot),
		harness.Put(ctx, n, "/etc/systemd/system/lab-trunk.service", trunkUnit),
	)
	if err != nil {
		return err
	}
	_, err = harness.Sh(ctx, n, "set -e\n"+variables+b.install+"\nsystemctl enable --quiet --now lab-trunk\nsync -f /etc")
	return err
}

// firstEvening installs a cluster with the dialogue of `keepone init`, which must propose the bridge.
func (b trunkBridge) firstEvening(ctx context.Context, c *harness.Cluster) error {
	if err := harness.Each(c.Nodes(), func(n *lab.Node) error { return b.connect(ctx, n) }); err != nil {
		return err
	}
	if err := firstEvening(ctx, c, harness.Typed{Prompt: "VLAN of the front-end", Answer: fmt.Sprint(vlanID)}); err != nil {
		return err
	}
	return b.checkPort(ctx, c)
}

// adjustTiming gives the installed cluster the timing for emulated machines, and a short move_after.
func adjustTiming(ctx context.Context, c *harness.Cluster) error {
	n := c.Node(1)
	text, err := c.Keepone(ctx, n, "config", "show", "--document")
	if err != nil {
		return err
	}
	text = strings.Replace(text, "[service.network]\n", "[service.network]\nmove_after = \"30s\"\n", 1) + machines.SlowTiming(c.Lab)
	if err := harness.Put(ctx, n, harness.ClusterFile, text); err != nil {
		return err
	}
	// A new lease needs maintenance mode, and raft_election a restart.
	for _, command := range []string{"maintenance on --for 1h", "config apply " + harness.ClusterFile, "maintenance off"} {
		if _, err := c.Keepone(ctx, n, append(strings.Fields(command), "--yes")...); err != nil {
			return err
		}
	}
	for _, n := range c.Nodes() {
		if _, err := harness.Sh(ctx, n, "systemctl restart keeponed"); err != nil {
			return err
		}
		if err := errors.Join(c.AwaitRunning(ctx, machines.FormLimit), c.AwaitCandidates(ctx, machines.FormLimit)); err != nil {
			return err
		}
	}
	return nil
}

func (b trunkBridge) run(ctx context.Context, c *harness.Cluster) error {
	// The address conflict comes last, because a lost network moves no service to a node on which it has just failed.
	for _, step := range []func(context.Context, *harness.Cluster) error{b.firstEvening, adjustTiming, b.powerCutAndBack, cablesOfTrunkLost, addressTakenInVLAN} {
		if err := step(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// checkPort returns an error unless the container's port is in the service's VLAN and in no other, and users reach it.
func (b trunkBridge) checkPort(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	out, err := harness.Sh(ctx, holder, b.showPort)
	if err != nil {
		return err
	}
	if got := strings.Join(strings.Fields(out), " "); got != b.wantPort {
		return fmt.Errorf("the container's port on %s is %q, expected %q", holder.Name, got, b.wantPort)
	}
	there, err := machines.Written(ctx, c)
	if err != nil {
		return err
	}
	return there()
}

// powerCutAndBack cuts the holder's power, and then moves the service back to it and to the remaining node.
func (b trunkBridge) powerCutAndBack(ctx context.Context, c *harness.Cluster) error {
	t, err := machines.FailOverMachine(ctx, c, func(ctx context.Context, holder *lab.Node) error {
		if _, err := harness.Sh(ctx, holder, b.beforeCut); err != nil {
			return err
		}
		return holder.PowerCut(ctx)
	})
	if err != nil {
		return err
	}
	if err := errors.Join(harness.NothingLost(t.Verdict), b.checkPort(ctx, c), t.From.PowerOn(ctx), c.AwaitCandidates(ctx, machines.FormLimit)); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, t.From, b.afterCut); err != nil {
		return fmt.Errorf("check the bridge after the power cut: %w", err)
	}
	for _, to := range []*lab.Node{t.From, c.AnyUp(t.From, t.To)} {
		if _, err := c.Keepone(ctx, to, "switchover", harness.Service, "--to", to.Name, "--yes"); err != nil {
			return err
		}
		if err := errors.Join(b.checkPort(ctx, c), c.AwaitCandidates(ctx, machines.FormLimit)); err != nil {
			return err
		}
	}
	return nil
}

// addressTakenInVLAN gives a node the service's address. The service starts only when the address is free again.
func addressTakenInVLAN(ctx context.Context, c *harness.Cluster) error {
	holder, _, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	other := c.AnyUp(holder)
	if _, err := c.Keepone(ctx, other, "service", "stop", harness.Service, "--yes"); err != nil {
		return err
	}
	mac, err := harness.Sh(ctx, other, "ip addr add "+c.Address+"/24 dev host0 && cat /sys/class/net/host0/address")
	if err != nil {
		return err
	}
	if _, err := c.Keepone(ctx, other, "service", "start", harness.Service, "--yes", "--no-wait"); err != nil {
		return err
	}
	if err := c.AwaitSaid(ctx, machines.StepLimit, other, []string{"status", "-o", "json"}, c.Address+" is in use by "+mac); err != nil {
		return err
	}
	if _, err := harness.Sh(ctx, other, "ip addr del "+c.Address+"/24 dev host0"); err != nil {
		return err
	}
	return errors.Join(c.AwaitRunning(ctx, machines.FormLimit), c.AwaitCandidates(ctx, machines.FormLimit))
}

// cablesOfTrunkLost unplugs the holder's cables one after the other. The service moves only after the second.
func cablesOfTrunkLost(ctx context.Context, c *harness.Cluster) error {
	holder, epoch, err := c.Holder(ctx, c.AnyUp())
	if err != nil {
		return err
	}
	client := c.Client(ctx, c.Address)
	defer client.Stop()
	const beyondMove = 45 * time.Second // longer than move_after
	if err := errors.Join(holder.Plug(ctx, 0, false), c.PassOnNodes(ctx, beyondMove)); err != nil {
		return err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return fmt.Errorf("with one cable: %w", err)
	}
	if err := errors.Join(c.StaysAt(ctx, holder, epoch), holder.Plug(ctx, 1, false)); err != nil {
		return err
	}
	err = c.AwaitSaid(ctx, machines.StepLimit, c.AnyUp(holder), harness.Look, "its network is lost on "+holder.Name, "no link of bond0 has a carrier")
	if err != nil {
		return err
	}
	if _, err := c.AwaitHolder(ctx, machines.TakeoverLimit, holder); err != nil {
		return err
	}
	if _, err := client.AwaitAck(ctx, time.Now(), machines.StepLimit); err != nil {
		return err
	}
	client.Stop()
	verdict, err := client.Verify(ctx)
	return errors.Join(err, harness.NothingLost(verdict), lab.PlugAll(ctx, true, holder), c.AwaitOnline(ctx, machines.StepLimit), c.AwaitCandidates(ctx, machines.FormLimit))
}

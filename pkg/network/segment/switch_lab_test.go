//go:build lab

package segment

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
	"github.com/keepone-ha/keepone/pkg/network/ovs/ovstest"
)

func TestMain(m *testing.M) {
	os.Exit(nstest.Main(m, func() (func(), error) { return func() {}, nil }))
}

var (
	vlan20   = Segment{Bridge: "br0", VLAN: 20}
	address4 = netip.MustParsePrefix("192.0.2.50/24")
	address6 = netip.MustParsePrefix("2001:db8::50/64")
)

func macOf(number byte) net.HardwareAddr { return net.HardwareAddr{2, 0, 0, 0, 1, number} }

// addHost connects a host to a bridge. settings are columns of its port.
func addHost(t *testing.T, bridge, port, settings string) nstest.Peer {
	t.Helper()
	peer := nstest.NewPeer(t, port)
	ovstest.Vsctl(t, "add-port "+bridge+" "+port+" "+settings)
	return peer
}

// newSite returns a node with the bridge br0, whose uplink eno1 is a trunk to the bridge "switch".
func newSite(t *testing.T) ovstest.Daemons {
	t.Helper()
	daemons := ovstest.Start(t)
	ovstest.AddBridge(t, "br0")
	ovstest.AddBridge(t, "switch")
	addCable(t, "eno1")
	ovstest.Vsctl(t, "add-port br0 eno1 -- add-port switch eno1-far")
	t.Cleanup(func() { _ = RemoveProbePorts(context.WithoutCancel(t.Context()), nil) })
	return daemons
}

// addCable adds a link whose other end has the suffix -far. The node's own stack responds on neither.
func addCable(t *testing.T, name string) {
	t.Helper()
	nstest.AddLink(t, name, "arp", "off", "up", "type", "veth", "peer", "name", name+"-far")
	nstest.Command(t, "ip", "link", "set", name+"-far", "arp", "off", "up")
}

// awaitOwner waits until a request is answered, because the userspace datapath may be slow on a busy machine.
func awaitOwner(t *testing.T, s Segment, addr netip.Addr, want net.HardwareAddr) {
	t.Helper()
	ovstest.Await(t, want.String()+" <nil>", func() string { return fmt.Sprint(s.FindDuplicate(t.Context(), addr)) })
	ovstest.Await(t, "true <nil>", func() string { return fmt.Sprint(s.Reaches(t.Context(), addr)) })
}

// TestRequestsStayInTheirVLAN: three VLANs use the same addresses. The bridge's own port is down.
func TestRequestsStayInTheirVLAN(t *testing.T) {
	newSite(t)
	ovstest.Vsctl(t, "add-br fake30 br0 30")
	for _, vlan := range []byte{0, 20, 30} {
		peer := addHost(t, "switch", fmt.Sprint("host", vlan), fmt.Sprint("tag=", vlan))
		peer.Bear(t, macOf(vlan), address4)
		peer.Bear(t, macOf(vlan), address6)
	}
	for _, addr := range []netip.Addr{address4.Addr(), address6.Addr()} {
		awaitOwner(t, vlan20, addr, macOf(20))
		awaitOwner(t, Segment{Bridge: "br0"}, addr, macOf(0))
		awaitOwner(t, Segment{Bridge: "fake30"}, addr, macOf(30))
		if owner, err := (Segment{Bridge: "br0", VLAN: 40}).FindDuplicate(t.Context(), addr); owner != nil || err != nil {
			t.Errorf("%s in an empty VLAN: %s, %v", addr, owner, err)
		}
	}
	if err := RemoveProbePorts(t.Context(), []Segment{vlan20}); err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Fields(ovstest.Vsctl(t, "list-ports br0")), []string{"eno1", vlan20.probePortName()}; !reflect.DeepEqual(got, want) {
		t.Errorf("ports after the removal: %v, want %v", got, want)
	}
}

// TestProbePortHidesTheNode: a host of the VLAN can't send packets to the node, even if it knows the port's MAC.
func TestProbePortHidesTheNode(t *testing.T) {
	newSite(t)
	peer := addHost(t, "switch", "host", "tag=20")
	peer.Bear(t, macOf(1), address4)
	awaitOwner(t, vlan20, address4.Addr(), macOf(1))
	port, err := net.InterfaceByName(vlan20.probePortName())
	if err != nil {
		t.Fatal(err)
	}
	if own, _ := port.Addrs(); len(own) > 0 {
		t.Errorf("the probe port has the addresses %v", own)
	}
	nstest.AddLink(t, "mgmt", "up", "type", "bridge")
	nstest.Command(t, "ip", "addr", "add", "192.0.2.7/24", "dev", "mgmt")
	arrives := func(wait time.Duration) bool {
		before := echoRequests(t)
		script := fmt.Sprintf("ip neigh replace 192.0.2.7 lladdr %s dev eth0 && busybox ping -c 1 -W %d 192.0.2.7; true", port.HardwareAddr, int(wait.Seconds()))
		nstest.Command(t, "nsenter", "--net="+peer.Namespace(), "sh", "-c", script)
		return echoRequests(t) != before
	}
	if arrives(time.Second) {
		t.Error("the node has received a packet from the VLAN")
	}
	for _, link := range []string{"all", port.Name} {
		if err := os.WriteFile("/proc/sys/net/ipv4/conf/"+link+"/rp_filter", []byte("0"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if !arrives(2 * time.Second) {
		t.Error("no packet arrives without the filter either, so the test shows nothing")
	}
}

// echoRequests returns the kernel's count of received ICMP echo requests.
func echoRequests(t *testing.T) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "nstat", "-asz", "IcmpInEchos").Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(string(out))[2]
}

// TestAnnouncement: both the node's bridge and the switch learn the container's MAC on the right port, in its VLAN.
func TestAnnouncement(t *testing.T) {
	newSite(t)
	peer := addHost(t, "br0", "ko-one", "tag=20")
	// The link has another MAC, so only an announcement can have this one.
	c := Container{
		Port: "ko-one", MAC: macOf(7), Addresses: []netip.Addr{address4.Addr()},
		Namespace: func() (*os.File, error) { return os.Open(peer.Namespace()) },
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		vlan20.Announce(ctx, c, func() bool { return true }, func(err error) { t.Error(err) })
	}()
	defer func() { cancel(); <-ended }()
	for bridge, port := range map[string]string{"br0": "ko-one", "switch": "eno1-far"} {
		ovstest.Await(t, ovstest.Vsctl(t, "get Interface "+port+" ofport")+" 20", func() string {
			out, _ := exec.CommandContext(ctx, "ovs-appctl", "fdb/show", bridge).Output()
			for line := range strings.Lines(string(out)) {
				if f := strings.Fields(line); len(f) > 2 && f[2] == c.MAC.String() {
					return f[0] + " " + f[1]
				}
			}
			return string(out)
		})
	}
}

func TestRemoveContainerPorts(t *testing.T) {
	newSite(t)
	addHost(t, "br0", "ko-one", "tag=20")
	ovstest.Await(t, "eno1", func() string {
		_ = RemoveContainerPorts(t.Context(), []string{"ko-one", "k1-one"}) // its timeout is short for a busy machine
		return ovstest.Vsctl(t, "list-ports br0")
	})
}

func TestSwitchCarrier(t *testing.T) {
	newSite(t)
	var m Monitor
	expect := func(s Segment, want string) {
		t.Helper()
		ovstest.Await(t, want, func() string {
			problem, err := m.CarrierProblem(t.Context(), s)
			if err != nil {
				t.Fatal(err)
			}
			return problem
		})
	}
	plug := func(cable, state string) { nstest.Command(t, "ip", "link", "set", cable+"-far", state) }
	addHost(t, "br0", "ko-one", "tag=20")
	expect(vlan20, "")
	plug("eno1", "down")
	expect(vlan20, "eno1 has no carrier")

	addCable(t, "eno2")
	ovstest.Vsctl(t, "del-port eno1 -- add-bond br0 bond0 eno1 eno2")
	expect(vlan20, "")
	plug("eno2", "down")
	expect(vlan20, "no link of bond0 has a carrier (eno1, eno2)")

	ovstest.AddBridge(t, "inner")
	ovstest.Vsctl(t, "add-port inner to-br0 -- set Interface to-br0 type=patch options:peer=to-inner "+
		"-- add-port br0 to-inner tag=20 -- set Interface to-inner type=patch options:peer=to-br0")
	expect(Segment{Bridge: "inner"}, "no link of bond0 has a carrier (eno1, eno2)")
	plug("eno1", "up")
	expect(Segment{Bridge: "inner"}, "")

	ovstest.Vsctl(t, "set Port bond0 trunks=10,30")
	expect(vlan20, "no uplink of br0 carries VLAN 20")
}

// TestSwitchConfiguration: a node on which a start would fail or hang says why.
func TestSwitchConfiguration(t *testing.T) {
	daemons := newSite(t)
	expect := func(s Segment, want string) {
		t.Helper()
		err := s.CheckConfiguration(t.Context())
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %q", s, err, want)
		}
	}
	ovstest.Vsctl(t, "set Port eno1 trunks=20,30 -- add-br fake30 br0 30 -- add-br fake40 br0 40 -- add-port br0 mgmt tag=20 -- set Interface mgmt type=internal")
	expect(vlan20, "")
	expect(Segment{Bridge: "fake30"}, "")
	expect(Segment{Bridge: "fake30", VLAN: 30}, "")
	expect(Segment{Bridge: "fake30", VLAN: 20}, "is a fake bridge for VLAN 30")
	expect(Segment{Bridge: "fake40"}, "add VLAN 40 to the trunks")
	expect(Segment{Bridge: "br0", VLAN: 21}, "no uplink of br0 carries VLAN 21")
	expect(Segment{Bridge: "mgmt"}, "neither a Linux bridge nor")
	expect(Segment{Bridge: "eno1"}, "neither a Linux bridge nor")
	nstest.AddLink(t, "plain", "type", "bridge")
	expect(Segment{Bridge: "plain"}, "")
	expect(Segment{Bridge: "plain", VLAN: 20}, "enable vlan_filtering")

	found, err := Describe(t.Context(), vlan20)
	if want := (Survey{Exists: true, TakesVLAN: true, Devices: []string{vlan20.probePortName(), "mgmt"}}); err != nil || !reflect.DeepEqual(found, want) {
		t.Errorf("survey: %+v, %v", found, err)
	}
	var names []string
	bridges, err := SwitchBridges(t.Context())
	for _, b := range bridges {
		names = append(names, b.Name)
	}
	if want := []string{"br0", "fake30", "switch"}; err != nil || !reflect.DeepEqual(names, want) {
		t.Errorf("bridges with an uplink: %v, %v", names, err)
	}

	ovstest.Vsctl(t, "set Port "+vlan20.probePortName()+" tag=30")
	expect(vlan20, "")
	if tag := ovstest.Vsctl(t, "get Port "+vlan20.probePortName()+" tag"); tag != "20" {
		t.Errorf("the probe port stays in VLAN %s", tag)
	}

	path := os.Getenv("PATH")
	t.Setenv("PATH", t.TempDir())
	expect(vlan20, "ovs-vsctl is missing")
	t.Setenv("PATH", path)

	for _, c := range []struct {
		process *os.Process
		want    string
	}{{daemons.Switch, "ovs-vswitchd does not respond"}, {daemons.Database, "ovsdb-server does not respond"}} {
		if err := c.process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		expect(vlan20, c.want)
		if problem, err := new(Monitor).CarrierProblem(t.Context(), vlan20); err != nil || !strings.Contains(problem, c.want) {
			t.Errorf("carrier: %q, %v, want %q", problem, err, c.want)
		}
		if err := c.process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	}
}

// TestRequestsNeedNoDatabase: the probe of a running service must not fail because ovsdb-server does.
func TestRequestsNeedNoDatabase(t *testing.T) {
	daemons := newSite(t)
	addHost(t, "br0", "ko-one", "tag=20").Bear(t, macOf(1), address4)
	if err := vlan20.CheckConfiguration(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := daemons.Database.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = daemons.Database.Signal(syscall.SIGCONT) }()
	awaitOwner(t, vlan20, address4.Addr(), macOf(1))
	began := time.Now()
	if err := RemoveContainerPorts(t.Context(), []string{"ko-one"}); err == nil || time.Since(began) > 4*time.Second {
		t.Errorf("the removal of a port returned %v after %s", err, time.Since(began))
	}
}

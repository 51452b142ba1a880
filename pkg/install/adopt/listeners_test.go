package adopt

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

// refusesWith reports whether a refusal contains one of the words.
func refusesWith(p Plan, words ...string) bool {
	return slices.ContainsFunc(p.Refusals, func(refusal string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(refusal, word) })
	})
}

// The example inventories of one-deploy put Ceph's only monitor on the front-end's machine.
func TestAddressOfACephMonitorIsNotTakenOver(t *testing.T) {
	const unit = "ceph-11111111-2222-4333-8444-555555555555@mon.old.service"
	f := readFront(t,
		"dbus.service\n", unit+"\ndbus.service\n",
		"== ports\n", "== listeners\n10.77.0.51:3300 "+unit+"\n10.77.0.51:6789 "+unit+"\n== ports\n10.77.0.51:3300\n10.77.0.51:6789\n")
	if p := MakePlan(f, serviceAt("10.77.0.70/24"), false); len(p.Refusals) > 0 {
		t.Errorf("with a new address: refused: %q", p.Refusals)
	}
	if p := MakePlan(f, serviceAt("10.77.0.51/24"), false); !refusesWith(p, "monitor", unit) {
		t.Errorf("the service takes %v from Ceph's monitor. The plan:\n%s", p.Yield, Describe(f, p))
	}
}

func TestAddressOfAMonitorWithoutAKnownUnitIsNotTakenOver(t *testing.T) {
	front := readFront(t, "127.0.0.1:3306", "127.0.0.1:3306\n10.77.0.51:3300\n10.77.0.51:6789")
	if p := MakePlan(front, serviceAt("10.77.0.51/24"), false); !refusesWith(p, "a Ceph monitor") {
		t.Errorf("the service takes %v from a Ceph monitor, and the plan only notes %q", p.Yield, p.Notes)
	}
}

func TestAddressOfWhatStaysIsNotTakenOver(t *testing.T) {
	tcp := func(lines ...string) []string { return withSection("listeners", lines...) }
	udp := func(lines ...string) []string { return withSection("udp listeners", lines...) }
	const registry = "*:5000 docker.service"
	checkRefusals(t, map[string]refusalCase{
		"an OSD":                       {tcp("10.77.0.51:6800 ceph-osd@0.service"), "ceph-osd@0.service"},
		"a manager on all addresses":   {tcp("0.0.0.0:6800 ceph-mgr@old.service"), "ceph-mgr@old.service"},
		"a monitor on another address": {tcp("10.77.0.60:3300 ceph-mon@old.service"), ""},
		"a monitor that is down":       {withSection("ceph monitors", "mon_host = [v2:10.77.0.51:3300/0,v1:10.77.0.51:6789/0]"), "a Ceph monitor"},
		"monitors elsewhere":           {withSection("ceph monitors", "mon host = 10.77.0.5, 10.77.0.151"), ""},
		"a name server":                {udp("10.77.0.51:53 named.service"), "a name server (named.service)"},
		"a local name server":          {udp("127.0.0.53%lo:53 dnsmasq.service"), ""},
		"upsd":                         {tcp("[::]:3493 nut-server.service"), "upsd"},
		"a mapped address":             {tcp("[::ffff:10.77.0.51]:8080 tomcat.service"), "tomcat.service"},
		"NFS":                          {tcp("0.0.0.0:2049", "== exports", "/srv/backups\t*(rw)"), "an NFS server"},
		"NFS without exports":          {tcp("0.0.0.0:2049"), ""},
		"a service with a client":      {tcp(registry, "== connections", "[::ffff:10.77.0.51]:5000 [::ffff:10.77.0.7]:40000"), "docker.service"},
		"a client at another address":  {tcp(registry, "== connections", "10.77.0.60:5000 10.77.0.7:40000"), ""},
		"a local client":               {tcp(registry, "== connections", "10.77.0.51:5000 10.77.0.51:40000"), ""},
		"a socket unit":                {tcp("10.77.0.51:9090 init.scope", "== socket units", "10.77.0.51:9090 cockpit.socket"), "cockpit.socket"},
		"OpenNebula itself":            {tcp("10.77.0.51:2633 opennebula.service"), ""},
		"SSH":                          {tcp("10.77.0.51:22 ssh.service"), ""},
		"clients of NTP and DHCP":      {udp("10.77.0.51:123 ntpsec.service", "10.77.0.51%eth0:68 networking.service"), ""},
	})
}

func TestAddressOfAKVMHostIsNotTakenOver(t *testing.T) {
	plan := func(hostAddress, serviceAddress string) Plan {
		f := readFront(t)
		f.hosts = map[string][]netip.Addr{"kvm1": {netip.MustParseAddr(hostAddress)}}
		return MakePlan(f, serviceAt(serviceAddress), false)
	}
	if p := plan("10.77.0.51", "10.77.0.51/24"); !refusesWith(p, "the KVM host kvm1") {
		t.Errorf("at the address that moves: %q", p.Refusals)
	}
	if p := plan("127.0.1.1", "10.77.0.70/24"); !refusesWith(p, "the KVM host kvm1") {
		t.Errorf("at a loopback address: %q", p.Refusals)
	}
	if p := plan("10.77.0.60", "10.77.0.51/24"); len(p.Refusals) > 0 {
		t.Errorf("at the address that stays: %q", p.Refusals)
	}
	f := readFront(t)
	f.hostsFailure = errors.New("timeout")
	if p := MakePlan(f, serviceAt("10.77.0.51/24"), false); !refusesWith(p, "can't tell") {
		t.Errorf("without the list of hosts: %q", p.Refusals)
	}
}

// A server of a zone gives up each floating address, whether the service takes it or not, and whether it leads or not.
func TestFloatingAddressOfANameServerIsNotReleased(t *testing.T) {
	f := readFront(t, withSection("udp listeners", "0.0.0.0:53 dnsmasq.service")...)
	f.floating = []netip.Addr{netip.MustParseAddr("10.77.0.99")}
	if p := MakePlan(f, serviceAt("10.77.0.70/24"), false); !refusesWith(p, "10.77.0.99, which is also the address of a name server") {
		t.Errorf("the refusals are %q", p.Refusals)
	}
}

// An assessment assumes that the front-end keeps all addresses, although it may get a new one.
func TestNeededAddressIsNoObstacleWithoutACluster(t *testing.T) {
	f := readFront(t, withSection("listeners", "10.77.0.51:3300 ceph-mon@old.service")...)
	f.hasNoCluster = true
	p := MakePlan(f, serviceAt("10.77.0.51/24"), false)
	if len(p.Refusals) > 0 || !strings.Contains(strings.Join(p.Notes, " "), "can't keep 10.77.0.51") {
		t.Errorf("the plan is:\n%s", Describe(f, p))
	}
}

package adopt

import (
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
)

// readFront parses output of inspect.sh that was recorded on Debian 12, with mounts, swap and name
// servers of a physical machine.
func readFront(t *testing.T, edits ...string) Front {
	t.Helper()
	text, err := os.ReadFile("testdata/debian12.txt")
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(edits); i += 2 {
		if !strings.Contains(string(text), edits[i]) {
			t.Fatalf("the recorded output has no %q", edits[i])
		}
	}
	f, err := parseFront(strings.NewReplacer(edits...).Replace(string(text)))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestParseFront(t *testing.T) {
	f := readFront(t)
	for _, c := range []struct{ name, got, want any }{
		{"host", f.Host, "old"},
		{"release", f.Release, "Debian GNU/Linux 12 (bookworm)"},
		{"systemd", f.Systemd, 252},
		{"database", f.Database, Database{"mysql", "localhost"}},
		{"server", f.ServerID, -1},
		{"address of SSH", f.SSH, netip.MustParseAddr("10.77.0.60")},
		{"addresses", len(f.Addresses), 2},
		{"ports", f.Ports, []int{22, 3306}},
		{"swap", f.Swap, []string{"/swapfile"}},
		{"name servers", f.Resolver, "search lab.example\nnameserver 10.77.0.254\noptions timeout:1\n"},
		{"backups", len(f.Backups), 0},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, c.got, c.want)
		}
	}
	if _, err := parseFront("== user\n0\n== host\nold\n"); err == nil {
		t.Error("an inspection that was cut off is accepted")
	}
}

func serviceAt(address string) core.ServiceSpec {
	return core.ServiceSpec{Name: "one", Network: core.NetworkSpec{Addresses: []netip.Prefix{netip.MustParsePrefix(address)}}, Shares: []core.ShareSpec{imagesShare}}
}

func TestPlan(t *testing.T) {
	p := MakePlan(readFront(t), serviceAt("10.77.0.51/24"), false)
	if len(p.Refusals) > 0 {
		t.Errorf("refused: %q", p.Refusals)
	}
	if want := []string{"mariadb.service", "opennebula.service"}; !slices.Equal(p.Stop, want) {
		t.Errorf("stops %v, want %v", p.Stop, want)
	}
	if want := []netip.Addr{netip.MustParseAddr("10.77.0.51")}; !slices.Equal(p.Yield, want) {
		t.Errorf("gives away %v, want %v", p.Yield, want)
	}
	for _, rule := range []string{"- /proc/*", "- /swapfile", "- /var/lib/one/datastores/1/*", "- /etc/systemd/system/networking.service", "- /etc/keepone-adopt"} {
		if !slices.Contains(p.Exclude, rule) {
			t.Errorf("no rule %q", rule)
		}
	}
	if slices.ContainsFunc(p.Exclude, func(rule string) bool { return strings.Contains(rule, "my data") }) {
		t.Error("a local file system is left out")
	}
	if p.Bytes != 138559488+2000000000 {
		t.Errorf("%d bytes to copy", p.Bytes)
	}
	if !slices.ContainsFunc(p.Notes, func(note string) bool {
		return strings.Contains(note, "nas:/images") && strings.Contains(note, "gets that share")
	}) {
		t.Errorf("no note tells how to mount the datastore: %q", p.Notes)
	}
	if p := MakePlan(readFront(t), serviceAt("10.77.0.52/24"), true); len(p.Yield) > 0 || !strings.Contains(p.Notes[0], "new address: 10.77.0.52") ||
		!slices.Contains(p.Exclude, "- /var/lib/one/datastores/*") {
		t.Errorf("another address, no datastores: %+v", p)
	}
}

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		name  string
		edits []string
		want  string
	}{
		{"no root", []string{"== user\n0", "== user\n1000"}, "is not root"},
		{"no systemd", []string{"systemd\nsystemd 252 (252.39-1~deb12u2)", "init"}, "does not run systemd"},
		{"old systemd", []string{"systemd 252", "systemd 219"}, "upgrade its release first"},
		{"other processor", []string{"x86_64", "riscv64"}, "a riscv64 processor"},
		{"no rsync", []string{"== missing", "== missing\nrsync"}, "install on old: rsync"},
		{"no OpenNebula", []string{"opennebula.service", "other.service"}, "no OpenNebula unit is active"},
		{"HA zone", []string{"SERVER_ID     = -1", "SERVER_ID     = 2"}, "server 2 of an OpenNebula HA zone"},
		{"running backup", []string{"== backups", "== backups\nmysqldump"}, "a database backup is running on old: mysqldump"},
		{"SSH over the address", []string{"10.77.0.60 22", "10.77.0.51 22"}, "connect to another address of old, such as 10.77.0.60"},
		{
			"SSH over the only address",
			[]string{"10.77.0.60 22", "10.77.0.51 22", "3: eth0    inet 10.77.0.60/24 scope global secondary", "3: eth0 fe80::1"},
			"ip address add ADDRESS dev eth0",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := MakePlan(readFront(t, c.edits...), serviceAt("10.77.0.51/24"), false)
			if len(p.Refusals) != 1 || !strings.Contains(p.Refusals[0], c.want) {
				t.Errorf("got %q, want one refusal with %q", p.Refusals, c.want)
			}
			if text := Describe(Front{}, p); !strings.Contains(text, "Not possible yet: ") {
				t.Errorf("the report does not say it: %s", text)
			}
		})
	}
}

func TestRules(t *testing.T) {
	for path, want := range map[string]string{"/swapfile": "/swapfile", `/a\b`: `/a\b`, "/a*b": `/a\*b`, `/a\[b`: `/a\\\[b`} {
		if got := literal(path); got != want {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}
}

func TestTarget(t *testing.T) {
	for _, good := range []string{"root@10.0.0.60", "front-end", "root@fd77::4"} {
		if err := CheckTarget(good); err != nil {
			t.Errorf("%s: %v", good, err)
		}
	}
	for _, bad := range []string{"", "root@", "-oProxyCommand=x", "root@-oX", "a b", "a'b"} {
		if CheckTarget(bad) == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
	if got := (Machine{Target: "root@fd77::4"}).rsyncHost(); got != "root@[fd77::4]" {
		t.Errorf("rsync gets %s", got)
	}
}

// TestOwnNameServer: a front-end that asks its own dnsmasq or unbound gets the name servers of
// keepone's node, which Inspect has put there.
func TestOwnNameServer(t *testing.T) {
	f := readFront(t, "nameserver 10.77.0.254", "nameserver 127.0.0.1")
	if p := MakePlan(f, serviceAt("10.77.0.51/24"), false); len(p.Refusals) != 1 || !strings.Contains(p.Refusals[0], "/etc/resolv.conf") {
		t.Errorf("no name server at all: %q", p.Refusals)
	}
	f.Resolver, f.ResolverOfNode = "nameserver 10.0.0.1\nnameserver 10.0.0.2\n", true
	if p := MakePlan(f, serviceAt("10.77.0.51/24"), false); len(p.Refusals) != 0 || !slices.ContainsFunc(p.Notes, func(note string) bool {
		return strings.Contains(note, "the name servers of this node: 10.0.0.1, 10.0.0.2.") && strings.Contains(note, "old's /etc/hosts")
	}) {
		t.Errorf("name servers of the node: %q, %q", p.Refusals, p.Notes)
	}
}

// TestSameFolder: a folder that is mounted at a second place is copied once.
func TestSameFolder(t *testing.T) {
	const nas = "0:31 / /var/lib/one/datastores/1 rw,relatime shared:2 - nfs4 nas:/images rw"
	for _, c := range []struct {
		name, mount, of string
		bytes           uint64
	}{
		{"folder of the root file system", "254:1 /srv/im\\040ages /var/lib/one/datastores/1 rw shared:2 - ext4 /dev/vda1 rw", "/srv/im ages", 138559488 + 2000000000},
		{"whole file system", "254:1 / /var/lib/one/datastores/1 rw shared:2 - ext4 /dev/vda1 rw", "/", 138559488 + 2000000000},
		{"folder that is not copied", "254:1 /tmp/images /var/lib/one/datastores/1 rw shared:2 - ext4 /dev/vda1 rw", "", 138559488 + 2000000000},
		{"another file system", "254:2 /images /var/lib/one/datastores/1 rw shared:2 - ext4 /dev/vda2 rw", "", 138559488 + 2000000000},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := MakePlan(readFront(t, nas, c.mount), serviceAt("10.77.0.51/24"), false)
			if p.Bytes != c.bytes || slices.Contains(p.Exclude, "- /var/lib/one/datastores/1/*") != (c.of != "") {
				t.Errorf("copies %d bytes without %q", p.Bytes, p.Exclude)
			}
			if (len(p.Bind) == 1) != (c.of != "") || c.of != "" && p.Bind[0].SameAs != c.of {
				t.Errorf("mounts %+v again", p.Bind)
			}
		})
	}
}

// TestRootOfContainer: the root of an old container is a folder, and df shows the host's file system.
func TestRootOfContainer(t *testing.T) {
	f := readFront(t, "254:1 / / ", "254:1 /var/lib/lxc/old/rootfs / ", "== root\n", "== root\n600000000\t/\n")
	if p := MakePlan(f, serviceAt("10.77.0.51/24"), false); p.Bytes != 600000000+2000000000 {
		t.Errorf("%d bytes to copy", p.Bytes)
	}
}

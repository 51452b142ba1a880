package setup

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func live(t *testing.T, edits ...string) CIB {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", "live.xml"))
	if err != nil {
		t.Fatal(err)
	}
	edited := string(text)
	for e := range slices.Chunk(edits, 2) {
		if !strings.Contains(edited, e[0]) {
			t.Fatalf("the CIB has no %q", e[0])
		}
		edited = strings.Replace(edited, e[0], e[1], 1)
	}
	cib, err := ParseCIB([]byte(edited))
	if err != nil {
		t.Fatal(err)
	}
	return cib
}

// TestDiffers changes a CIB that `cibadmin --query` printed after the setup was loaded into a
// cluster.
func TestDiffers(t *testing.T) {
	s := New(garage(), options(StylePromotable))
	for _, c := range []struct {
		name  string
		edits []string
		want  []string
	}{
		{"the same", nil, nil},
		{"an operator's own additions", []string{
			`name="migration-threshold" value="3"`, `name="is-managed" value="true"/><nvpair id="x" name="migration-threshold" value="3"`,
		}, nil},
		{"a longer timeout", []string{`name="promote" interval="0s" timeout="180s"`, `name="promote" interval="0s" timeout="4min"`}, nil},
		{"a shorter one", []string{`name="promote" interval="0s" timeout="180s"`, `name="promote" interval="0s" timeout="179s"`}, []string{
			"resource rbd-one: operation promote has timeout 179s, which is too small: it needs at least 180s",
		}},
		{"none", []string{`name="demote" interval="0s" timeout="120s"`, `name="demote" interval="0s"`}, []string{
			"resource rbd-one: operation demote has no timeout, and Pacemaker's default is too small: it needs at least 120s",
		}},
		{"an old word for a role", []string{`timeout="20s" role="Promoted"`, `timeout="20s" role="Master"`}, nil},
		{"no monitor of the holder", []string{`timeout="20s" role="Promoted"`, `timeout="20s" role="Slave"`}, []string{
			"resource rbd-one: operation monitor of the role Promoted is missing: it needs interval 10s, timeout 20s",
		}},
		{"no monitor that asks the probes", []string{`name="OCF_CHECK_LEVEL" value="20"`, `name="OCF_CHECK_LEVEL" value="10"`}, []string{
			"resource container-one: operation monitor with OCF_CHECK_LEVEL=20 is missing: it needs interval 30s, timeout 20s",
		}},
		{"a controller that Pacemaker restarts", []string{`timeout="20s" on-fail="ignore"`, `timeout="20s"`}, []string{
			"resource keepone-controller: operation start has no on-fail=ignore",
		}},
		{"a node that is fenced for an unmount", []string{`timeout="60s" on-fail="ignore"`, `timeout="60s"`}, []string{
			"resource fs-one: operation stop has no on-fail=ignore",
		}},
		{"a parameter", []string{`name="service" value="one"`, `name="service" value="two"`}, []string{
			"resource container-one: parameter service is two: it must be one. Run `pcs resource update container-one service=one`",
		}},
		{"a file system that forgets deletions", []string{`data_err=abort,noatime,dirsync"`, `data_err=abort,noatime"`}, []string{
			"resource fs-one: parameter options is errors=remount-ro,data_err=abort,noatime: it must contain dirsync as well. Run `pcs resource update fs-one options=errors=remount-ro,data_err=abort,noatime,dirsync`",
		}},
		{"more mount options, in another order", []string{`"errors=remount-ro,data_err=abort,noatime,dirsync"`, `"dirsync,nodev,noatime,data_err=abort,errors=remount-ro"`}, nil},
		{"a property", []string{`name="stonith-enabled" value="true"`, `name="stonith-enabled" value="false"`}, []string{
			"cluster: property stonith-enabled is false: it must be true. Run `pcs property set stonith-enabled=true`",
		}},
		{"a fence device of version 0.4", []string{`name="spare_vms"`, `name="verbose"`}, []string{
			"resource fence-keepone: parameter spare_vms is not set, so a node is powered off with its VMs after seconds without a network. " +
				"To keep that, set it to 0 instead of 1. Run `pcs stonith update fence-keepone spare_vms=1`",
		}},
		{"a fence at once, by choice", []string{`name="spare_vms" value="1"`, `name="spare_vms" value="0"`}, nil},
		{"an earlier setup", []string{
			`name="no-quorum-policy" value="freeze"/>`, `name="no-quorum-policy" value="freeze"/><nvpair id="x" name="start-failure-is-fatal" value="false"/>`,
			`name="attempts"`, `name="attempt"`,
		}, []string{
			"resource container-one: parameter attempts is not set: it must be 3. Run `pcs resource update container-one attempts=3`",
			"cluster: property start-failure-is-fatal is false, as earlier versions of keepone set it: your other resources stay on a node " +
				"where they can't start. Unless you want that, run: pcs property unset start-failure-is-fatal",
		}},
		{"Pacemaker's own default", []string{
			`name="no-quorum-policy" value="freeze"/>`, `name="no-quorum-policy" value="freeze"/><nvpair id="x" name="start-failure-is-fatal" value="true"/>`,
		}, nil},
		{"another agent", []string{`provider="heartbeat" type="Filesystem"`, `provider="heartbeat" type="ZFS"`}, []string{
			"resource fs-one is a ocf:heartbeat:ZFS: it must be a ocf:heartbeat:Filesystem",
		}},
		{"the rule is for one role", []string{`-rule" score="-INFINITY"`, `-rule" role="Promoted" score="-INFINITY"`}, []string{
			"constraint is missing: rbd-one-clone has score -INFINITY where node attribute keepone-one is not defined or less than 1",
		}},
		{"half of a rule", []string{`boolean-op="or"`, `boolean-op="and"`}, []string{
			"constraint is missing: rbd-one-clone has score -INFINITY where node attribute keepone-one is not defined or less than 1",
		}},
		{"an id of its own", []string{`rsc_colocation id="colocation-group-one"`, `rsc_colocation id="colocation_set_1"`}, nil},
		{"a weak colocation", []string{`with-rsc-role="Promoted" score="INFINITY"`, `with-rsc-role="Promoted" score="100"`}, []string{
			"constraint is missing: group-one where rbd-one-clone is promoted, score INFINITY",
		}},
		{"an order", []string{`first-action="promote" then="group-one"`, `first-action="start" then="group-one"`}, []string{
			"constraint is missing: promote rbd-one-clone, then start group-one (Mandatory)",
		}},
		{"a level", []string{`target="n2" index="1" devices="fence-keepone"`, `target="n2" index="1" devices="bmc"`}, []string{
			"fencing level 1 of n2 is bmc: it must be fence-keepone",
		}},
		{"a move is left", []string{`<constraints>`, `<constraints><rsc_location id="cli-prefer-group-one" rsc="group-one" node="n1" score="INFINITY"/>`}, []string{
			"constraint cli-prefer-group-one is left from a move or a ban: `pcs resource clear group-one` removes it",
		}},
		{"a move of something else", []string{`<constraints>`, `<constraints><rsc_location id="cli-prefer-x" rsc="x" node="n1" score="INFINITY"/>`}, nil},
	} {
		if got := s.Differs(live(t, c.edits...)); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q\nwant %q", c.name, got, c.want)
		}
	}
}

// TestDiffersInPrivilege: the second fencing level may have a higher privilege than the setup, but
// not none.
func TestDiffersInPrivilege(t *testing.T) {
	s := setups()["per-node"]
	const ours = `<nvpair id="bmc-n1-params-privlvl" name="privlvl" value="operator"/>`
	for live, want := range map[string][]string{
		ours: nil,
		strings.Replace(ours, "operator", "administrator", 1): nil,
		strings.Replace(ours, "operator", "user", 1):          {"resource bmc-n1: parameter privlvl is user: it must be operator. Run `pcs stonith update bmc-n1 privlvl=operator`"},
		"": {"resource bmc-n1: parameter privlvl is not set: it must be operator, or the BMC refuses a user that has no higher privilege. Run `pcs stonith update bmc-n1 privlvl=operator`"},
	} {
		text := strings.Replace(s.XML(), ours, live, 1)
		if !strings.Contains(s.XML(), ours) {
			t.Fatalf("the CIB has no %q", ours)
		}
		cib, err := ParseCIB([]byte(text))
		if got := s.Differs(cib); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v\nwant %q", live, got, err, want)
		}
	}
}

// TestHostNames: the setup uses Pacemaker's names of nodes. Names with and without a domain are no
// difference.
func TestHostNames(t *testing.T) {
	plain, o := setups()["per-node"], options(StylePromotable)
	o.PerNode, o.PasswordScript = true, "/etc/keepone/bmc password"
	o.Hosts = []string{"N1.example.org", "n2.example.org", "n3.example.org"}
	named := New(garage(), o)
	for _, want := range []string{
		`target="N1.example.org" index="1"`, `name="pcmk_host_list" value="n2.example.org"`,
		`rsc="bmc-n3" node="n3.example.org" score="-INFINITY"`, `bmc password&#39; n1"`,
	} {
		if !strings.Contains(named.XML(), want) {
			t.Errorf("the setup has no %s:\n%s", want, named.XML())
		}
	}
	if text := named.Corosync.Text(); !strings.Contains(text, "name: N1.example.org\n") {
		t.Errorf("corosync.conf has other names:\n%s", text)
	}
	for _, pair := range [][2]Setup{{plain, named}, {named, plain}} {
		conf, err := ParseConf([]byte(pair[1].Corosync.Text()))
		if got := slices.Concat(pair[0].Differs(pair[1].CIB), pair[0].Corosync.Differs(t.Context(), conf)); err != nil || len(got) > 0 {
			t.Errorf("host names count as differences: %q, %v", got, err)
		}
	}
}

// TestFenceDeviceElsewhere: a device for one node never runs on that node.
func TestFenceDeviceElsewhere(t *testing.T) {
	s := setups()["per-node"]
	for _, p := range s.CIB.Primitives() {
		node, one := value(p.Params, hostList)
		if one && !slices.ContainsFunc(s.CIB.Constraints.Locations, func(l Location) bool {
			return l.Resource == p.ID && l.Node == node && l.Score == never
		}) {
			t.Errorf("%s may run on %s", p.ID, node)
		}
	}
}

func TestDiffersFromNothing(t *testing.T) {
	for name, s := range setups() {
		if got := s.Differs(s.CIB); len(got) > 0 {
			t.Errorf("%s differs from itself: %q", name, got)
		}
		parsed, err := ParseCIB([]byte(s.XML()))
		if got := s.Differs(parsed); err != nil || len(got) > 0 {
			t.Errorf("%s differs from its own XML: %q, %v", name, got, err)
		}
		all := s.Differs(CIB{})
		if len(all) < len(s.CIB.Primitives())+len(s.CIB.Constraints.Orders)+len(s.CIB.Levels) {
			t.Errorf("%s: an empty CIB lacks only %q", name, all)
		}
	}
	if _, err := ParseCIB([]byte("Call cib_query failed")); err == nil {
		t.Error("words passed as a CIB")
	}
}

func TestCorosyncDiffers(t *testing.T) {
	c := New(garage(), options(StyleOne)).Corosync
	for _, test := range []struct {
		name     string
		old, new string
		want     []string
	}{
		{"the same", "", "", nil},
		{"Debian's timing", "\ttoken: 1000\n\t# The default", "\t# The default", []string{"corosync.conf: totem token is not set: it must be 1000"}},
		{"slow", "consensus: 1200", "consensus: 4380", []string{"corosync.conf: totem consensus is 4380: it must be 1200"}},
		{"clear", "crypto_hash: sha256", "crypto_hash: none", []string{"corosync.conf: totem crypto_hash is not set: any machine on the links could send messages as a node"}},
		{"a link", "ring1_addr: 10.1.0.2", "ring1_addr: 10.1.0.7", []string{"corosync.conf: node n2 has ring1_addr 10.1.0.7: it must be 10.1.0.2"}},
		{"one link", "\t\tring1_addr: 10.1.0.2\n", "", []string{"corosync.conf: node n2 has no ring1_addr: it must be 10.1.0.2"}},
		{"another node", "name: n3", "name: n4", []string{"corosync.conf: node n3 is missing", "corosync.conf: node n4 is not in the cluster document"}},
		{
			"secauth beside Debian's value", "crypto_hash: sha256", "crypto_hash: none\n\tsecauth: on",
			[]string{"corosync.conf: totem crypto_hash is not set: any machine on the links could send messages as a node"},
		},
		{"secauth alone", "crypto_hash: sha256", "secauth: on", nil},
		{"the name of an existing cluster", "cluster_name: garage", "cluster_name: ha_cluster", nil},
		{"another number", "nodeid: 3", "nodeid: 7", nil},
	} {
		conf, err := ParseConf([]byte(strings.Replace(c.Text(), test.old, test.new, 1)))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Differs(t.Context(), conf); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
	if got := c.Runs(time.Second, 1200*time.Millisecond); got != nil {
		t.Errorf("got %q", got)
	}
	if got := c.Runs(3650*time.Millisecond, 4380*time.Millisecond); len(got) != 1 || !strings.Contains(got[0], "corosync-cfgtool -R") {
		t.Errorf("got %q", got)
	}
}

func TestLinkMayBeAHostName(t *testing.T) {
	loopback := netip.MustParseAddr("127.0.0.1")
	if !resolvesTo(t.Context(), "localhost", loopback) || resolvesTo(t.Context(), "localhost", loopback.Next()) {
		t.Error("localhost is not taken for 127.0.0.1 alone")
	}
}

// TestTotem: corosync's timing lies between keepone's suspect and down times.
func TestTotem(t *testing.T) {
	for _, spec := range []struct{ suspect, down, token, lost time.Duration }{
		{time.Second, 3 * time.Second, time.Second, 2200 * time.Millisecond},
		{2 * time.Second, 12 * time.Second, 2 * time.Second, 11200 * time.Millisecond},
		{300 * time.Millisecond, 3 * time.Second, time.Second, 2200 * time.Millisecond},
	} {
		s := garage()
		s.Timing.Suspect, s.Timing.Down = spec.suspect, spec.down
		c := newCorosync(s, func(name core.NodeName) string { return string(name) })
		if c.Token != spec.token || c.Token+c.Consensus != spec.lost || c.Consensus < c.Token*6/5 {
			t.Errorf("suspect %s, down %s: token %s, consensus %s", spec.suspect, spec.down, c.Token, c.Consensus)
		}
	}
}

func TestParseConf(t *testing.T) {
	conf, err := ParseConf([]byte("# x\ntotem {\n interface {\n  linknumber: 0\n }\n token: 1000\n}\n"))
	if totem := conf.section("totem"); err != nil || totem.Values["token"] != "1000" || totem.section("interface").Values["linknumber"] != "0" {
		t.Errorf("got %+v, %v", conf, err)
	}
	for _, text := range []string{"}", "totem {", "token 1000", strings.Repeat("a {\n", 20)} {
		if _, err := ParseConf([]byte(text)); err == nil || !strings.Contains(err.Error(), "corosync.conf") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte(New(garage(), options(StyleOne)).Corosync.Text()))
	f.Add([]byte(New(garage(), options(StylePromotable)).XML()))
	s := New(garage(), options(StylePromotable))
	f.Fuzz(func(t *testing.T, text []byte) {
		canceled, cancel := context.WithCancel(t.Context()) // no name is sent to a name server
		cancel()
		if conf, err := ParseConf(text); err == nil {
			_ = s.Corosync.Differs(canceled, conf)
		}
		if cib, err := ParseCIB(text); err == nil {
			_ = s.Differs(cib)
		}
	})
}

func TestParseSpan(t *testing.T) {
	for text, want := range map[string]time.Duration{"20": 20 * time.Second, "20s": 20 * time.Second, "2min": 2 * time.Minute, "500ms": 500 * time.Millisecond, "1h": time.Hour} {
		if got, ok := parseDuration(text); !ok || got != want {
			t.Errorf("%s is %s, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", "s", "-1s", "PT20S", "20 s", "99999999999s", "3parsecs"} {
		if got, ok := parseDuration(text); ok {
			t.Errorf("%q passed as %s", text, got)
		}
	}
}

func TestUnequalVotesAreADifference(t *testing.T) {
	const nodes = "nodelist {\nnode {\nname: n1\n%s\n}\nnode {\nname: n2\n}\nnode {\nname: n3\n}\n}\nquorum {\n%s\n}\n"
	for name, tt := range map[string]struct {
		node, quorum string
		want         int
	}{
		"equal votes":        {"quorum_votes: 1", "", 0},
		"two votes":          {"quorum_votes: 2", "", 1},
		"too many expected":  {"", "expected_votes: 5", 3},
		"with quorum device": {"quorum_votes: 2", "device {\nvotes: 1\n}", 0},
	} {
		conf, err := ParseConf(fmt.Appendf(nil, nodes, tt.node, tt.quorum))
		if got := votesDiffer(conf); err != nil || len(got) != tt.want {
			t.Errorf("%s: got %q and %v, want %d differences", name, got, err, tt.want)
		}
	}
}

package config

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func goodDocument(t testing.TB) string {
	t.Helper()
	text, err := os.ReadFile("testdata/good.toml")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestParseGood(t *testing.T) {
	spec, err := Parse(goodDocument(t), Options{File: "good.toml"})
	if err != nil {
		t.Fatal(err)
	}
	const ms = time.Millisecond
	timing := core.Timing{
		Heartbeat: 200 * ms, Suspect: time.Second, Lease: 3 * time.Second, LeaseMargin: 300 * ms, Down: 3 * time.Second,
		RaftElection: 400 * ms, OffReadings: 100 * ms,
	}
	restart := core.RestartSpec{Failures: 3, Window: 10 * time.Minute, Backoff: time.Second, MaxBackoff: 30 * time.Second}
	if spec.Timing != timing || spec.Manager != core.ManagerKeepone {
		t.Errorf("defaults are missing: %+v", spec)
	}
	b, front := spec.Node("b"), spec.Service("front")
	if b.BMC == nil || b.BMC.CipherSuite != 17 || b.BMC.Password != "secret-b" || len(b.Links) != 2 {
		t.Errorf("node b is %+v", b)
	}
	if front.Volume.Mapper != "auto" || front.Volume.FS != "ext4" || front.StartLimit != time.Minute ||
		front.Restart != restart || front.Probes[0].Port != 2633 {
		t.Errorf("service front is %+v", front)
	}
	if front.Network.MAC != deriveMAC("demo", "front") || front.Network.MAC[1] != '2' && front.Network.MAC[1] != '6' &&
		front.Network.MAC[1] != 'a' && front.Network.MAC[1] != 'e' {
		t.Errorf("MAC %s is not derived or not locally administered", front.Network.MAC)
	}
}

// badDocuments has changes to the good document. want is the complete error of Parse.
var badDocuments = []struct {
	name, old, with, want string
}{
	{"syntax", `lease = "3s"`, `lease = 3s"`, `c.toml:5:10: not valid TOML: strings must be quoted`},
	{"unknown key", `lease = "3s"`, `leas = "3s"`, `c.toml:5:1: unknown key timing.leas; did you mean lease?`},
	{"unknown table", `[timing]`, `[tuning]`, `c.toml:4:2: unknown key tuning; did you mean timing?`},
	{"unknown key of a node", "witness = true", "wittness = true", `c.toml:23:1: unknown key node.wittness; did you mean witness?`},
	{"duplicate key", `lease = "3s"`, "lease = \"3s\"\nlease = \"4s\"", `c.toml:6:1: lease is already set on line 5`},
	{"duplicate table", `[[node]]`, "[timing]\n[[node]]", `c.toml:7:2: [timing] is already on line 4: merge the two`},
	{
		"duplicate inline key", `user = "admin", password = 'secret-b'`, `user = "a", user = "b", password = 'x'`,
		`c.toml:18:43: user is already set on line 18`,
	},
	{"wrong kind", `lease = "3s"`, `lease = 3`, `c.toml:5:1: timing.lease must be a duration in quotes, such as "3s" or "200ms"`},
	{"no unit", `lease = "3s"`, `lease = "3"`, `c.toml:5:1: timing.lease is "3": it must be a duration with its unit, such as "3s" or "200ms"`},
	{"blank before the unit", `lease = "3s"`, `lease = "3 s"`, `c.toml:5:1: timing.lease is "3 s": write "3s"`},
	{"unit spelled out", `start_limit = "1m"`, `start_limit = "2 Minutes"`, `c.toml:28:1: service.start_limit is "2 Minutes": write "2m"`},
	{"decimal comma", `lease = "3s"`, `lease = "2,5sec"`, `c.toml:5:1: timing.lease is "2,5sec": write "2.5s"`},
	{"short milliseconds", `lease = "3s"`, `suspect = "900 msec"`, `c.toml:5:1: timing.suspect is "900 msec": write "900ms"`},
	{"negative", `lease = "3s"`, `lease = "-3s"`, `c.toml:5:1: timing.lease is -3s: it must be more than 0 and at most 24h`},
	{
		"suspect too short", `lease = "3s"`, `suspect = "500ms"`,
		`c.toml:5:1: timing: suspect is 500ms, heartbeat 200ms; suspect must be at least 3 × heartbeat, so that one lost packet is tolerated`,
	},
	{
		"lease above down", `lease = "3s"`, `lease = "4s"`,
		`c.toml:4:2: timing: down is 3s, lease 4s; down must be at least lease, so that a node has stopped its services before it may be powered off`,
	},
	{"lease not above suspect", `lease = "3s"`, `suspect = "3s"`, `c.toml:4:2: timing: lease is 3s, suspect 3s; lease must be more than suspect`},
	{
		"lease too short for an election", `lease = "3s"`, `lease = "1500ms"`,
		`c.toml:5:1: timing: lease is 1.5s, raft_election 400ms, heartbeat 200ms; five sixths of lease must be at least 4 × raft_election + heartbeat, so that services survive a leader election`,
	},
	{
		"margin", `lease = "3s"`, `lease_margin = "10ms"`,
		`c.toml:5:1: timing.lease_margin is 10ms: it must be at least 100ms, because the guard needs time to stop a service`,
	},
	{
		"manager", `cluster = "demo"`, "cluster = \"demo\"\nmanager = \"heartbeat\"",
		`c.toml:3:1: manager is "heartbeat": it must be one of keepone, pacemaker`,
	},
	{
		"unknown proof", `[timing]`, "[fencing]\nrequire = \"any\"\nproofs = [\"power\"]\n[timing]",
		`c.toml:6:11: fencing.proofs: unknown proof "power": it must be bmc-off, storage or watchdog`,
	},
	{
		"human", `[timing]`, "[fencing]\nproofs = [\"storage\", \"human\"]\n[timing]",
		`c.toml:5:22: fencing.proofs: human always counts, so leave it out`,
	},
	{
		"no proof", `[timing]`, "[fencing]\nproofs = []\n[timing]",
		`c.toml:5:1: fencing.proofs is empty: a service could never be restarted after its node fails`,
	},
	{
		"preset and proofs", `[timing]`, "[fencing]\npolicy = \"default\"\nproofs = [\"storage\"]\n[timing]",
		`c.toml:5:1: fencing.policy is a preset: use either policy, or require and proofs`,
	},
	{
		"bad name", `name = "b"`, `name = "B_1"`,
		`c.toml:16:1: node.name is "B_1": a name may contain only lower-case letters, digits and hyphens, and must not begin or end with a hyphen`,
	},
	{"long service", `name = "front"`, `name = "front-end-of-it"`, `c.toml:26:1: service.name is "front-end-of-it": it has 15 characters, at most 12 are allowed`},
	{"duplicate node", `name = "b"`, `name = "a"`, `c.toml:16:1: two nodes have the name a: the other one is on line 8`},
	{"duplicate address", `"10.0.0.2"`, `"10.0.0.1"`, `c.toml:17:10: address 10.0.0.1 of node b is already used by node a, line 9`},
	{"address of a node", `10.0.2.10/24`, `10.0.1.2/16`, `c.toml:34:1: address 10.0.1.2 of service front is already used by node b, line 17`},
	{"duplicate BMC", `10.0.9.2`, `10.0.9.1`, `c.toml:18:9: BMC address 10.0.9.1 of node b is already used by node a, line 11`},
	{
		"duplicate GUID", "password = \"secret-a\" # of a\n\n[[node]]\nname = \"b\"\nlinks = [\"10.0.0.2\", \"10.0.1.2\"]\nbmc = { ",
		"password = \"secret-a\"\nguid = \"AB\"\n[[node]]\nname = \"b\"\nlinks = [\"10.0.0.2\", \"10.0.1.2\"]\nbmc = { guid = \"ab\", ",
		`c.toml:18:9: BMC GUID ab of node b is already used by node a, line 14. If both BMCs report it, leave out guid for both`,
	},
	{
		"no BMC password", `password = "secret-a" # of a`, ``,
		`c.toml:10:7: node.bmc.password is missing: password = "secret"`,
	},
	{"cipher suite", `cipher_suite = 17`, `cipher_suite = 18`, `c.toml:18:70: node.bmc.cipher_suite is 18: it must be from 0 to 17`},
	{"suite that signs nothing", `cipher_suite = 17`, `cipher_suite = 1`, `c.toml:18:70: node.bmc.cipher_suite is 1: it must be 3, 8 or 17. With the others, any machine on the network could impersonate the BMC`},
	{
		"links differ", `["10.0.0.2", "10.0.1.2"]`, `["10.0.0.2"]`,
		`c.toml:17:1: node b has 1 link and node a has 2 links: each node needs one address for each link`,
	},
	{"no address", `"10.0.0.2", "10.0.1.2"`, `"10.0.0.2", "node-b"`, "c.toml:17:1: node b has 1 link and node a has 2 links: each node needs one address for each link\n" +
		`c.toml:17:22: node.links: "node-b" is not an IP address`},
	{"unknown preferred node", `prefer = ["a"]`, `prefer = ["x"]`, `c.toml:27:11: prefer of service front names x, which is not a node of this document`},
	{"witness preferred", `prefer = ["a"]`, `prefer = ["w"]`, `c.toml:27:11: prefer of service front names w, which is a witness and runs no services`},
	{"no eligible node", `prefer = ["a"]`, `nodes = ["w"]`, "c.toml:27:1: service front has no eligible node\n" +
		`c.toml:27:10: nodes of service front names w, which is a witness and runs no services`},
	{
		"preferred but not eligible", `prefer = ["a"]`, "nodes = [\"b\"]\nprefer = [\"a\"]",
		`c.toml:28:11: prefer of service front names a, which is not in the service's list of nodes`,
	},
	{"no image", `image = "frontend"`, ``, `c.toml:29:10: service.volume.image is missing: image = "one"`},
	{"odd image", `image = "frontend"`, `image = "a/b@c"`, `c.toml:31:1: service.volume.image is "a/b@c": it must not contain /, @ or whitespace`},
	{"mapper", `image = "frontend"`, "image = \"f\"\nmapper = \"nbd\"", `c.toml:32:1: service.volume.mapper is "nbd": it must be one of krbd, librbd, auto`},
	{"file system", `image = "frontend"`, "image = \"f\"\nfs = \"btrfs\"", `c.toml:32:1: service.volume.fs is "btrfs": it must be one of ext4, xfs`},
	{
		"cache that loses writes", `image = "frontend"`, "image = \"f\"\n[service.volume.cache]\nvolume_group = \"ssd\"\nsize = \"20G\"\nmode = \"writeback\"",
		`c.toml:35:1: service.volume.cache.mode is "writeback": a failover would lose data that is only in the cache. Use "writethrough", or leave mode out`,
	},
	{
		"wrong backup", "[service.network]", "[service.backup]\nto = \"nas\"\nevery = \"1m\"\nstart = \"2\"\n[service.network]",
		`c.toml:33:1: service.backup.to: "nas" is not the full path of a directory, rbd:POOL/IMAGE or restic:REPOSITORY` + "\n" +
			`c.toml:34:1: service.backup.every is 1m: it must be at least 1h` + "\n" +
			`c.toml:35:1: service.backup.start is "2": it must be a time such as "02:00"`,
	},
	{
		"cache over librbd", `image = "frontend"`, "image = \"f\"\nmapper = \"librbd\"\n[service.volume.cache]\nvolume_group = \"ssd\"\nsize = \"20G\"",
		`c.toml:33:17: service.volume.cache needs mapper = "krbd" or "auto", and mapper is "librbd"`,
	},
	{
		"cache without a size", `image = "frontend"`, "image = \"f\"\n[service.volume.cache]\nvolume_group = \"/dev/sdb\"\nmode = \"fast\"",
		`c.toml:32:17: service.volume.cache.size is missing: size = "20G"` + "\n" +
			`c.toml:33:1: service.volume.cache.volume_group is "/dev/sdb": that is not a valid LVM volume group name` + "\n" +
			`c.toml:34:1: service.volume.cache.mode is "fast": it must be one of writethrough`,
	},
	{
		"cache of nothing", `image = "frontend"`, "image = \"f\"\ncache = { volume_group = \"ssd\", size = \"1M\" }",
		`c.toml:32:33: service.volume.cache.size is 1M: it must be at least 64M`,
	},
	{"no bridge", `bridge = "br0"`, ``, `c.toml:32:10: service.network.bridge is missing: bridge = "br0"`},
	{"no prefix", `10.0.2.10/24`, `10.0.2.10`, `c.toml:34:14: service.network.addresses: "10.0.2.10" is not an address with its prefix length, such as "10.0.0.10/24"`},
	{"network's address", `10.0.2.10/24`, `10.0.2.0/24`, `c.toml:34:14: service.network.addresses: 10.0.2.0/24 is the address of a network, not of a container`},
	{"gateway", `gateway = "10.0.2.1"`, `gateway = "10.9.2.1"`, `c.toml:35:1: service.network.gateway is 10.9.2.1, which is in none of the networks of addresses`},
	{
		"group MAC", `bridge = "br0"`, "bridge = \"br0\"\nmac = \"03:00:00:00:00:01\"",
		`c.toml:34:1: service.network.mac is 03:00:00:00:00:01, a multicast address: the second digit must be even`,
	},
	{
		"probe kind", `kind = "opennebula"`, `kind = "icmp"`,
		`c.toml:37:1: service.probe.kind is "icmp": it must be one of tcp, http, opennebula, raftstatus, exec`,
	},
	{
		"probe without password", `password = "secret-one"`, ``,
		`c.toml:36:11: the opennebula probe has a user, but no password. Add password = "...". keepone seals it before it leaves this node`,
	},
	{
		"probe without port", "kind = \"opennebula\"\nuser = \"oneadmin\"\npassword = \"secret-one\"", `kind = "tcp"`,
		`c.toml:36:11: a tcp probe needs a port`,
	},
	{
		"all at once", `cluster = "demo"`, "cluster = \"demo\"\nmanger = \"x\"\nmanager = 1",
		"c.toml:3:1: unknown key manger; did you mean manager?\nc.toml:4:1: manager must be a string in quotes",
	},
}

func TestParseBad(t *testing.T) {
	base := goodDocument(t)
	for _, c := range badDocuments {
		t.Run(c.name, func(t *testing.T) {
			text := strings.Replace(base, c.old, c.with, 1)
			if text == base {
				t.Fatalf("the good document does not hold %q", c.old)
			}
			_, err := Parse(text, Options{File: "c.toml"})
			if err == nil {
				t.Fatalf("no problem, want\n%s", c.want)
			}
			if err.Error() != c.want {
				t.Errorf("got\n%v\nwant\n%s", err, c.want)
			}
			if strings.Contains(err.Error(), "secret-") {
				t.Errorf("the error contains a password: %v", err)
			}
		})
	}
}

func TestParseReportsAllProblems(t *testing.T) {
	service := "\n[[service]]\nname = \"two\"\n[service.volume]\npool = \"rbd\"\nimage = \"frontend\"\n" +
		"[service.network]\nbridge = \"br0\"\naddresses = [\"10.0.2.11/24\"]\n"
	node := func(name, address string) string {
		return "\n[[node]]\nname = \"" + name + "\"\nlinks = [\"" + address + "\"]\n"
	}
	many := "cluster = \"c\"\n"
	for i := range 16 {
		many += node("n"+string(rune('a'+i)), "10.0.0."+string(rune('1'+i/10))+string(rune('0'+i%10)))
	}
	for _, c := range []struct{ name, text, want string }{
		{"two services on one volume", goodDocument(t) + service, "c.toml:45:1: volume rbd/frontend of service two is already used by service front, line 31"},
		{
			"two nodes", "cluster = \"c\"\n" + node("a", "10.0.0.1") + node("b", "10.0.0.2"),
			"c.toml:8:1: with two nodes, neither knows whether the other one or the cable has failed. Add a third [[node]]. It may be small and have witness = true",
		},
		{"16 nodes", many, "c.toml:64:1: 16 nodes: at most 15 are allowed"},
		{"no node", "cluster = \"c\"\n", "c.toml:1:1: no node: a cluster needs at least one [[node]]"},
		{"no cluster", node("a", "10.0.0.1"), `c.toml:1:1: cluster is missing: cluster = "garage"`},
		{
			"bmc-off without a BMC", strings.Replace(goodDocument(t), "[timing]", "[fencing]\nproofs = [\"bmc-off\"]\n[timing]", 1) + node("c", "10.0.0.9"),
			"c.toml:27:3: service front needs the proof bmc-off, but node c has no [node.bmc]",
		},
		{"huge", strings.Repeat("#", maxText+1), "c.toml: the file is too large: the limit is 1048576 bytes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := Parse(c.text, Options{File: "c.toml"})
			if err == nil || !strings.HasPrefix(err.Error(), c.want) {
				t.Errorf("got\n%v\nwant\n%s", err, c.want)
			}
		})
	}
}

func TestParseSealed(t *testing.T) {
	_, err := Parse(goodDocument(t), Options{File: "c.toml", Sealed: true})
	if err == nil || !strings.Contains(err.Error(), "c.toml:13:1: node.bmc.password is plain text") {
		t.Errorf("a plain-text password passed: %v", err)
	}
	sealed, err := SealPasswords(goodDocument(t), func(p string) (string, error) { return strings.ToUpper(p), nil })
	if err != nil {
		t.Fatal(err)
	}
	spec, err := Parse(sealed, Options{File: "c.toml", Sealed: true})
	if err != nil || spec.Node("a").BMC.Password != "sealed:SECRET-A" {
		t.Errorf("sealed document: %v, %+v", err, spec.Nodes)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(goodDocument(f))
	for _, c := range badDocuments {
		f.Add(strings.Replace(goodDocument(f), c.old, c.with, 1))
	}
	f.Fuzz(func(t *testing.T, text string) {
		spec, err := Parse(text, Options{File: "c.toml"})
		if _, refused := Parse(text, Options{File: "c.toml", UserInput: true}); err != nil && refused == nil {
			t.Fatalf("a file is accepted that could not be read once it is stored: %v", err)
		}
		if err != nil {
			return
		}
		again, err := Parse(EffectiveDocument(spec), Options{File: "effective"})
		if err != nil {
			t.Fatalf("what is shown does not parse: %v\n%s", err, EffectiveDocument(spec))
		}
		if changes := Diff(withoutSecrets(spec), withoutSecrets(again)); len(changes) > 0 {
			t.Fatalf("what is shown differs: %v", changes)
		}
	})
}

func FuzzParseNode(f *testing.F) {
	f.Add("name = \"a\"\nlinks = [\"10.0.0.1\", \"10.1.0.1\"]\n")
	f.Add("name = \"a\"\nlinks = [\"fd00::1\"]\n[ports]\napi = 7480\n[ceph]\nuser = \"keepone\"\n[metrics]\nlisten = \"[::1]:9480\"\n[log]\nlevel = \"debug\"\n")
	f.Fuzz(func(t *testing.T, text string) {
		file, err := ParseNode(text, "node.toml")
		if err == nil && (file.Name == "" || len(file.Links) == 0 || file.RunDir == "" || file.DataDir == "") {
			t.Errorf("taken: %+v", file)
		}
	})
}

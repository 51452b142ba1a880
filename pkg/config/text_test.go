package config

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestSealKeepsLayout(t *testing.T) {
	var got []string
	sealed, err := SealPasswords(goodDocument(t), func(p string) (string, error) {
		got = append(got, p)
		return "x" + p[len(p)-1:], nil
	})
	if err != nil {
		t.Fatal(err)
	}
	want := strings.NewReplacer(`"secret-a"`, `"sealed:xa"`, `'secret-b'`, `"sealed:xb"`, `"secret-one"`, `"sealed:xe"`).Replace(goodDocument(t))
	if sealed != want {
		t.Errorf("got\n%s\nwant\n%s", sealed, want)
	}
	if strings.Join(got, " ") != "secret-a secret-b secret-one" {
		t.Errorf("sealed %v", got)
	}
	again, err := SealPasswords(sealed, func(string) (string, error) { return "", errors.New("asked for a sealed password") })
	if err != nil || again != sealed {
		t.Errorf("sealing twice: %v", err)
	}
	refused := errors.New("no key")
	if _, err := SealPasswords(goodDocument(t), func(string) (string, error) { return "", refused }); !errors.Is(err, refused) {
		t.Errorf("the sealer's error is lost: %v", err)
	}
}

// TestSealKeepsByteOrderMark: a stored document may begin with a byte-order mark, and keeps it.
func TestSealKeepsByteOrderMark(t *testing.T) {
	const text = "a = 1\r\npassword = \"x\"\r\n"
	sealed, err := SealPasswords("\ufeff"+text, func(string) (string, error) { return "s", nil })
	if want := "\ufeff" + strings.Replace(text, `"x"`, `"`+SealedPrefix+`s"`, 1); err != nil || sealed != want {
		t.Errorf("%q, %v", sealed, err)
	}
}

// TestSealMultilineString: a password in a multi-line string is sealed too.
func TestSealMultilineString(t *testing.T) {
	text := strings.Replace(goodDocument(t), `"secret-a"`, "\"\"\"\nsecret-a\"\"\"", 1)
	sealed, err := SealPasswords(text, func(string) (string, error) { return "dark", nil })
	if err != nil || strings.Contains(sealed, "secret-") || strings.Count(sealed, SealedPrefix+"dark") != 3 || !strings.Contains(sealed, "# of a") {
		t.Errorf("%v:\n%s", err, sealed)
	}
}

func TestEffectiveParses(t *testing.T) {
	spec, err := Parse(strings.Replace(goodDocument(t), "[service.network]", "[service.volume.cache]\nvolume_group = \"ssd\"\nsize = \"1536M\"\n[service.network]", 1), Options{File: "c.toml"})
	if err != nil {
		t.Fatal(err)
	}
	shown := EffectiveDocument(spec)
	again, err := Parse(shown, Options{File: "shown"})
	if err != nil {
		t.Fatalf("%v\n%s", err, shown)
	}
	if changes := Diff(withoutSecrets(spec), withoutSecrets(again)); len(changes) > 0 {
		t.Errorf("differs: %v", changes)
	}
	for _, want := range []string{"1s     suspect", "3s     lease", "3s     down", `mapper = "auto"`, `mac = "`} {
		if !strings.Contains(shown, want) {
			t.Errorf("%q is missing in\n%s", want, shown)
		}
	}
	if strings.Contains(shown, "secret-") {
		t.Error("a password is shown")
	}
}

// withoutSecrets returns a spec without its passwords.
func withoutSecrets(spec core.Spec) core.Spec {
	for i := range spec.Nodes {
		if spec.Nodes[i].BMC != nil {
			bmc := *spec.Nodes[i].BMC
			bmc.Password = ""
			spec.Nodes[i].BMC = &bmc
		}
	}
	for i := range spec.Services {
		for j := range spec.Services[i].Probes {
			spec.Services[i].Probes[j].Password = ""
		}
	}
	return spec
}

func TestDiff(t *testing.T) {
	for _, c := range []struct{ name, old, with, want string }{
		{"none", "# of a", "# of A", ""},
		{"cluster", `cluster = "demo"`, `cluster = "demo2"`, "cluster demo → demo2 (refused): every certificate contains the name\n" +
			"service front: MAC " + deriveMAC("demo", "front") + " → " + deriveMAC("demo2", "front") + " (at the next start of the service)"},
		{
			"lease", `lease = "3s"`, "lease = \"2500ms\"\ndown = \"2500ms\"",
			"timing: lease 3s → 2.5s (needs maintenance mode): services still have leases of the old length\ntiming: down 3s → 2.5s (at once)",
		},
		{
			"election", `lease = "3s"`, `raft_election = "500ms"`,
			"timing: raft_election 400ms → 500ms (when keeponed is restarted on each node; services continue)",
		},
		{"image", `image = "frontend"`, `image = "other"`, "service front: volume rbd/frontend → rbd/other (the service must be stopped)"},
		{"address", `10.0.2.10/24`, `10.0.2.11/24`, "service front: addresses 10.0.2.10/24 → 10.0.2.11/24 (at the next start of the service)"},
		{
			"cache", "[service.network]", "cache = { volume_group = \"ssd\", size = \"20G\" }\n[service.network]",
			"service front: cache (none) → 20G in ssd (at the next start of the service): a restart on the same node keeps the present cache",
		},
		{
			"backup", "[service.network]", "[service.backup]\nto = \"/mnt/nas\"\nevery = \"6h\"\n[service.network]",
			"service front: backup (none) → to /mnt/nas every 6h from 02:00 UTC, 2 full with 30 incremental ones (at once)",
		},
		{"password", `secret-a`, `secret-b`, "node a: BMC password changed (at once)"},
		{
			"policy of candidates", `[timing]`, "[fencing]\nfenceable_only = true\n[timing]",
			"fencing any of bmc-off, storage → any of bmc-off, storage, only nodes that can be fenced (at once): also for fences that are open now",
		},
		{
			"policy", `[timing]`, "[fencing]\nproofs = [\"storage\"]\n[timing]",
			"fencing any of bmc-off, storage → any of storage (at once): also for fences that are open now",
		},
		{
			"strict", `[timing]`, "[fencing]\npolicy = \"strict\"\n[timing]",
			"fencing any of bmc-off, storage → any of bmc-off, watchdog (at once): also for fences that are open now",
		},
		{"power_on", `cluster = "demo"`, "cluster = \"demo\"\npower_on = true", "power_on false → true (at once): for machines that keepone powers off automatically"},
		{
			"node goes", "\n[[node]]\nname = \"w\"\nlinks = [\"10.0.0.3\", \"10.0.1.3\"]\nwitness = true",
			"\n[[node]]\nname = \"c\"\nlinks = [\"10.0.0.3\", \"10.0.1.3\"]",
			"node w is removed (at once): a member must first be removed with `keepone node remove`\n" +
				"node c is new (at once): `keepone node add c` creates its token",
		},
		{"no gateway", `gateway = "10.0.2.1"`, ``, "service front: gateway 10.0.2.1 → (none) (at the next start of the service)"},
		{
			"service renamed", `name = "front"`, `name = "back"`,
			"service front is removed (the service must be stopped): its volume stays\nservice back is new (at once): it is started",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			old, err := Parse(goodDocument(t), Options{})
			if err != nil {
				t.Fatal(err)
			}
			text := strings.Replace(goodDocument(t), c.old, c.with, 1)
			if text == goodDocument(t) {
				t.Fatalf("the good document does not hold %q", c.old)
			}
			changed, err := Parse(text, Options{})
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			for _, change := range Diff(old, changed) {
				got = append(got, change.String())
			}
			if strings.Join(got, "\n") != c.want {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), c.want)
			}
		})
	}
}

func TestNodeFile(t *testing.T) {
	node, err := ParseNode("name = \"a\"\nlinks = [\"10.0.0.1\"]\ndata_dir = \"/d\"\n[metrics]\nlisten = \"127.0.0.1:9480\"\n[watchdog]\ndevice = \"/dev/watchdog0\"\n[log]\nlevel = \"debug\"\n", "node.toml")
	if err != nil {
		t.Fatal(err)
	}
	if node.Watchdog != (Watchdog{"/dev/watchdog0", 30 * time.Second}) {
		t.Errorf("watchdog %+v", node.Watchdog)
	}
	if node.Ports != DefaultPorts() || node.VolumesDir != "/d/volumes" || node.RunDir != "/run/keepone" || node.Log != slog.LevelDebug {
		t.Errorf("node file is %+v", node)
	}
	again, err := ParseNode(node.Text(), "text")
	if err != nil || again.Text() != node.Text() {
		t.Errorf("text does not read back: %v\n%s", err, node.Text())
	}
	if text := node.Text(); !strings.Contains(text, "data_dir = \"/d\"\n") || strings.Contains(text, "run_dir") || strings.Contains(text, "volumes_dir") {
		t.Errorf("places that are not the usual ones, and no others, belong into\n%s", text)
	}
	for _, c := range []struct{ text, want string }{
		{"name = \"a\"", "node.toml:1:1: links is missing: links = [\"10.0.0.1\", \"10.1.0.1\"]"},
		{"name = \"a\"\nlinks = [\"10.0.0.1\"]\nport = 1", "node.toml:3:1: unknown key port; did you mean ports?"},
		{"name = \"a\"\nlinks = [\"10.0.0.1\"]\ndata_dir = \"d\"", `node.toml:3:1: data_dir is "d": it must be an absolute path`},
		{"name = \"a\"\nlinks = [\"10.0.0.1\"]\n[ports]\nguard = 7481", "node.toml:4:1: heartbeat and guard both use UDP port 7481: each needs its own"},
		{"name = \"a\"\nlinks = [\"10.0.0.1\"]\n[metrics]\nlisten = \"9480\"", `node.toml:4:1: metrics.listen is "9480": it must be an IP address with a port, such as "10.0.0.1:9480"`},
		{"name = \"a\"\nlinks = [\"10.0.0.1\"]\n[watchdog]\ntimeout = \"20s\"", `node.toml:4:1: watchdog.timeout is set, but device is missing: device = "/dev/watchdog0"`},
		{"name = \"a\"\nlinks = [\"10.0.0.1\"]\n[watchdog]\ndevice = \"/dev/watchdog\"", "node.toml:4:1: watchdog.device is \"/dev/watchdog\": it must have a number, such as \"/dev/watchdog0\". `ls /sys/class/watchdog` lists them"},
		{"name = \"a\"\nlinks = [\"10.0.0.1\"]\n[watchdog]\ndevice = \"/dev/watchdog1\"\ntimeout = \"5s\"", "node.toml:5:1: watchdog.timeout is 5s: it must be at least 10s"},
		{"name = \"a\"\nlinks = [\"10.0.0.1\"]\n[watchdog]\ndevice = \"/dev/watchdog1\"\ntimeout = \"10.5s\"", "node.toml:5:1: watchdog.timeout is 10.5s: it must be whole seconds"},
		{"name = \"a\"\nlinks = [\"10.0.0.1\"]\n[log]\nlevel = \"loud\"", `node.toml:4:1: log.level is "loud": it must be one of debug, info, warn, error`},
	} {
		if _, err := ParseNode(c.text, "node.toml"); err == nil || err.Error() != c.want {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}

// TestSetPassword: only the password of the owner changes, in any notation of TOML.
func TestSetPassword(t *testing.T) {
	for _, row := range []struct {
		of       PasswordOwner
		was, now string
	}{
		{PasswordOwner{Node: "a"}, `"secret-a"`, `"new \"one\""`},
		{PasswordOwner{Node: "b"}, `'secret-b'`, `"new \"one\""`},
		{PasswordOwner{Service: "front"}, `"secret-one"`, `"new \"one\""`},
		{PasswordOwner{Service: "front", User: "oneadmin"}, `"secret-one"`, `"new \"one\""`},
	} {
		got, err := SetPassword(goodDocument(t), row.of, `new "one"`)
		if want := strings.Replace(goodDocument(t), row.was, row.now, 1); err != nil || got != want {
			t.Errorf("%s: %v:\n%s", row.of, err, got)
		}
	}
	for _, of := range []PasswordOwner{{Node: "w"}, {Node: "x"}, {Service: "a"}, {Service: "front", User: "other"}} {
		if _, err := SetPassword(goodDocument(t), of, "new"); err == nil {
			t.Errorf("%s has a password to change", of)
		}
	}
}

// TestCheckSealed: a sealed password of another cluster is reported with its position. Plain-text
// ones are ignored.
func TestCheckSealed(t *testing.T) {
	text := strings.Replace(goodDocument(t), `"secret-a"`, `"sealed:theirs"`, 1)
	open := func(sealed string) (string, error) {
		if sealed != "sealed:ours" {
			return "", errors.New("no key")
		}
		return "x", nil
	}
	if err := CheckSealed(text, open); err == nil || !strings.Contains(err.Error(), "cluster document:13:12: ") {
		t.Errorf("another cluster's password passed: %v", err)
	}
	if err := CheckSealed(strings.Replace(text, "theirs", "ours", 1), open); err != nil {
		t.Error(err)
	}
}

func TestHidePasswords(t *testing.T) {
	text, err := HidePasswords(goodDocument(t))
	if err != nil || strings.Contains(text, "secret-") || strings.Count(text, hiddenPassword) != 3 {
		t.Errorf("%s\n%v", text, err)
	}
	if _, err := Parse(text, Options{File: "c.toml", Sealed: true}); err != nil {
		t.Error(err)
	}
	if err := CheckSealed(text, func(string) (string, error) { return "", nil }); err == nil || !strings.Contains(err.Error(), "root") {
		t.Error(err)
	}
}

package config

import (
	"os"
	"strings"
	"testing"
)

// badInput has changes to the good document. want is the only problem if an operator uses the file.
// If stored is true, a stored document with the change is still accepted.
var badInput = []struct {
	name, old, with string
	stored          bool
	want            string
}{
	{"password left out", `"secret-a"`, `"…"`, true, `c.toml:13:1: node.bmc.password is a placeholder, "…": write the real value`},
	{"GUID left out", `user = "admin"` + "\n", "user = \"admin\"\nguid = \"...\"\n", true, `c.toml:13:1: node.bmc.guid is a placeholder, "...": write the real value`},
	{"no GUID", `user = "admin"` + "\n", "user = \"admin\"\nguid = \"n1\"\n", true, `c.toml:13:1: node.bmc.guid is "n1": a GUID has 32 hexadecimal digits. Leave it out if you don't know it`},
	{
		"common GUID", `user = "admin"` + "\n", "user = \"admin\"\nguid = \"00000000-0000-0000-0000-000000000000\"\n", true,
		`c.toml:13:1: node.bmc.guid is "00000000-0000-0000-0000-000000000000", which many BMCs report: leave it out`,
	},
	{"URL", `"10.0.9.1"`, `"https://10.0.9.1"`, true, `c.toml:11:1: node.bmc.address is "https://10.0.9.1", a URL: write only the host, without https://`},
	{"no IPv4 address", `"10.0.9.1"`, `"10.0.9.999"`, true, `c.toml:11:1: node.bmc.address is "10.0.9.999": that is not an IPv4 address, which has four numbers from 0 to 255`},
	{"no IPv4 address, port", `"10.0.9.1"`, `"10.0.9:623"`, true, `c.toml:11:1: node.bmc.address is "10.0.9:623": that is not an IPv4 address, which has four numbers from 0 to 255`},
	{"no port", `"10.0.9.1"`, `"bmc-a:ipmi"`, true, `c.toml:11:1: node.bmc.address is "bmc-a:ipmi": the port must be a number from 1 to 65535`},
	{"one BMC, port", `"10.0.9.1"`, `"10.0.9.2:623"`, true, `c.toml:18:9: node a and node b have the same BMC: 10.0.9.2 is 10.0.9.2:623, line 11. Each machine needs its own`},
	{"one BMC, mapped", `"10.0.9.1"`, `"::ffff:10.0.9.2"`, true, `c.toml:18:9: node a and node b have the same BMC: 10.0.9.2 is ::ffff:10.0.9.2, line 11. Each machine needs its own`},
	{"no nodes", `prefer = ["a"]`, `nodes = []`, true, `c.toml:27:1: nodes of service front is empty: name the nodes that may run it, or delete the line to allow all nodes except witnesses`},
	{"no-break space", `"secret-a"`, "\"secret-a\u00a0\"", true, `c.toml:13:1: node.bmc.password: there is a no-break space (U+00A0): write a plain space. If you need it, write \u00A0`},
	{
		"quotes in quotes", `"secret-a"`, `"“secret-a”"`, true,
		`c.toml:13:1: node.bmc.password has typographic quotes inside its quotes: delete them. If you need them, write \u201C and \u201D`,
	},
	{"typographic quotes", `"demo"`, `“demo”`, false, `c.toml:2:11: not valid TOML: “ is a typographic quote: write " instead`},
	{"typographic end", `"demo"`, `"demo”`, false, `c.toml:2:16: not valid TOML: ” is a typographic quote: write " instead`},
	{"typographic apostrophe", `"demo"`, `‘demo’`, false, `c.toml:2:11: not valid TOML: ‘ is a typographic quote: write " instead`},
	{"no-break space after a key", "cluster =", "cluster\u00a0=", false, `c.toml:2:8: not valid TOML: there is a no-break space (U+00A0): write a plain space`},
	{"no quotes", `"demo"`, `über`, false, `c.toml:2:11: not valid TOML: ü must be inside quotes`},
	{"one bracket", "[[node]]\nname = \"a\"", "[node]\nname = \"a\"", false, `c.toml:7:2: [node] must be [[node]], because there may be several`},
	{"one bracket, probe", "[[service.probe]]", "[service.probe]", false, `c.toml:36:10: [service.probe] must be [[service.probe]], because there may be several`},
	{"two brackets", "[service.network]", "[[service.network]]", false, `c.toml:32:11: service.network must be a table: [service.network]`},
}

func TestUserInput(t *testing.T) {
	if _, err := Parse(goodDocument(t), Options{File: "c.toml", UserInput: true}); err != nil {
		t.Fatal(err)
	}
	for _, c := range badInput {
		t.Run(c.name, func(t *testing.T) {
			text := strings.Replace(goodDocument(t), c.old, c.with, 1)
			if text == goodDocument(t) {
				t.Fatalf("the good document does not hold %q", c.old)
			}
			if _, err := Parse(text, Options{File: "c.toml", UserInput: true}); err == nil || err.Error() != c.want {
				t.Errorf("got\n%v\nwant\n%s", err, c.want)
			}
			if _, err := Parse(text, Options{File: "c.toml"}); (err == nil) != c.stored {
				t.Errorf("a stored document: %v", err)
			}
		})
	}
}

// TestUserInputAccepted: values that look wrong but are allowed.
func TestUserInputAccepted(t *testing.T) {
	for _, c := range []struct{ old, with string }{
		{`"secret-a"`, `"l’été “2”…"`},
		{`"secret-a"`, `"secret\u00A0a"`},
		{`"secret-a"`, `"\u201Csecret\u201D"`},
		{`"10.0.9.1"`, `"10.0.9.2:6230"`},
		{`"10.0.9.1"`, `"BMC-a.example.com:623"`},
		{`"10.0.9.1"`, `"fd00::1"`},
		{`user = "admin"` + "\n", "user = \"admin\"\nguid = \"4C4C4544-0042-3010-8051-B7C04F4A4E32\"\n"},
	} {
		text := strings.Replace(goodDocument(t), c.old, c.with, 1)
		if _, err := Parse(text, Options{File: "c.toml", UserInput: true}); err != nil || text == goodDocument(t) {
			t.Errorf("%s: %v", c.with, err)
		}
	}
}

// TestUserInputHiddenPasswords: the output of `config show` can't be applied, because it has no
// passwords.
func TestUserInputHiddenPasswords(t *testing.T) {
	spec, err := Parse(goodDocument(t), Options{})
	if err != nil {
		t.Fatal(err)
	}
	hid, err := HidePasswords(goodDocument(t))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"shown": EffectiveDocument(spec), "shown to a viewer": hid} {
		_, err := Parse(text, Options{File: "c.toml", UserInput: true})
		if err == nil || strings.Contains(err.Error(), "\n") || !strings.Contains(err.Error(), "keepone config show --document") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestUserInputExample: the installed example can only be used with other passwords and addresses.
func TestUserInputExample(t *testing.T) {
	data, err := os.ReadFile("../../packaging/deb/cluster.toml")
	if err != nil {
		t.Fatal(err)
	}
	text := string(data)
	filled := strings.ReplaceAll(text, `"…"`, `"geheim"`)
	for _, c := range []struct{ name, text, want string }{
		{"as installed", text, `c.toml:8:1: this is the unchanged example: write your own addresses, and your passwords instead of "…" (line 12)`},
		{"addresses", filled, `c.toml:8:1: all addresses are those of the example: use your own. If these are yours, change the cluster's name garage`},
		{
			"passwords", strings.Replace(strings.ReplaceAll(text, "10.", "172."), `action = "warn"`, "user = \"ha\"\npassword = \"…\"", 1),
			`c.toml:12:1: node.bmc.password is a placeholder, "…" (also on line 32): write the real value`,
		},
		{"another name", strings.Replace(filled, `"garage"`, `"attic"`, 1), ""},
		{"another address", strings.Replace(filled, `10.0.0.50`, `10.0.0.51`, 1), ""},
	} {
		got := ""
		if _, err := Parse(c.text, Options{File: "c.toml", UserInput: true}); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s: got\n%s\nwant\n%s", c.name, got, c.want)
		}
	}
}

// TestBMCOfStandaloneHost: the BMC of a [[host]] is checked like that of a node, but only in new input.
func TestBMCOfStandaloneHost(t *testing.T) {
	const (
		address    = `"10.0.9.21"`
		secondHost = "\n[[host]]\nname = \"kvm2\"\n[host.bmc]\naddress = \"bmc.example.org\"\nuser = \"admin\"\npassword = \"secret-l\"\n"
	)
	good := documentWithHost(t) + secondHost
	if _, err := Parse(good, Options{UserInput: true}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ name, with, want string }{
		{"a node's, with the port", `"10.0.9.1:623"`, "node a and host kvm1 have the same BMC: 10.0.9.1:623 is 10.0.9.1, line 11"},
		{"a node's, with a padded port", `"10.0.9.1:0623"`, "node a and host kvm1 have the same BMC"},
		{"a node's, mapped", `"::ffff:10.0.9.1"`, "node a and host kvm1 have the same BMC"},
		{"another host's", `"BMC.example.org."`, "host kvm1 and host kvm2 have the same BMC"},
		{"not an IPv4 address", `"10.0.9.999"`, `host.bmc.address is "10.0.9.999": that is not an IPv4 address`},
		{"invalid port", `"10.0.9.21:ipmi"`, "the port must be a number from 1 to 65535"},
		{"invalid GUID", address + "\nguid = \"kvm1\"", "a GUID has 32 hexadecimal digits"},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := strings.Replace(good, address, c.with, 1)
			if _, err := Parse(text, Options{UserInput: true}); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %s", err, c.want)
			}
			if _, err := Parse(text, Options{}); err != nil {
				t.Errorf("a stored document does not open: %v", err)
			}
			if _, known, err := ParseChange("# one more line\n"+text, text, Options{}); err != nil || len(known) != 1 {
				t.Errorf("an unrelated change: known %v, error %v", known, err)
			}
		})
	}
}

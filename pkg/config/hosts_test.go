package config

import (
	"strings"
	"testing"
)

const hostTables = `[[host]]
name = "kvm7"
host_name = "kvm7.example.org"
[host.bmc]
address = "10.0.9.7"
user = "admin"
password = "secret-kvm7"

`

// withHost returns the good document with a host that does not run keepone.
func withHost(t *testing.T, change ...string) string {
	t.Helper()
	return strings.Replace(goodDocument(t), "[[service]]", strings.NewReplacer(change...).Replace(hostTables)+"[[service]]", 1)
}

func TestHosts(t *testing.T) {
	spec, err := Parse(withHost(t), Options{File: "c.toml", UserInput: true})
	if err != nil {
		t.Fatal(err)
	}
	if host := spec.Host("kvm7"); host == nil || host.HostName != "kvm7.example.org" || host.BMC.CipherSuite != 3 || host.BMC.Password != "secret-kvm7" {
		t.Errorf("%+v", host)
	}
	bmc, _ := strings.CutPrefix(hostTables, "[[host]]\nname = \"kvm7\"\nhost_name = \"kvm7.example.org\"\n")
	for name, c := range map[string]struct{ old, changed, want string }{
		"the name of a node":  {`"kvm7"`, `"b"`, "name b of host b is already used by node b"},
		"the BMC of a node":   {"10.0.9.7", "10.0.9.1", "BMC address 10.0.9.1 of host kvm7 is already used by node a"},
		"no BMC":              {bmc, "\n", "host kvm7 has no [host.bmc]"},
		"no password":         {"secret-kvm7", "", "host.bmc.password is missing"},
		"a password too long": {"secret-kvm7", strings.Repeat("x", 21), "password has 21 bytes"},
	} {
		if _, err := Parse(withHost(t, c.old, c.changed), Options{File: "c.toml", UserInput: true}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
	const guid = `guid = "674523a1-ab89-efcd-a123-456789abcd01"`
	shared := strings.Replace(withHost(t, `user = "admin"`, `user = "admin"`+"\n"+guid), `address = "10.0.9.1"`, `address = "10.0.9.1"`+"\n"+guid, 1)
	if _, err := Parse(shared, Options{File: "c.toml", UserInput: true}); err == nil || !strings.Contains(err.Error(), "of host kvm7 is already used by node a") {
		t.Errorf("the GUID of a node: %v", err)
	}
	changed, err := SetPassword(withHost(t), PasswordOwner{Node: "kvm7"}, "new-secret")
	if err != nil || !strings.Contains(changed, "new-secret") || strings.Contains(changed, "secret-kvm7") || !strings.Contains(changed, "secret-b") {
		t.Errorf("%v\n%s", err, changed)
	}
	if text := EffectiveDocument(spec); strings.Contains(text, "secret") || !strings.Contains(text, "[host.bmc]") {
		t.Error(text)
	}
}

func TestReconcile(t *testing.T) {
	text := strings.Replace(goodDocument(t), "[service.network]", "[service.opennebula]\nreconcile = \"auto\"\n[service.network]", 1)
	spec, err := Parse(text, Options{File: "c.toml", UserInput: true})
	if err != nil || spec.Services[0].Reconcile != "auto" {
		t.Errorf("%v", err)
	}
}

func TestFenceDevices(t *testing.T) {
	const nodes = "cluster = \"c\"\n[[node]]\nname = \"w\"\nlinks = [\"10.0.0.3\"]\nwitness = true\n[[node]]\nname = \"b\"\nlinks = [\"10.0.0.2\"]\n" +
		"[node.fence]\nagent = \"fence_apc\"\noptions = { ip = \"10.0.9.5\", plug = 2 }\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n"
	const redfish = "[[node.fence]]\nagent = \"fence_redfish\"\n"
	for devices, want := range map[string]string{
		redfish + "guid = \"4c4c4544004a3310804bb4c04f565931\"\noptions = { ip = \"a\", ssl_insecure = true, password = \"hush\", community = \"hush\" }": "",
		"[node.fence]\nagent = \"/tmp/fence_x\"":                                               "without a path",
		"[node.fence]\nagent = \"fence_sbd\"":                                                  "does not cut a machine's power",
		"[node.fence]\nagent = \"fence_apc\"\noptions = { ip = \"10.0.9.5\", plug = 2 }":       "fence device fence_apc 10.0.9.5 2",
		"[node.fence]\nagent = \"fence_apc\"\nguid = \"4c4c4544004a3310804bb4c04f565931\"":     "only for the first fence_redfish",
		redfish + "options = { action = \"reboot\" }":                                          "is set by keepone",
		redfish + "options = { ip = \"a\\naction=off\" }":                                      "on one line",
		redfish + "options = { password = 1234 }":                                              "a string in quotes",
		redfish + "level = 2\n" + redfish:                                                      "in the order of their levels",
		redfish + "limit = \"1m\"":                                                             "at most 15s",
		"[node.bmc]\naddress = \"10.0.9.1\"\nuser = \"u\"\npassword = \"p\"\nkg_key = \"0xg\"": "hexadecimal digits",
	} {
		spec, err := Parse(nodes+devices, Options{UserInput: strings.Contains(want, "fence device")})
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", devices, err, want)
		}
		sealed, _ := SealPasswords(nodes+devices, func(string) (string, error) { return "x", nil })
		if want == "" && strings.Contains(sealed+EffectiveDocument(spec), "hush") {
			t.Errorf("a secret is shown:\n%s\n%s", sealed, EffectiveDocument(spec))
		}
	}
}

func TestPower(t *testing.T) {
	const nodes = "cluster = \"c\"\n[[node]]\nname = \"w\"\nlinks = [\"10.0.0.3\"]\nwitness = true\n[[node]]\nname = \"b\"\nlinks = [\"10.0.0.2\"]\nwitness = true\n" +
		"[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n[node.bmc]\naddress = \"10.0.9.1\"\nuser = \"u\"\npassword = \"p\"\n[power]\n"
	const ups = "\n[[power.ups]]\nname = \"ups\"\naddress = \"10.0.0.9\"\n"
	for power, want := range map[string]string{
		"shed = [\"a\"]" + ups + "user = \"k\"\npassword = \"hush\"": "",
		"": "needs 1 to 8", "shed = [\"b\"]" + ups: "b has no BMC", "start_above = 10" + ups: "would start with a low battery",
		ups + "nodes = [\"x\"]": "has no node", ups + "user = \"k\"": "or neither", ups + ups: "ups@10.0.0.9:3493",
		strings.Replace(ups, "10.0.0.9", "localhost", 1): "a different machine on each node", strings.Replace(ups, `"ups"`, `"ups@a"`, 1): "without @HOST",
	} {
		spec, err := Parse(nodes+power, Options{})
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", power, err, want)
		}
		sealed, _ := SealPasswords(nodes+power, func(string) (string, error) { return "x", nil })
		if want == "" && strings.Contains(sealed+EffectiveDocument(spec), "hush") {
			t.Errorf("a secret is shown:\n%s\n%s", sealed, EffectiveDocument(spec))
		}
	}
}

func TestLUN(t *testing.T) {
	const head = "cluster = \"c\"\n[[node]]\nname = \"a\"\nlinks = [\"10.0.0.1\"]\n[[service]]\nname = \"one\"\n" +
		"[service.network]\nbridge = \"br0\"\naddresses = [\"10.0.0.50/24\"]\n[[service.probe]]\nkind = \"tcp\"\nport = 22\n[service.volume]\n"
	const lun = "lun = \"/dev/disk/by-id/wwn-0x6001405A1B2C3D4E\"\n"
	for volume, want := range map[string]string{
		lun: "", `lun = "/dev/sdb"`: "lsblk -o NAME,SIZE,WWN", strings.Replace(lun, "4E", "4E-part1", 1): "write the whole LUN", lun + "pool = \"rbd\"": "either lun, or pool",
		lun + "daily_snapshots = 1": "daily_snapshots", lun + "[service.backup]\nto = \"/b\"": "set `thin = true`",
		lun + "thin = true\ndaily_snapshots = 1\n[service.backup]\nto = \"/b\"": "", "pool = \"rbd\"\nimage = \"one\"\nthin = true": "applies only to a LUN",
	} {
		spec, err := Parse(head+volume, Options{})
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", volume, err, want)
		}
		if want != "" {
			continue
		}
		again, err := Parse(EffectiveDocument(spec), Options{})
		if err != nil || again.Services[0].Volume != spec.Services[0].Volume || spec.UsesCeph() {
			t.Errorf("%+v: %v", spec.Services, err)
		}
	}
}

func TestHostNamesOfNewDocuments(t *testing.T) {
	const ofNodeB = "name = \"b\"\n"
	for name, c := range map[string]struct{ ofHost, ofNodeB, want string }{
		"name of a node":       {`"a"`, "", `host.host_name of host kvm7 is "a", the name of another machine`},
		"in upper case":        {`"A"`, "", `is "A", the name of another machine`},
		"name of a host":       {`"k"`, `"kvm8"`, `node.host_name of node b is "kvm8", the name of another machine`},
		"space":                {`"kvm 7"`, "", "must not contain spaces or control characters"},
		"escape character":     {`"k"`, `"b\u001b[2J"`, `node.host_name is "b\x1b[2J": it must not contain`},
		"its own name":         {`"kvm7"`, `"b"`, ""},
		"in another domain":    {`"a.other.example"`, "", ""},
		"the node has another": {`"b"`, `"kvm2"`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			text := goodDocument(t)
			if c.ofNodeB != "" {
				text = strings.Replace(text, ofNodeB, ofNodeB+"host_name = "+c.ofNodeB+"\n", 1)
			}
			text += "[[host]]\nname = \"kvm7\"\nhost_name = " + c.ofHost + "\nbmc = {address = \"10.0.9.7\", user = \"u\", password = \"p\"}\n" +
				"[[host]]\nname = \"kvm8\"\nbmc = {address = \"10.0.9.8\", user = \"u\", password = \"p\"}\n"
			if _, err := Parse(text, Options{}); err != nil {
				t.Fatalf("a stored document does not open: %v", err)
			}
			_, err := Parse(text, Options{UserInput: true})
			switch {
			case c.want == "" && err != nil:
				t.Error(err)
			case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
				t.Errorf("got %v, want %s", err, c.want)
			}
		})
	}
}

package bridge

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/diff"
	"github.com/rogpeppe/go-internal/txtar"
)

// TestInterfaces bridges eth0 in files as installers and operators write them.
func TestInterfaces(t *testing.T) {
	cases, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(cases) == 0 {
		t.Fatal(cases, err)
	}
	for _, path := range cases {
		files, err := txtar.ParseFile(path)
		if err != nil {
			t.Fatal(err)
		}
		got, err := bridgeInterfaces(string(files.Files[0].Data), "eth0", "br0")
		if want := string(files.Files[1].Data); err != nil || got != want {
			t.Errorf("%s: %v\n%s", path, err, diff.Diff("want", []byte(want), "got", []byte(got)))
		}
	}
}

func TestUnusualInterfaces(t *testing.T) {
	for text, want := range map[string]string{
		"iface eth0 inet static\n address 10.0.0.1/24\n up /usr/local/bin/start-vpn\n":         "start-vpn",
		"iface eth0 inet static\n address 10.0.0.1/24\n wpa-ssid home\n":                       "wpa-ssid",
		"iface eth0 inet dhcp\niface br0 inet manual\n bridge_ports none\n":                    "already contains an interface br0",
		"iface eth0\n address 10.0.0.1/24\n":                                                   "no address family",
		"iface eth0 inet dhcp\niface eth0 inet6 auto\n mtu 9000\n":                             "second section",
		"iface eth0 inet static\n address 10.0.0.1/24\n post-up iptables-restore < /etc/rules": "iptables-restore",
	} {
		if got, err := bridgeInterfaces(text, "eth0", "br0"); !errors.Is(err, ErrByHand) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, %s", text, err, got)
		}
	}
}

func TestInterfacesFile(t *testing.T) {
	dir := t.TempDir()
	for path, text := range map[string]string{
		"interfaces":             "source interfaces.d/*\nauto lo\niface lo inet loopback\nsource-directory more\n",
		"interfaces.d/eth0":      "iface eth0 inet dhcp\n",
		"interfaces.d/eth1":      "iface eth1 inet dhcp\nsource " + dir + "/interfaces\n",
		"more/eth1":              "iface eth1 inet6 auto\n",
		"more/eth2.bak":          "iface eth2 inet dhcp\n",
		"interfaces.d/mapped":    "mapping eth3\n script /bin/true\n",
		"interfaces.d/folder/no": "",
	} {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, path)), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, path), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"eth0": "interfaces.d/eth0", "eth1": "", "eth2": "", "eth3": "", "lo": "interfaces"} {
		path, err := interfacesFile(filepath.Join(dir, "interfaces"), name)
		if want == "" && !errors.Is(err, ErrByHand) || want != "" && path != filepath.Join(dir, want) {
			t.Errorf("%s: %s, %v", name, path, err)
		}
	}
}

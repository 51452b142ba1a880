package firewall

import (
	"context"
	"errors"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestForwards uses rules as Docker makes them, and a table for bridges: docker.nft.
func TestForwards(t *testing.T) {
	text, err := os.ReadFile("testdata/docker.json")
	if err != nil {
		t.Fatal(err)
	}
	const policy, rule = "chain FORWARD of table ip filter", "chain forward of table bridge vm"
	for name, c := range map[string]struct {
		bridge, to string
		filters    string // bridge-nf-call-iptables; "": br_netfilter is not loaded
		change     func(string) string
		want       string
	}{
		"no br_netfilter":        {bridge: "br0", to: "10.0.0.50"},
		"br_netfilter is off":    {bridge: "br0", to: "10.0.0.50", filters: "0"},
		"Docker's policy":        {bridge: "br0", to: "10.0.0.50", filters: "1", want: policy},
		"Docker's own bridge":    {bridge: "docker0", to: "172.17.0.2", filters: "1"},
		"a rule of the bridge":   {bridge: "br0", to: "10.9.0.50", want: rule},
		"the policy accepts all": {bridge: "br0", to: "10.0.0.50", filters: "1", change: func(s string) string { return strings.ReplaceAll(s, `"policy": "drop"`, `"policy": "accept"`) }},
		"a known rule for this bridge": {bridge: "br0", to: "10.0.0.50", filters: "1", change: func(s string) string {
			return strings.Replace(s, `"expr": [{"return": null}]`, `"expr": [{"match": {"op": "==", "left": {"meta": {"key": "iifname"}}, "right": "br0"}}, {"accept": null}]`, 1)
		}},
		"a rule that may accept some": {bridge: "br0", to: "10.0.0.50", filters: "1", change: func(s string) string {
			return strings.Replace(s, `"expr": [{"return": null}]`, `"expr": [{"xt": null}, {"accept": null}]`, 1)
		}},
		"a rule for other bridges": {bridge: "br0", to: "10.0.0.50", filters: "1", want: policy, change: func(s string) string {
			return strings.Replace(s, `"expr": [{"return": null}]`, `"expr": [{"match": {"op": "==", "left": {"meta": {"key": "iifname"}}, "right": "br1"}}, {"accept": null}]`, 1)
		}},
	} {
		rules := string(text)
		if c.change != nil {
			if rules = c.change(rules); rules == string(text) {
				t.Fatalf("%s: nothing was changed", name)
			}
		}
		proc := t.TempDir()
		if c.filters != "" {
			path := filepath.Join(proc, "sys/net/bridge/bridge-nf-call-iptables")
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(c.filters+"\n"), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		var asked []string
		f := Forwards{Host: Host{Run: func(_ context.Context, argv ...string) ([]byte, error) {
			asked = append(asked, strings.Join(argv, " "))
			return []byte(rules), nil
		}}, Sys: proc, Proc: proc}
		if got, err := f.Drops(t.Context(), c.bridge, netip.MustParseAddr(c.to)); got != c.want || err != nil {
			t.Errorf("%s: %q, %v, want %q", name, got, err, c.want)
		}
		if _, err := f.Drops(t.Context(), c.bridge, netip.MustParseAddr(c.to)); err != nil || len(asked) != 1 || strings.HasSuffix(asked[0], " bridge") != (c.filters != "1") {
			t.Errorf("%s: asked %q, %v", name, asked, err)
		}
	}
}

// TestForwardsTagged: Docker's policy applies to tagged packets only if br_netfilter is configured to filter them.
func TestForwardsTagged(t *testing.T) {
	for filtersTagged, want := range map[string]string{"0": "", "1": "chain FORWARD of table ip filter"} {
		proc := t.TempDir()
		dir := filepath.Join(proc, "sys/net/bridge")
		err := errors.Join(
			os.MkdirAll(dir, 0o755),
			os.WriteFile(filepath.Join(dir, "bridge-nf-call-iptables"), []byte("1\n"), 0o600),
			os.WriteFile(filepath.Join(dir, "bridge-nf-filter-vlan-tagged"), []byte(filtersTagged+"\n"), 0o600),
		)
		if err != nil {
			t.Fatal(err)
		}
		run := func(context.Context, ...string) ([]byte, error) { return os.ReadFile("testdata/docker.json") }
		f := Forwards{Host: Host{Run: run}, Sys: proc, Proc: proc}
		if got, err := f.DropsTagged(t.Context(), "br0", netip.MustParseAddr("10.0.0.50")); got != want || err != nil {
			t.Errorf("bridge-nf-filter-vlan-tagged = %s: %q, %v", filtersTagged, got, err)
		}
	}
}

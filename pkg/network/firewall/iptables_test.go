package firewall

import (
	"context"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
)

// ufwHost returns a host with the rules that `ufw enable` makes in ufw 0.36.2. The files ufw-routed.* are from after
// `ufw route allow` to and from 10.0.0.50. edit changes the output of iptables-save.
func ufwHost(rules string, edit *strings.Replacer, calls *[]string) Host {
	return Host{Run: func(_ context.Context, argv ...string) ([]byte, error) {
		switch argv[0] {
		case "nft":
			return os.ReadFile("testdata/" + rules + ".json")
		case "iptables-nft-save":
			text, err := os.ReadFile("testdata/" + rules + ".save")
			return []byte(edit.Replace(string(text))), err
		}
		*calls = append(*calls, strings.Join(argv, " "))
		return []byte("Status: active\n"), nil
	}}
}

func TestUFWDropsWhatCrossesABridge(t *testing.T) {
	const established = "-A ufw-before-forward -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT\n"
	instead := func(options string) []string {
		return []string{established, "-A ufw-before-forward -m conntrack " + options + " -j ACCEPT\n"}
	}
	for name, c := range map[string]struct {
		rules, to string
		edit      []string
		isClosed  bool
	}{
		"its defaults":                 {rules: "ufw", to: "10.0.0.50", isClosed: true},
		"a route for the address":      {rules: "ufw-routed", to: "10.0.0.50"},
		"IPv6 is not judged":           {rules: "ufw", to: "2001:db8::50"},
		"new connections are accepted": {rules: "ufw", to: "10.0.0.50", edit: instead("--ctstate NEW,ESTABLISHED")},
		"all but invalid packets":      {rules: "ufw", to: "10.0.0.50", edit: instead("! --ctstate INVALID")},
		"all but new connections":      {rules: "ufw", to: "10.0.0.50", edit: instead("! --ctstate NEW"), isClosed: true},
		"a state of any connection":    {rules: "ufw", to: "10.0.0.50", edit: instead("--ctstate DNAT")},
		"the chain has changed":        {rules: "ufw", to: "10.0.0.50", edit: []string{established, established + established}},
	} {
		host := ufwHost(c.rules, strings.NewReplacer(c.edit...), new([]string))
		closed, err := host.ClosedByUFW(t.Context(), "br0", []netip.Addr{netip.MustParseAddr(c.to)})
		if err != nil || (len(closed) > 0) != c.isClosed {
			t.Errorf("%s: closed are %v, %v", name, closed, err)
		}
	}
}

func TestOpenRoutes(t *testing.T) {
	var calls []string
	err := ufwHost("ufw", strings.NewReplacer(), &calls).OpenRoutes(t.Context(), netip.MustParseAddr("10.0.0.50"))
	if want := []string{"ufw route allow to 10.0.0.50", "ufw route allow from 10.0.0.50"}; err != nil || !slices.Equal(calls, want) {
		t.Errorf("%q, %v", calls, err)
	}
}

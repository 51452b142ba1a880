package firewall

import (
	"strings"
	"testing"
)

func TestRulesThatDependOnThePortsName(t *testing.T) {
	chain := func(family string, rules ...string) string {
		return "table " + family + " filter {\n\tchain input {\n\t\t" + strings.Join(rules, "\n\t\t") + "\n\t}\n}\n"
	}
	const ssh = `iifname "eno1" tcp dport 22 accept`
	for name, c := range map[string]struct {
		listing string
		found   int
	}{
		"it accepts":                {chain("inet", ssh), 1},
		"it blocks":                 {chain("ip", `oif "eno1" drop`), 1},
		"it has a twin":             {chain("inet", ssh, `iifname "br0" tcp dport 22 accept`), 0},
		"the twin is for a port":    {chain("inet", ssh, `iifname "br0" tcp dport 80 accept`), 1},
		"the twin is elsewhere":     {chain("inet", ssh) + chain("ip6", `iifname "br0" tcp dport 22 accept`), 1},
		"it names both":             {chain("inet", `iifname != { "br0", "eno1" } drop`), 0},
		"a long list names both":    {chain("inet", "elements = { \"br0\",\n\t\t\t\"eno1\" }"), 0},
		"a wildcard for the port":   {chain("inet", `iifname "en*" accept`), 1},
		"a wildcard for the bridge": {chain("inet", `iifname "br*" drop`), 1},
		"other interfaces":          {chain("inet", `iifname { "eno12", "eno1.5", "br-*" } accept`), 0},
		"a comment":                 {chain("inet", `tcp dport 22 accept comment "for eno1"`), 0},
		"a rule that sees ports":    {chain("netdev", ssh) + chain("bridge", ssh), 0},
		"iptables":                  {"*filter\n-A INPUT -i eno+ -j ACCEPT\n-A INPUT -i lo -j ACCEPT\nCOMMIT\n", 1},
		"policy routing":            {"0:\tfrom all lookup local\n100:\tfrom all iif eno1 lookup 7\n", 1},
		"policy routing for both":   {"99:\tfrom all iif br0 [detached] lookup 7\n100:\tfrom all iif eno1 lookup 7\n", 0},
	} {
		if found := differing(parseListing(c.listing), "eno1", "br0"); len(found) != c.found {
			t.Errorf("%s: %q", name, found)
		}
	}
}

package bridge

import (
	"encoding/json"
	"strings"
	"testing"
)

// itemsOf parses the output of ip for the interfaces of a test.
func itemsOf(t *testing.T, addresses, routes string, devices ...string) []item {
	t.Helper()
	var links []listedLink
	var listed []listedRoute
	if err := json.Unmarshal([]byte(addresses), &links); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal([]byte(routes), &listed); err != nil {
		t.Fatal(err)
	}
	items, devices := linkItems(links, devices)
	return append(items, routeItems(listed, "-4", devices)...)
}

func TestBridgeMustHaveAllThatThePortHad(t *testing.T) {
	const (
		addresses = `[{"ifname":"eno1","addr_info":[
			{"local":"10.0.0.1","prefixlen":24,"scope":"global","label":"eno1"},
			{"local":"10.0.0.2","prefixlen":24,"scope":"global","secondary":true,"label":"eno1"},
			{"local":"2001:db8::a","prefixlen":64,"scope":"global","dynamic":true},
			{"local":"fe80::a","prefixlen":64,"scope":"link"}]},
			{"ifname":"eno2","addr_info":[{"local":"10.1.0.1","prefixlen":24,"scope":"global","label":"eno2"}]},
			{"ifname":"vlan5","link":"@PORT","master":"br5","linkinfo":{"info_kind":"vlan"},"addr_info":[]}]`
		routes = `[{"dst":"default","gateway":"10.0.0.254","dev":"eno1","flags":["onlink"]},
			{"dst":"10.0.0.0/24","dev":"eno1","protocol":"kernel","scope":"link","prefsrc":"10.0.0.1"},
			{"dst":"10.9.0.0/24","gateway":"10.0.0.9","dev":"eno1","table":"7","metric":5}]`
	)
	before := itemsOf(t, strings.ReplaceAll(addresses, "@PORT", "eno1"), routes, "eno1")
	for want, edit := range map[string][2]string{
		"":                                      {"::a", "::b"},
		"br0 lacks the address 10.0.0.2/24":     {"10.0.0.2\"", "10.0.0.3\""},
		"br0 lacks an address in 2001:db8::/64": {"2001:db8::a", "2001:db8:1::a"},
		"br0 lacks the route 10.9.0.0/24 via 10.0.0.9 table 7": {`"table":"7",`, ""},
		"vlan5 lacks its place in br5":                         {`"master":"br5",`, ""},
	} {
		change := strings.NewReplacer("eno1", "br0", "@PORT", "eno1", edit[0], edit[1]).Replace
		present := itemsOf(t, change(addresses), change(routes), "eno1", "br0")
		if got := describe(missing(before, present, "eno1", "br0")); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	const repair = "ip -4 route add default via 10.0.0.254 dev eno1 metric 0 protocol boot onlink"
	if got := strings.Join(before[len(before)-2].Repair, " "); got != repair {
		t.Errorf("the repair is %q", got)
	}
}

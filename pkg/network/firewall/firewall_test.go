package firewall

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
)

func TestNeighbour(t *testing.T) {
	for _, c := range []struct{ network, also, want string }{
		{"10.0.0.7/24", "10.1.0.1", "10.0.0.1"},
		{"10.0.0.1/24", "10.1.0.1", "10.0.0.2"},
		{"10.0.0.2/24", "10.0.0.1", "10.0.0.3"},
		{"10.0.0.0/31", "10.1.0.1", "10.0.0.1"},
		{"10.0.0.1/31", "10.1.0.1", "10.0.0.0"},
		{"2001:db8::1/64", "10.1.0.1", "2001:db8::2"},
	} {
		network := netip.MustParsePrefix(c.network)
		own := []net.Addr{&net.IPNet{IP: network.Addr().AsSlice()}, &net.IPNet{IP: net.ParseIP(c.also)}}
		if got := neighbour(network, own); got.String() != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// machine answers as the programs of a firewall do. A command that it lacks is not installed.
type machine struct {
	answers map[string]string
	asked   []string
}

func (m *machine) run(_ context.Context, argv ...string) ([]byte, error) {
	line := strings.Join(argv, " ")
	m.asked = append(m.asked, line)
	for start, answer := range m.answers {
		if strings.HasPrefix(line, start) {
			return []byte(answer + "\n"), nil
		}
	}
	return nil, errors.New("run " + argv[0] + ": not running")
}

func TestTools(t *testing.T) {
	access := Access{From: netip.MustParsePrefix("10.0.0.1/24"), Interface: "eno1", TCP: []uint16{7480}, UDP: []uint16{7481}}
	for name, c := range map[string]struct {
		answers map[string]string
		tool    Tool
		opens   []string
	}{
		"ufw": {
			map[string]string{"ufw status": "Status: active", "ufw allow": ""},
			UFW,
			[]string{"ufw allow from 10.0.0.0/24 to any port 7480 proto tcp", "ufw allow from 10.0.0.0/24 to any port 7481 proto udp"},
		},
		"firewalld": {map[string]string{"firewall-cmd --state": "running", "firewall-cmd --get-default-zone": "public", "firewall-cmd --quiet": ""}, Firewalld, []string{
			`firewall-cmd --quiet --zone=public --permanent --add-rich-rule=rule family="ipv4" source address="10.0.0.0/24" port port="7480" protocol="tcp" accept`,
			`firewall-cmd --quiet --zone=public --add-rich-rule=rule family="ipv4" source address="10.0.0.0/24" port port="7480" protocol="tcp" accept`,
			`firewall-cmd --quiet --zone=public --permanent --add-rich-rule=rule family="ipv4" source address="10.0.0.0/24" port port="7481" protocol="udp" accept`,
			`firewall-cmd --quiet --zone=public --add-rich-rule=rule family="ipv4" source address="10.0.0.0/24" port port="7481" protocol="udp" accept`,
		}},
		"by hand": {map[string]string{"ufw status": "Status: inactive"}, ByHand, nil},
	} {
		m := &machine{answers: c.answers}
		host := Host{Run: m.run}
		tool := host.tool(t.Context())
		if tool != c.tool {
			t.Errorf("%s: %s", name, tool)
			continue
		}
		if tool == ByHand {
			continue
		}
		m.asked = nil
		err := host.Open(t.Context(), tool, []Access{access})
		opened := slices.DeleteFunc(m.asked, func(line string) bool { return strings.HasPrefix(line, "firewall-cmd --get") })
		if err != nil || !slices.Equal(opened, c.opens) {
			t.Errorf("%s: %v, ran %q", name, err, opened)
		}
	}
	if rules := Rules([]Access{access}); rules != "ip saddr 10.0.0.0/24 tcp dport 7480 accept\nip saddr 10.0.0.0/24 udp dport 7481 accept" {
		t.Errorf("rules: %s", rules)
	}
}

//go:build lab

package firewall

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
)

func TestMain(m *testing.M) {
	os.Exit(nstest.Main(m, func() (func(), error) { return func() {}, nil }))
}

// newMachine gives the test's namespace an interface eno1 and a bridge eno3 with addresses
// in several networks, and loads rules.nft. The result has no firewalld and no ufw.
func newMachine(t *testing.T) Host {
	t.Helper()
	for _, line := range []string{
		"link add eno1 up type veth peer name switch", "link set switch up", "link add eno3 up type bridge",
		"addr add 10.0.0.1/24 dev eno1", "addr add 10.1.0.7/24 dev eno1", "addr add 10.9.0.7/24 dev eno1",
		"addr add 10.66.0.7/24 dev eno1", "addr add 10.3.0.7/24 dev eno3",
		"addr add 2001:db8::7/64 dev eno3 nodad", "addr add 2001:db8:1::7/64 dev eno3 nodad",
	} {
		nstest.Command(t, "ip", strings.Fields(line)...)
	}
	nstest.Command(t, "nft", "-f", "testdata/rules.nft")
	host := Host{Run: (&machine{}).run}
	t.Cleanup(func() {
		for _, line := range []string{"ip link del eno1", "ip link del eno3", "nft flush ruleset"} {
			if _, err := (Host{}).call(context.Background(), strings.Fields(line)...); err != nil {
				t.Error(err)
			}
		}
		if links, err := net.Interfaces(); err != nil || len(links) != 1 {
			t.Errorf("links are left: %v, %v", links, err)
		}
	})
	return host
}

func access(from, through string, tcp, udp []uint16) []Access {
	return []Access{{From: netip.MustParsePrefix(from), Interface: through, TCP: tcp, UDP: udp}}
}

func TestClosed(t *testing.T) {
	host := newMachine(t)
	if err := os.WriteFile("/proc/sys/net/ipv4/conf/all/rp_filter", []byte("1"), 0o600); err != nil {
		t.Fatal(err)
	}
	daemon, err := net.Listen("tcp", "10.1.0.7:7480")
	if err != nil {
		t.Fatal(err)
	}
	defer daemon.Close()
	api, heartbeats := []uint16{7480}, []uint16{7481, 7482}
	for name, c := range map[string]struct {
		wanted []Access
		open   bool
	}{
		"this node has the first address": {access("10.0.0.1/24", "eno1", api, nil), true},
		"only TCP is open":                {access("10.0.0.1/24", "eno1", api, api), false},
		"a port that is in use":           {access("10.1.0.7/24", "eno1", api, heartbeats), true},
		"one port of several":             {access("10.1.0.7/24", "eno1", api, []uint16{7482, 7483}), false},
		"a named set":                     {access("10.9.0.7/24", "eno1", api, heartbeats), true},
		"another table rejects":           {access("10.66.0.7/24", "eno1", api, nil), false},
		"a rule for the interface":        {access("10.3.0.7/24", "eno3", api, heartbeats), true},
		"IPv6":                            {access("2001:db8:1::7/64", "eno3", api, heartbeats), true},
		"IPv6 from another network":       {access("2001:db8::7/64", "eno3", api, heartbeats), false},
		"loopback":                        {access("127.0.0.1/8", "lo", api, heartbeats), true},
	} {
		tool, closed, err := host.Closed(t.Context(), c.wanted)
		if err != nil || (len(closed) == 0) != c.open || !c.open && tool != ByHand {
			t.Errorf("%s: %q, %v, %v", name, tool, closed, err)
		}
	}
}

// TestFirewalld uses the kernel's input chains after Open opened TCP port 7480 for 10.0.0.0/24 with
// firewalld 1.3.
func TestFirewalld(t *testing.T) {
	host := newMachine(t)
	nstest.Command(t, "nft", "flush ruleset")
	nstest.Command(t, "nft", "-f", "testdata/firewalld.nft")
	api := []uint16{7480}
	wanted := slices.Concat(
		access("10.0.0.1/24", "eno1", api, nil), access("10.0.0.1/24", "eno1", nil, api), access("10.9.0.7/24", "eno1", api, nil),
	)
	if _, closed, err := host.Closed(t.Context(), wanted); err != nil || !reflect.DeepEqual(closed, wanted[1:]) {
		t.Errorf("%v, %v", closed, err)
	}
}

// TestRulesOpen: the rules that an operator is given open the ports.
func TestRulesOpen(t *testing.T) {
	host := newMachine(t)
	api, heartbeats := []uint16{7580}, []uint16{7581, 7582}
	wanted := append(access("10.0.0.1/24", "eno1", api, heartbeats), access("2001:db8::7/64", "eno3", api, heartbeats)...)
	_, closed, err := host.Closed(t.Context(), wanted)
	if err != nil || len(closed) != len(wanted) {
		t.Fatalf("before: %v, %v", closed, err)
	}
	for rule := range strings.Lines(Rules(closed)) {
		nstest.Command(t, "nft", "add rule inet filter input "+rule)
	}
	if _, closed, err := host.Closed(t.Context(), wanted); err != nil || len(closed) != 0 {
		t.Errorf("after: %v, %v", closed, err)
	}
}

// TestClosedErrors: a port that could not be tested is not reported as closed.
func TestClosedErrors(t *testing.T) {
	host := newMachine(t)
	api := []uint16{7480}
	for name, wanted := range map[string][]Access{
		"no such interface": access("10.0.0.1/24", "eno9", api, nil),
		"no such address":   access("10.5.0.7/24", "eno1", api, nil),
	} {
		if _, closed, err := host.Closed(t.Context(), wanted); err == nil || closed != nil {
			t.Errorf("%s: %v, %v", name, closed, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, _, err := host.Closed(ctx, access("10.0.0.1/24", "eno1", api, nil)); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
}

package doctor

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

var (
	testGateway = netip.MustParseAddr("192.0.2.1")
	testAddress = netip.MustParsePrefix("192.0.2.50/24")
)

// fakeNetwork is a network in which only some addresses answer.
type fakeNetwork struct {
	mu        sync.Mutex
	noCarrier string
	drops     string     // by the firewall
	judged    netip.Addr // the last one for which the firewall was read
	silent    map[netip.Addr]bool
	err       error
}

func (f *fakeNetwork) CarrierProblem(string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.noCarrier, f.err
}

func (f *fakeNetwork) DropProblem(_ context.Context, _ string, addr netip.Addr) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.judged = addr
	return f.drops, nil
}

func (f *fakeNetwork) Reaches(_ context.Context, _ string, addr netip.Addr) (bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.silent[addr], f.err
}

func (f *fakeNetwork) set(change func(*fakeNetwork)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f)
}

// watchUplinks runs Watch on node a while b runs the service. report returns the connection of a.
func watchUplinks(t *testing.T, network *fakeNetwork) (report func() core.Uplink) {
	t.Helper()
	state := core.State{
		Spec: core.Spec{
			Nodes: []core.NodeSpec{{Name: "a"}, {Name: "b"}},
			Services: []core.ServiceSpec{{Name: "one", Network: core.NetworkSpec{
				Bridge: "br0", Gateway: testGateway, Addresses: []netip.Prefix{testAddress},
			}}},
		},
		Services: map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: "b", Phase: core.PhaseRunning}}},
	}
	u := NewUplinks("a", network)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		u.Watch(ctx, func() core.State { return state }, func() {})
	}()
	t.Cleanup(func() { cancel(); <-ended })
	time.Sleep(time.Minute)
	return func() core.Uplink { return u.Report(time.Now())["one"] }
}

// TestUplinks: a lost connection is reported within seconds, and counts as back after it was steady.
func TestUplinks(t *testing.T) {
	const silent = "the gateway 192.0.2.1 does not respond on br0"
	unplug := func(f *fakeNetwork) { f.noCarrier = "eno1 has no carrier" }
	plug := func(f *fakeNetwork) { f.noCarrier = "" }
	mute := func(f *fakeNetwork) { f.silent[testGateway] = true }
	answer := func(f *fakeNetwork) { f.silent[testGateway] = false }
	type step struct {
		do    func(*fakeNetwork)
		after time.Duration
		want  string
		since time.Duration // about
	}
	for name, steps := range map[string][]step{
		"a cable":               {{unplug, 3 * time.Second, "eno1 has no carrier", 2 * time.Second}, {plug, 5 * time.Second, "eno1 has no carrier", 7 * time.Second}, {nil, 10 * time.Second, "", 14 * time.Second}},
		"a flapping cable":      {{unplug, 9 * time.Second, "eno1 has no carrier", 8 * time.Second}, {plug, 9 * time.Second, "eno1 has no carrier", 17 * time.Second}, {unplug, 9 * time.Second, "eno1 has no carrier", 26 * time.Second}},
		"a firewall":            {{func(f *fakeNetwork) { f.drops = "all is dropped" }, 3 * time.Second, "all is dropped", 2 * time.Second}, {func(f *fakeNetwork) { f.drops = "" }, 15 * time.Second, "", 14 * time.Second}},
		"one lost answer":       {{mute, 3 * time.Second, "", time.Minute}, {answer, 10 * time.Second, "", 70 * time.Second}},
		"a router":              {{mute, 9 * time.Second, silent, 4 * time.Second}, {answer, 15 * time.Second, "", 14 * time.Second}},
		"the router after all":  {{func(f *fakeNetwork) { unplug(f); mute(f) }, 10 * time.Second, "eno1 has no carrier", 8 * time.Second}, {plug, 15 * time.Second, silent, 24 * time.Second}},
		"an error says nothing": {{func(f *fakeNetwork) { f.err = errors.New("no memory"); unplug(f) }, 10 * time.Second, "", 70 * time.Second}},
	} {
		synctest.Test(t, func(t *testing.T) {
			network := &fakeNetwork{silent: map[netip.Addr]bool{}}
			report := watchUplinks(t, network)
			for i, s := range steps {
				if s.do != nil {
					network.set(s.do)
				}
				time.Sleep(s.after)
				got := report()
				if off := got.For - s.since; got.Problem != s.want || off.Abs() > 3*time.Second || !got.Gateway {
					t.Errorf("%s, step %d: %+v, want %q for %s", name, i+1, got, s.want, s.since)
				}
			}
		})
	}
}

// TestUnknownGateway: a gateway that never answers is a mistake in the document, or does not answer
// such requests. It says nothing about this node's connection.
func TestUnknownGateway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		report := watchUplinks(t, &fakeNetwork{silent: map[netip.Addr]bool{testGateway: true}})
		if got := report(); got.Problem != "" || got.Gateway || got.For < 50*time.Second {
			t.Errorf("%+v", got)
		}
	})
}

// TestServiceUnreached: the address of a service that another node runs was reached, and is not any
// more.
func TestServiceUnreached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := &fakeNetwork{silent: map[netip.Addr]bool{testAddress.Addr(): true}}
		report := watchUplinks(t, network)
		for i, want := range []time.Duration{0, 0, 18 * time.Second, 0} { // never reached, reached, lost, back
			network.set(func(f *fakeNetwork) { f.silent[testAddress.Addr()] = i%2 == 0 })
			time.Sleep(20 * time.Second)
			if got := report().Unreached; (got - want).Abs() > 3*time.Second {
				t.Errorf("step %d: unreached for %s, want %s", i+1, got, want)
			}
		}
	})
}

// TestFirewallIsReadForIPv4: rules that drop IPv4, as those of Docker do, say nothing about an IPv6
// address. A service without an IPv4 address keeps its node.
func TestFirewallIsReadForIPv4(t *testing.T) {
	v6 := netip.MustParsePrefix("2001:db8::50/64")
	for want, addresses := range map[netip.Addr][]netip.Prefix{{}: {v6}, testAddress.Addr(): {v6, testAddress}} {
		network := &fakeNetwork{drops: "all is dropped"}
		svc := core.ServiceSpec{Name: "one", Network: core.NetworkSpec{Bridge: "br0", Addresses: addresses}}
		found, err := NewUplinks("a", network).look(t.Context(), core.State{}, svc)
		if err != nil || network.judged != want || (found.pathProblem != "") != want.IsValid() {
			t.Errorf("%v: read for %v, found %q, %v", addresses, network.judged, found.pathProblem, err)
		}
	}
}

func (f *fakeNetwork) ReachesAt(ctx context.Context, bridge string, addr netip.Addr, _ string) (bool, error) {
	return f.Reaches(ctx, bridge, addr)
}

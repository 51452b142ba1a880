package main

import (
	"context"
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/node/guard"
)

func TestHostTakesPortsDownOnlyIfPingsHaveWorked(t *testing.T) {
	first, second := netip.MustParseAddrPort("192.0.2.1:7481"), netip.MustParseAddrPort("[2001:db8::2]:7481")
	conf := guard.Conf{
		Cluster: "site", Node: "kvm7", Heartbeat: time.Second, Lease: time.Minute, GuestsAfter: 90 * time.Second,
		Links: []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:0")},
		Peers: []guard.Peer{{Node: "n1", Links: []netip.AddrPort{first}}, {Node: "n2", Links: []netip.AddrPort{second}}},
	}
	if parsed, err := guard.ParseConf(conf.Marshal()); err != nil || parsed.GuestsAfter != conf.GuestsAfter {
		t.Fatalf("the guard reads %+v, %v", parsed, err)
	}
	c, err := parseCluster(string(conf.Marshal()))
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		replies netip.Addr
		after   time.Duration
	}{{}, {second.Addr(), conf.GuestsAfter}, {first.Addr(), conf.GuestsAfter}, {after: conf.GuestsAfter}} {
		c.ping = func(_ context.Context, node netip.Addr) error {
			if node != step.replies {
				return errors.New("no reply")
			}
			return nil
		}
		if reaches := c.reachesNode(t.Context()); reaches != step.replies.IsValid() || c.fencedAfter() != step.after {
			t.Errorf("%+v: reaches a node: %t, and waits %s", step, reaches, c.fencedAfter())
		}
	}
}

package cephnotify

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// silentCluster records the steps that need no proof.
type silentCluster struct {
	*cluster
	monitorResponds, osdResponds bool
}

func (c silentCluster) AnyResponds(ctx context.Context, at []netip.AddrPort) bool {
	responds := slices.ContainsFunc(at, func(one netip.AddrPort) bool {
		if one == osdOfB {
			return c.osdResponds
		}
		return c.monitorResponds
	})
	if !responds {
		_ = clock.Pause(ctx, ceph.BannerTimeout)
	}
	return responds
}

func (c silentCluster) CallElection(context.Context, []netip.Addr) error {
	c.note("call election")
	return nil
}

func (c silentCluster) MarkSilentDown(ctx context.Context, _ []netip.Addr, silent []netip.AddrPort) ([]string, error) {
	responds := !slices.Contains(silent, osdOfB) && c.AnyResponds(ctx, []netip.AddrPort{osdOfB})
	c.note("plain down")
	if responds {
		return nil, nil
	}
	return []string{"1"}, nil
}

func TestNodeThatIsDownWithoutAProof(t *testing.T) {
	elects := []string{"leave monitors", "call election"}
	all := slices.Concat(elects, []string{"plain down", "leave OSDs"})
	for name, c := range map[string]struct {
		given func(*silentCluster, *Notifier)
		want  []string
	}{
		"the leader":           {func(*silentCluster, *Notifier) {}, all},
		"a follower":           {func(c *silentCluster, _ *Notifier) { c.leads = false }, elects},
		"its monitor responds": {func(c *silentCluster, _ *Notifier) { c.monitorResponds = true }, nil},
		"its OSD responds":     {func(c *silentCluster, _ *Notifier) { c.osdResponds = true }, all[:3]},
		"it is back before Ceph has a quorum": {func(c *silentCluster, _ *Notifier) {
			c.away = 5
			time.AfterFunc(time.Second, func() { c.set(core.Node{Name: "b", State: core.NodeOnline}, "") })
		}, elects},
		"Ceph has a network of its own": {func(c *silentCluster, n *Notifier) {
			links := c.state.Spec.Nodes[1].Links
			c.state.Spec.Nodes[1].Links = nil
			n.MoreAddresses = func(*core.State, core.NodeName) []netip.Addr { return links }
		}, all},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				silent := silentCluster{cluster: newCluster()}
				n := silent.notifier()
				c.given(&silent, &n)
				n.Machine, n.Connect = silent, func() OSDs { return silent }
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				for _, at := range []time.Duration{time.Millisecond, 500 * time.Millisecond} { // any change of State
					time.AfterFunc(at, func() { silent.set(core.Node{Name: "b", BootID: "b1", State: core.NodeDown}, core.ProofStorage) })
				}
				n.Run(ctx)
				if !slices.Equal(silent.did, c.want) {
					t.Errorf("did %q, want %q", silent.did, c.want)
				}
			})
		})
	}
}

// An OSD exits at its sixth mark within ten minutes. Each minute has a new Notifier, as after a change of leaders.
func TestOSDsOfAFlappingNodeAreMarkedOnlyTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := silentCluster{cluster: newCluster()}
		for range 10 {
			n := c.notifier()
			n.Machine, n.Connect = c, func() OSDs { return c }
			for after, state := range map[time.Duration]core.NodeState{3 * time.Second: core.NodeDown, 6 * time.Second: core.NodeOnline} {
				time.AfterFunc(after, func() { c.set(core.Node{Name: "b", BootID: "b1", State: state, Since: n.Now()}, "") })
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			n.Run(ctx)
			cancel()
		}
		marks := slices.DeleteFunc(c.did, func(did string) bool { return did != "plain down" })
		if len(marks) != 2 {
			t.Errorf("the OSDs were marked down %d times", len(marks))
		}
	})
}

func TestSilentHolderIsReportedWithoutWaits(t *testing.T) {
	quick := []string{"elect", "leave OSDs", "leave monitors", "plain down"}
	for name, c := range map[string]struct {
		holder core.NodeName
		given  silentCluster
		want   []string // sorted, at the moment when it is down
	}{
		"the holder":           {"b", silentCluster{}, quick},
		"another node":         {"a", silentCluster{}, nil},
		"its monitor responds": {"b", silentCluster{monitorResponds: true}, nil},
		"its OSD responds":     {"b", silentCluster{osdResponds: true}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				is := c.given
				is.cluster = newCluster()
				is.state.Spec.Services = []core.ServiceSpec{{Name: "one"}}
				is.state.Services = map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: c.holder}}}
				n := is.notifier()
				n.Machine, n.Connect, n.Placement = is, func() OSDs { return is }, &Placement{}
				ctx, cancel := context.WithCancel(t.Context())
				var running sync.WaitGroup
				defer running.Wait()
				defer cancel()
				running.Go(func() { n.Run(ctx) })
				for _, state := range []core.NodeState{core.NodeSuspect, core.NodeDown} {
					time.Sleep(2 * time.Second)
					is.set(core.Node{Name: "b", BootID: "b1", State: state, Since: n.Now()}, "")
				}
				synctest.Wait()
				defer is.lock()()
				if got := slices.Sorted(slices.Values(is.did)); !slices.Equal(got, c.want) {
					t.Errorf("did %q, want %q", got, c.want)
				}
			})
		})
	}
}

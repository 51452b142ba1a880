package cephnotify

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// osdNode is node b, whose OSD Ceph has marked down. The OSD rejoins when it has fetched the map.
type osdNode struct {
	*cluster
	hasOSDs   bool
	lastStall time.Time
}

func (n *osdNode) HasOSDs() bool { return n.hasOSDs }

func (n *osdNode) FetchMaps(context.Context) error {
	n.note("fetch")
	defer n.lock()()
	n.up = true
	return nil
}

func TestOSDsThatCephHasMarkedDownFetchTheMap(t *testing.T) {
	for name, c := range map[string]struct {
		given   func(*osdNode, *Notifier)
		fetches int
	}{
		"Ceph is stalled":                  {func(*osdNode, *Notifier) {}, 1},
		"in maintenance mode":              {func(n *osdNode, _ *Notifier) { n.state.Maintenance.On = true }, 1},
		"the monitors get a quorum later":  {func(n *osdNode, _ *Notifier) { n.away = 5 }, 1},
		"the monitors have no quorum":      {func(n *osdNode, _ *Notifier) { n.away = 1000 }, 0},
		"the stall seems to be over":       {func(n *osdNode, _ *Notifier) { n.lastStall = n.lastStall.Add(-time.Minute) }, 1},
		"the stall was long ago":           {func(n *osdNode, _ *Notifier) { n.lastStall = n.lastStall.Add(-refreshFor) }, 0},
		"Ceph responds without these OSDs": {func(n *osdNode, _ *Notifier) { n.lastStall = time.Time{} }, 0},
		"the OSDs are up":                  {func(n *osdNode, _ *Notifier) { n.up = true }, 0},
		"the node has no OSD":              {func(n *osdNode, _ *Notifier) { n.hasOSDs = false }, 0},
		"the OSDs are up in a network of their own": {func(n *osdNode, notifier *Notifier) {
			n.up = true
			links := n.state.Spec.Nodes[1].Links
			n.state.Spec.Nodes[1].Links = nil
			notifier.MoreAddresses = func(*core.State, core.NodeName) []netip.Addr { return links }
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				node := &osdNode{cluster: newCluster(), hasOSDs: true, lastStall: time.Now()}
				node.up = false
				n := node.notifier()
				n.Self = "b"
				n.Machine = node
				n.LastStall = func() time.Time { return node.lastStall }
				c.given(node, &n)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				n.Run(ctx)
				if len(node.did) != c.fetches {
					t.Errorf("did %q, want %d fetches", node.did, c.fetches)
				}
			})
		})
	}
}

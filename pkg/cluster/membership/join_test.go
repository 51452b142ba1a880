package membership

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestSameLinks: a new node is refused if its links differ from the cluster document.
func TestSameLinks(t *testing.T) {
	links := func(all ...string) []netip.Addr {
		var list []netip.Addr
		for _, one := range all {
			list = append(list, netip.MustParseAddr(one))
		}
		return list
	}
	state := core.State{
		Nodes: map[core.NodeName]core.Node{"n1": {}, "n2": {}, "n3": {}},
		Spec:  core.Spec{Nodes: []core.NodeSpec{{Name: "n1", Links: links("10.0.0.1", "10.1.0.1")}, {Name: "n2", Links: links("10.0.0.2", "10.1.0.2")}}},
	}
	const words = "the links 10.0.0.2, 10.1.0.2 for n2, and the node itself uses 10.0.0.2:"
	if err := sameLinks(state, pki.JoinRequest{Name: "n2", Links: links("10.0.0.2")}); err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("a new node with one of two links: %v", err)
	}
	for _, fine := range []pki.JoinRequest{{Name: "n2"}, {Name: "n2", Links: links("10.0.0.2", "10.1.0.2")}, {Name: "n9", Links: links("10.0.0.9")}} {
		if err := sameLinks(state, fine); err != nil {
			t.Errorf("%+v: %v", fine, err)
		}
	}
}

// TestAwaitOffline: a node that was reset joins again before the cluster has noticed that it stopped.
func TestAwaitOffline(t *testing.T) {
	for name, c := range map[string]struct {
		node         core.NodeName
		token        string
		offlineAfter time.Duration
		want         time.Duration
	}{
		"reset a moment ago":           {node: "n2", token: "t1", offlineAfter: 3 * time.Second, want: 3 * time.Second},
		"the name of a running member": {node: "n2", token: "t1", offlineAfter: time.Hour, want: offlineTimeout},
		"a new name":                   {node: "n4", token: "t1", offlineAfter: time.Hour},
		"an unknown token":             {node: "n2", token: "t2", offlineAfter: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			changed := make(chan struct{})
			timer := time.AfterFunc(c.offlineAfter, func() { close(changed) })
			defer timer.Stop()
			watch := func() (core.State, <-chan struct{}) {
				member := core.Node{State: core.NodeOnline}
				if time.Since(began) >= c.offlineAfter {
					member.State = core.NodeDown
				}
				return core.State{Nodes: map[core.NodeName]core.Node{"n2": member}, Tokens: map[string]core.Token{"t1": {}}}, changed
			}

			awaitOffline(t.Context(), watch, pki.JoinRequest{Name: c.node, TokenID: c.token})
			if waited := time.Since(began); waited != c.want {
				t.Errorf("%s: waited %s, want %s", name, waited, c.want)
			}
		})
	}
}

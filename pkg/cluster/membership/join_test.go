package membership

import (
	"net/netip"
	"strings"
	"testing"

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

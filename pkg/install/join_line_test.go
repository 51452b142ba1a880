package install

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/cluster/pki"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestDocumentedNode: a node that the cluster document has already is found by its name or its
// links.
func TestDocumentedNode(t *testing.T) {
	addr := netip.MustParseAddr
	cluster := pki.Introduction{Members: []core.NodeName{"n1"}, Spec: core.Spec{Nodes: []core.NodeSpec{
		{Name: "n1", Links: []netip.Addr{addr("10.0.0.1")}}, {Name: "n2", Links: []netip.Addr{addr("10.0.0.2"), addr("10.1.0.2")}},
	}}}
	for _, row := range []struct {
		name  core.NodeName
		local string
		want  core.NodeName
	}{
		{"n2", "10.0.0.9", "n2"},
		{"", "10.0.0.2 10.1.0.2 127.0.0.1", "n2"},
		{"", "10.0.0.2", ""},
		{"", "10.0.0.1", ""}, // a member: another machine has its address
		{"n3", "10.0.0.2 10.1.0.2", ""},
	} {
		var local []netip.Addr
		for _, text := range strings.Fields(row.local) {
			local = append(local, addr(text))
		}
		found := documentedNode(cluster, row.name, local)
		if found == nil && row.want != "" || found != nil && found.Name != row.want {
			t.Errorf("%q with %s is %+v, want %q", row.name, row.local, found, row.want)
		}
	}
}

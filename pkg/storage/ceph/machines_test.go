package ceph

import (
	"net/netip"
	"strings"
	"testing"
)

func TestMachineThatIsNoNodeCanStopCeph(t *testing.T) {
	for name, c := range map[string]struct{ host, want string }{
		"its host is known":   {"front.example.org", "without front,"},
		"its host is unknown": {"", "without the machine of mon.a,"},
	} {
		s := survey(t, "three-hosts", "rbd")
		s.Layout.Monitors = []Monitor{{Name: "a", Host: c.host, At: []netip.Addr{netip.MustParseAddr("192.0.2.6")}, InQuorum: true}}
		var risks string
		for _, f := range s.Findings(nodes(), "keepone") {
			risks += f.Risk
		}
		if !strings.Contains(risks, c.want) {
			t.Errorf("%s: the risks are %q, want %q", name, risks, c.want)
		}
	}
}

func TestRedundantCephOnOtherMachinesNeedsNoneOfThem(t *testing.T) {
	if found := survey(t, "three-hosts", "rbd").EssentialBesides(nil); len(found) > 0 {
		t.Errorf("it needs %v", found)
	}
}

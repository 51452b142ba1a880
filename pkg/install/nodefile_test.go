package install

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/config"
)

// TestResolveLinks: a node uses the links in the cluster document, and its machine must have them.
func TestResolveLinks(t *testing.T) {
	of := func(words string) []netip.Addr {
		var all []netip.Addr
		for word := range strings.FieldsSeq(words) {
			all = append(all, netip.MustParseAddr(word))
		}
		return all
	}
	here := of("127.0.0.1 10.0.0.1 10.1.0.1 fd00::1")
	for name, row := range map[string]struct {
		own, document string
		refused       []string
	}{
		"none given":       {"", "10.0.0.1 10.1.0.1", nil},
		"the same":         {"10.0.0.1 fd00::1", "10.0.0.1 fd00::1", nil},
		"another one":      {"10.77.0.1", "10.0.0.1", []string{"10.77.0.1", "10.0.0.1 for n1"}},
		"one of two":       {"10.0.0.1", "10.0.0.1 10.1.0.1", []string{"10.0.0.1, 10.1.0.1 for n1", "settings list 10.0.0.1:"}},
		"in another order": {"10.1.0.1 10.0.0.1", "10.0.0.1 10.1.0.1", []string{"10.1.0.1, 10.0.0.1"}},
		"not here":         {"", "10.0.0.2 10.1.0.1", []string{"does not have the address 10.0.0.2 of n1"}},
	} {
		node := config.NodeFile{Name: "n1", Links: of(row.own)}
		err := resolveLinks(&node, of(row.document), here)
		if row.refused == nil && (err != nil || !slices.Equal(node.Links, of(row.document))) {
			t.Errorf("%s: %v, %v", name, node.Links, err)
		}
		for _, words := range row.refused {
			if !errors.Is(err, console.ErrRefused) || !strings.Contains(err.Error(), words) {
				t.Errorf("%s: %v, want %q in it", name, err, words)
			}
		}
	}
}

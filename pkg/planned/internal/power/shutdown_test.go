package power

import (
	"testing"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/planned"
)

// An order that takes a listed boot for a new one ends before the nodes are off, and begins again at once.
func TestBootThatIsNotCommittedYetIsNotANewOne(t *testing.T) {
	order := &planned.Shutdown{Off: map[core.NodeName]core.BootID{"n1": "second"}}
	for name, c := range map[string]struct {
		committed, heard core.BootID
		want             bool
	}{
		"as listed":                {"second", "second", false},
		"not committed yet":        {"first", "second", false},
		"not heard by this leader": {"second", "", false},
		"booted since":             {"third", "third", true},
	} {
		state := &core.State{Nodes: map[core.NodeName]core.Node{"n1": {BootID: c.committed}}}
		view := core.View{Nodes: map[core.NodeName]core.NodeView{"n1": {BootID: c.heard}}}
		if got := anyHasBooted(state, view, order); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

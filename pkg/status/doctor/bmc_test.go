package doctor

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

// TestBMCProblems: a BMC that was not checked yet differs from one without a problem, and a node that
// lost its BMC has neither.
func TestBMCProblems(t *testing.T) {
	b := NewBMCs("x", nil, nil, nil, nil)
	bmc := &core.BMCSpec{}
	nodes := []core.NodeSpec{{Name: "a", BMC: bmc}, {Name: "b", BMC: bmc}, {Name: "c", BMC: bmc}, {Name: "d"}}
	for _, step := range []struct {
		node    core.NodeName
		err     error
		changed bool
	}{
		{"a", nil, true},
		{"a", nil, false},
		{"b", errors.New("wrong password"), true},
		{"b", errors.New("wrong password"), false},
		{"d", errors.New("of an earlier document"), true},
		{"a", errors.New("no answer"), true},
		{"a", nil, true},
	} {
		if changed := b.keep(step.node, step.err); changed != step.changed {
			t.Errorf("%s %v: changed %t", step.node, step.err, changed)
		}
	}
	if got, want := b.Problems(nodes), map[core.NodeName]string{"a": "", "b": "wrong password"}; !maps.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

// TestRefusedLoginIsReported: only the latest result of a BMC decides whether its login counts as refused.
func TestRefusedLoginIsReported(t *testing.T) {
	b := NewBMCs("x", nil, nil, nil, nil)
	refused := fmt.Errorf("read the power state: %w", ipmi.ErrPassword)
	for _, name := range []core.NodeName{"refuses", "repaired", "unreachable"} {
		b.keep(name, refused)
	}
	b.keep("repaired", nil)
	b.keep("unreachable", errors.New("no response"))

	var own api.Own
	b.AddFailing(&own)
	if want := []core.NodeName{"refuses"}; !slices.Equal(own.BMCLoginRefused, want) {
		t.Errorf("refused: %v, want %v", own.BMCLoginRefused, want)
	}
	failing := slices.Sorted(maps.Keys(own.BMCFailing))
	if want := []core.NodeName{"refuses", "unreachable"}; !slices.Equal(failing, want) {
		t.Errorf("failing: %v, want %v", failing, want)
	}
}

// TestFenceGoesFirst: while this node fences another one, no check uses the BMC of that node.
func TestFenceGoesFirst(t *testing.T) {
	bmc := &core.BMCSpec{}
	state := core.State{Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "a", BMC: bmc}, {Name: "b", BMC: bmc}, {Name: "c", BMC: bmc}, {Name: "d"}}}}
	for _, c := range []struct {
		fence core.Fence
		want  []core.NodeName
	}{
		{core.Fence{}, []core.NodeName{"b", "c"}},
		{core.Fence{Node: "b", Executor: "a", State: core.FenceRequested}, []core.NodeName{"c"}},
		{core.Fence{Node: "b", Executor: "c", State: core.FenceRequested}, []core.NodeName{"b", "c"}},
		{core.Fence{Node: "b", Executor: "a", State: core.FenceFailed}, []core.NodeName{"b", "c"}}, // until the next attempt
		{core.Fence{Node: "b", Executor: "a", State: core.FenceConfirmed}, []core.NodeName{"b", "c"}},
	} {
		state.Fences = []core.Fence{c.fence}
		if got := bmcsToCheck(state, "a"); !slices.Equal(got, c.want) {
			t.Errorf("%+v: checks %s, want %s", c.fence, got, c.want)
		}
	}
}

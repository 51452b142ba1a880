package doctor

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
)

// countedChecks is a BMCReader without regular checks.
type countedChecks struct {
	BMCReader
	checks atomic.Int64
}

func (*countedChecks) Update([]core.NodeSpec) {}

func (*countedChecks) Watch(context.Context, core.NodeName, time.Duration, fence.Nodes, func(core.NodeName, error)) {
}

func (c *countedChecks) Ready(context.Context, core.NodeName, fence.Nodes) error {
	c.checks.Add(1)
	return nil
}

func TestBMCIsCheckedAfterARefutedProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var state atomic.Pointer[core.State]
		first := core.State{Document: core.Document{Version: 1}, Spec: core.Spec{Nodes: []core.NodeSpec{{Name: "b", BMC: &core.BMCSpec{}}}}}
		refuted := first
		refuted.Tables = map[core.TableName]map[string]core.Row{core.TableRefutedProofs: {"b": {Version: 5}}}
		state.Store(&first)
		reader, changed := &countedChecks{}, make(chan struct{})
		go NewBMCs("a", reader, nil, func() (core.State, <-chan struct{}) { return *state.Load(), changed }, func() {}).Watch(t.Context())
		for i, step := range []struct {
			state  *core.State
			checks int64
		}{{&first, 1}, {&refuted, 2}, {&refuted, 2}} {
			state.Store(step.state)
			changed <- struct{}{}
			time.Sleep(firstBMC)
			if reader.checks.Load() != step.checks {
				t.Errorf("step %d: %d checks, want %d", i, reader.checks.Load(), step.checks)
			}
		}
	})
}

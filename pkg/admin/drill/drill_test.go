package drill

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/whatif"
)

// recoveringCluster has moved front from a to b. a can take it again after some time.
type recoveringCluster struct {
	began     time.Time
	after     time.Duration
	off       bool // a is off until it is powered on
	poweredOn int  // number of orders, of which the BMC ignores the first one
}

func (d *recoveringCluster) PowerOn(context.Context, core.NodeName) bool {
	d.poweredOn++
	d.off = d.poweredOn < 2
	return !d.off
}

func (d *recoveringCluster) Snapshot(context.Context) (api.Snapshot, error) {
	node := func(name core.NodeName, ready core.Ready) (core.Node, core.NodeView) {
		instance := core.BootID(name + "1")
		report := core.Report{BootID: instance, Ready: map[core.ServiceName]core.Ready{"front": ready}}
		return core.Node{Name: name, BootID: instance, State: core.NodeOnline}, core.NodeView{Live: core.LiveOnline, BootID: instance, Daemon: true, Report: &report}
	}
	ready := core.Ready{OK: true, CanCutOff: true}
	if time.Since(d.began) < d.after {
		ready = core.Ready{Reason: "its pool is full"}
	}
	a, seenA := node("a", ready)
	if d.off {
		a.State, seenA = core.NodeFenced, core.NodeView{Live: core.LiveDown}
	}
	b, seenB := node("b", core.Ready{OK: true, CanCutOff: true})
	return api.Snapshot{
		State: core.State{
			Spec:  core.Spec{Cluster: "demo", Nodes: []core.NodeSpec{{Name: "a"}, {Name: "b"}}, Services: []core.ServiceSpec{{Name: "front"}}},
			Nodes: map[core.NodeName]core.Node{"a": a, "b": b},
			Services: map[core.ServiceName]core.Service{"front": {
				Name: "front", Epoch: 2, Grant: &core.Grant{Node: "b", BootID: b.BootID, Epoch: 2, Phase: core.PhaseRunning},
			}},
		},
		Facts: api.Facts{Quorum: true, View: core.View{Self: "b", Settled: true, Nodes: map[core.NodeName]core.NodeView{"a": seenA, "b": seenB}}},
	}, nil
}

// TestFollow: the node is powered on again, and the reason for which it is not ready is reported once.
func TestFollow(t *testing.T) {
	for _, off := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			var said []string
			cluster := &recoveringCluster{began: time.Now(), after: 5 * time.Minute, off: off}
			f := Follower{Cluster: cluster, Node: "a", Say: func(text string) { said = append(said, text) }}
			plan := whatif.DrillPlan{Node: "a", Prediction: whatif.Prediction{Services: []whatif.Outcome{{Service: "front", Held: true}}}}
			if err := f.Follow(t.Context(), plan); err != nil {
				t.Fatal(err)
			}
			want := []string{
				"front responds again", "waiting until a can run services again, at most 20 minutes",
				"a is not ready: it is fenced", "a is powered on and booting", "a is not ready: it can't run front: its pool is full", "a is online", "a can run services again",
			}
			if !off {
				want = slices.DeleteFunc(want, func(text string) bool {
					return strings.Contains(text, "fenced") || strings.Contains(text, "powered") || strings.Contains(text, "online")
				})
			}
			if !slices.Equal(said, want) || cluster.off {
				t.Errorf("got  %q\nwant %q", said, want)
			}
		})
	}
}

// TestFollowEnds: a node that does not come back ends the wait.
func TestFollowEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := Follower{Cluster: &recoveringCluster{began: time.Now(), after: time.Hour}, Node: "a", Say: func(string) {}}
		if err := f.Follow(t.Context(), whatif.DrillPlan{Node: "a"}); !errors.Is(err, api.ErrInProgress) {
			t.Errorf("got %v", err)
		}
	})
}

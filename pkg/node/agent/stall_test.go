package agent

import (
	"context"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/node/stall"
)

// stalledNode is a node whose volume does not respond until a channel is closed.
type stalledNode struct {
	*testNode
	reads, writes bool // which requests stall
	over          chan struct{}
}

func (n stalledNode) wait(ctx context.Context, stalls bool) {
	if stalls {
		select {
		case <-n.over:
		case <-ctx.Done():
		}
	}
}

func (n stalledNode) WriteBack(ctx context.Context, _ release.Record) error {
	n.wait(ctx, n.writes)
	return nil
}

func (n stalledNode) VolumeFailure(ctx context.Context, _ release.Record) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	n.wait(ctx, n.reads)
	return ""
}

func TestProbesDoNotCountWhileTheVolumeStalls(t *testing.T) {
	const lasts = 10 * time.Minute
	cephIsAway := core.View{Nodes: map[core.NodeName]core.NodeView{
		self: {Report: &core.Report{Ready: map[core.ServiceName]core.Ready{one: {Reason: "Ceph did not respond"}}}},
	}}
	for name, c := range map[string]struct {
		reads, writes bool
		manager       core.Manager
		view          core.View
		want          time.Duration // when a service that never responds again has failed, at the earliest
	}{
		"no stall":            {view: cephIsAway, want: noResponseTimeout},
		"reads stall":         {reads: true, view: cephIsAway, want: lasts + noResponseTimeout},
		"writes stall":        {writes: true, view: cephIsAway, want: lasts + noResponseTimeout},
		"under Pacemaker":     {reads: true, manager: core.ManagerPacemaker, view: cephIsAway, want: lasts + noResponseTimeout},
		"nothing explains it": {writes: true, want: stall.UnexplainedTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, in(core.PhaseRunning, 5, 1))
				if c.manager != "" {
					b.state.Spec.Manager = c.manager
				}
				b.runs(5, 1)
				b.health = because(core.ProbeTimeout)
				b.view = c.view
				node := stalledNode{b, c.reads, c.writes, make(chan struct{})}
				defer time.AfterFunc(lasts, func() { close(node.over) }).Stop()
				a := b.agent()
				a.cfg.Node = node
				ctx, cancel := context.WithCancel(t.Context())
				ended := b.work(ctx, a)
				began := time.Now()
				hasFailed := func() bool {
					why, _ := a.ProbeFailure(one)
					return why != "" || len(b.events()) > 0
				}
				for !hasFailed() && time.Since(began) < 2*lasts {
					time.Sleep(time.Second)
				}
				if took := time.Since(began); took < c.want || took > c.want+20*time.Second {
					t.Errorf("failed after %s, want %s: %q", took, c.want, b.events())
				}
				cancel()
				<-ended
			})
		})
	}
}

package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// withhold continues with a core that never grants: its proposals of grants are dropped.
func withhold(w *World, until time.Duration) {
	for w.now < until && !w.checks.failed() {
		w.step()
		for _, n := range w.nodes {
			if d := n.daemon; d != nil {
				d.log = slices.DeleteFunc(d.log, func(e *entry) bool { _, give := e.Command.(core.GrantService); return give })
			}
		}
	}
}

// TestNoticesNoFailover: a failover that is possible and does not happen is found.
func TestNoticesNoFailover(t *testing.T) {
	w, holder := calmWorld(t)
	w.at(0, holder.cut)
	withhold(w, w.now+2*progressBound)
	if !strings.Contains(w.checks.stalled, "although it could run") {
		t.Errorf("stalled %q, broken %v", w.checks.stalled, w.checks.broken)
	}
	if took := w.now - 20*time.Second; took > progressBound+time.Second {
		t.Errorf("noticed after %s", took)
	}
}

// TestHindrance: the missing part of a failover is named, and nothing counts as stalled meanwhile.
func TestHindrance(t *testing.T) {
	for why, do := range map[string]func(w *World, holder *node){
		"no quorum": func(w *World, holder *node) { w.nodes[(holder.id+1)%3].cut() },
		"no node could": func(w *World, holder *node) {
			w.nodes[1].wrong.unmount, w.nodes[2].wrong.unmount, w.nodes[0].wrong.unmount = true, true, true
		},
		"Ceph is not": func(w *World, _ *node) { w.ceph.away = true },
		"a stranger":  func(w *World, _ *node) { w.ceph.images[0].owner = strangerAddr },
		"nothing can": func(w *World, holder *node) {
			holder.bmc.dead, w.raft.newest().Spec.Fencing = true, policies["bmc-only"]
		},
		"an operator":      func(w *World, _ *node) { w.ask(core.AddRequest{RequestKind: core.RequestStop, Service: "one"}) },
		"its lock is of a": func(w *World, _ *node) { w.raft.forgot = true },
	} {
		t.Run(why, func(t *testing.T) {
			w, holder := calmWorld(t)
			if why := w.hindrance(0); why != "" {
				t.Errorf("from the start: %s", why)
			}
			do(w, holder)
			w.Run(w.now + time.Second)
			holder.cut()
			if got := w.hindrance(0); !strings.Contains(got, why) {
				t.Errorf("%q", got)
			}
			withhold(w, w.now+2*progressBound)
			if w.checks.stalled != "" {
				t.Error(w.checks.stalled)
			}
		})
	}
}

package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestChecks: each check fails in a cluster that breaks its guarantee.
func TestChecks(t *testing.T) {
	vacated := release.Result{Contained: true, Vacated: true}
	for want, spoil := range map[string]func(w *World, holder, other *node){
		"I3: one runs by a lease on": func(w *World, holder, other *node) { // the other has the same record, and the same lease
			h := other.here[0]
			*h = *holder.here[0]
			h.n, other.guard = other, holder.guard
			w.checks.alone(0)
		},
		"without a live lease": func(w *World, holder, _ *node) {
			holder.guard.hung = true
			w.checks.started(holder.here[0])
		},
		"which does not hold it": func(w *World, holder, _ *node) {
			holder.here[0].record.Epoch++
			w.checks.started(holder.here[0])
		},
		"after epoch 7": func(w *World, holder, _ *node) {
			w.ceph.images[0].objects[1].touched = 7
			holder.here[0].client.read(1)
		},
		"is called stopped and runs": func(w *World, holder, _ *node) {
			w.checks.stopped(holder.here[0], holder.here[0].record, release.Result{Contained: true})
		},
		"starts on n": func(w *World, holder, _ *node) { // another run of the same grant, while its stop waits for the init
			h := holder.here[0]
			holder.shells.run(func(p *process) {
				h.stop(p, h.record, stopOptions{reason: "stopped by an operator", operator: true, graceful: stopLimit})
			})
			w.at(10*time.Millisecond, func() { h.record.Run++; w.checks.underStop(h) })
			w.Run(w.now + 20*time.Millisecond)
		},
		"takes down run 1/1": func(w *World, holder, _ *node) {
			h := holder.here[0]
			earlier := h.record
			earlier.Epoch--
			h.n.w.checks.takesDown(h, earlier)
		},
		"is called vacated and is mapped": func(w *World, holder, _ *node) {
			w.checks.stopped(holder.here[0], holder.here[0].record, vacated)
		},
		"says that it contained one@1, which runs": func(w *World, holder, _ *node) {
			w.commit(holder, func(core.State) core.Command {
				return core.Contained{Service: "one", Epoch: 1, BootID: holder.life}
			})
			w.Run(w.now + time.Second)
		},
		"I4: the grant of one changed its boot": func(w *World, holder, other *node) { // no command leads to such a State
			was := *w.raft.newest()
			is := was
			is.Services = map[core.ServiceName]core.Service{}
			svc := was.Services["one"]
			g := *svc.Grant
			g.Node, g.BootID = other.name, other.life
			svc.Grant = &g
			is.Services["one"] = svc
			w.checks.step(was, core.Entry{By: holder.name, Command: core.BlockService{Service: "one"}}, is)
		},
	} {
		t.Run(want, func(t *testing.T) {
			w, holder := calmWorld(t)
			spoil(w, holder, w.nodes[(holder.id+1)%len(w.nodes)])
			wantBroken(t, w, want)
		})
	}
}

// TestBeliedHolderCounts: two containers that run by a lease count although a BMC reports a wrong
// state, if the policy accepts no BMC's proof.
func TestBeliedHolderCounts(t *testing.T) {
	for policy, want := range map[string]bool{"default": false, "storage": true} {
		w, holder := calmWorld(t)
		w.raft.newest().Spec.Fencing = policies[policy]
		other := w.nodes[(holder.id+1)%len(w.nodes)]
		h := other.here[0]
		*h = *holder.here[0]
		h.n, other.guard, other.belied, holder.belied = other, holder.guard, true, true
		w.checks.alone(0)
		if got := slices.ContainsFunc(w.checks.broken, func(s string) bool { return strings.Contains(s, "runs by a lease") }); got != want {
			t.Errorf("policy %s: noticed %t: %v", policy, got, w.checks.broken)
		}
	}
}

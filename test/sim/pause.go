package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// executes reports whether the container's programs can run now.
func (h *holding) executes() bool { return h.running && !h.frozen }

// isLive reports whether the record's run has a container that is not being stopped.
func (h *holding) isLive(r release.Record) bool {
	return h.newest(r) && h.running && !h.withoutInit && !h.hasTombstone(r.Epoch, r.Run)
}

// Pause implements guard.Pauser. A container that can't be killed can't be frozen either.
func (g *guardProcess) Pause(ctx context.Context, r release.Record) error {
	p, h := processOf(ctx), g.n.holding(r.Service)
	if g.containHangs {
		p.await(forever, func() bool { return false })
	}
	if marks := &h.record.Marks; h.newest(r) && !marks.Paused {
		marks.Paused, marks.PausedAt = true, time.Duration(g.n.read())
		h.pausedAt = g.n.w.now
	}
	p.sleep(g.n.w.between(time.Millisecond, 20*time.Millisecond))
	if !h.isLive(r) || h.undying() {
		return errors.New("the container can't be frozen")
	}
	h.frozen = true
	h.mustNotContinue = g.n.w.wasOrderedToEnd(h)
	g.n.w.checks.dirty = true
	return nil
}

// Resume implements guard.Pauser.
func (g *guardProcess) Resume(ctx context.Context, r release.Record, leaseEnd boottime.Time) error {
	w, h := g.n.w, g.n.holding(r.Service)
	processOf(ctx).sleep(w.between(time.Millisecond, 20*time.Millisecond))
	if !h.isLive(r) || g.n.read() >= leaseEnd {
		return errors.New("it was stopped, or its lease has expired again")
	}
	w.checks.continues(h)
	h.frozen = false
	h.record.Marks.Paused, h.record.Marks.ResumedAt = false, time.Duration(g.n.read())
	w.checks.dirty = true
	g.n.stir()
	if w.watched {
		w.reportPause(h, h.pausedAt, w.now-h.pausedAt)
	}
	return nil
}

// reportPause has the leader add a pause to the history, as it does after the holder's next report.
func (w *World) reportPause(h *holding, began, length time.Duration) {
	end := core.LeaseEnd{Service: h.name, Node: h.n.name, Epoch: h.record.Epoch, PausedFor: length}
	w.on(h.n, time.Second, func() {
		end.At = w.clusterNow().Add(began - w.now)
		for _, n := range w.nodes {
			if n.daemon == nil || !n.daemon.leader.Leads() {
				continue
			}
			for _, outage := range core.Outages(*n.daemon.state(), []core.LeaseEnd{end}) {
				w.commit(n, func(core.State) core.Command { return outage })
			}
		}
	})
}

// IsFrozen implements guard.Pauser.
func (g *guardProcess) IsFrozen(r release.Record) bool { return g.n.holding(r.Service).frozen }

// AllowPause implements agent.Pauses.
func (h agentParts) AllowPause(r release.Record) error {
	if is := h.d.n.holding(r.Service); is.newest(r) {
		is.record.Marks.Pausable = true
	}
	return nil
}

// Marks implements agent.Pauses.
func (h agentParts) Marks(r release.Record) (release.Marks, error) {
	return h.d.n.holding(r.Service).record.Marks, nil
}

// wasOrderedToEnd reports whether a release or a fence of the holding's grant has been committed.
func (w *World) wasOrderedToEnd(h *holding) bool {
	state := w.raft.newest()
	g := state.Services[h.name].Grant
	if g == nil || g.Epoch != h.record.Epoch || g.Phase == core.PhaseReleasing {
		return true
	}
	return slices.ContainsFunc(state.Fences, func(f core.Fence) bool {
		return slices.ContainsFunc(f.Targets, func(t core.Target) bool { return t.Service == h.name && t.Epoch == g.Epoch })
	})
}

// continues checks that a paused container needs the same as a start, and that it was not given up (I4).
func (c *checks) continues(h *holding) {
	c.started(h)
	if h.mustNotContinue && !c.w.raft.forgot {
		c.breaks("I4: %s@%d continues on %s after a fence or a release", h.name, h.record.Epoch, h.n.name)
	}
}

// leasesOver checks that no guard lets a container run whose lease an open fence counts as over (I5). If such a
// container is paused, it must never continue.
func (c *checks) leasesOver(state core.State) {
	for _, f := range state.Fences {
		for _, t := range f.Targets {
			h := c.of(f.Node, t.Service, f.BootID)
			if !f.Open() || !t.LeaseOver || h == nil || !h.running || h.record.Epoch != t.Epoch {
				continue
			}
			h.mustNotContinue = true
			if n := h.n; n.guard != nil && !n.belied && !c.w.raft.forgot && n.read() < n.guard.loop.Deadline(h.grant()) {
				c.breaks("I5: the lease of %s@%d is counted as over, and %s still has it", h.name, t.Epoch, n.name)
			}
		}
	}
}

package sim

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// This file models what the services write to besides their volumes. No fence cuts a node off from it.

// theShare is optional, because the readiness check would search this machine for the mount of any other.
var theShare = core.ShareSpec{Mount: "/mnt/one", Path: "/data", Source: "nas:/one", Optional: true}

const databaseServer = "db1"

// nodeShares implements agent.Shares. A container always leaves data in its node's cache.
type nodeShares struct{ n *node }

func (nodeShares) Track(release.Record, []core.ShareSpec) {}
func (nodeShares) Forget(core.ServiceName)                {}

func (s nodeShares) WriteBack(ctx context.Context, r release.Record, _ []core.ShareSpec) error {
	h := s.n.holding(r.Service)
	for h.hasUnwrittenData && (h.shareHangs || !s.n.w.net.reachesCeph(s.n)) {
		if clock.Pause(ctx, 100*time.Millisecond) != nil {
			return errors.New("the share does not respond")
		}
	}
	h.hasUnwrittenData = false
	return nil
}

func shareHangs(_ *World, n *node, _ Act) func() {
	set := func(hangs bool) {
		for _, h := range n.here {
			if h != nil {
				h.shareHangs = hangs
			}
		}
	}
	set(true)
	return func() { set(false) }
}

// noteDatabases reports the database of each container on the node, as keeponed does after reading oned.conf.
func (d *daemon) noteDatabases(ctx context.Context) {
	for clock.Pause(ctx, 500*time.Millisecond) == nil {
		for _, h := range d.n.here {
			if h == nil || !h.executes() {
				continue
			}
			note := core.NoteDatabase{Service: h.name, Epoch: h.record.Epoch, Run: h.record.Run, Server: databaseServer}
			if state := d.state(); state.Level >= core.LevelSafeDefaults && note.IsNews(state.Services[h.name]) {
				_ = d.commit(ctx, note) // the next pass repeats it
			}
		}
	}
}

// aloneOutside checks that a container starts only when no other node can write to its share or its database (I3).
// A node that hangs counts, because it may continue.
func (c *checks) aloneOutside(h *holding) {
	shape := c.w.shape
	if shape.level() < core.LevelSafeDefaults {
		return
	}
	for _, n := range c.w.nodes {
		other := n.here[h.index]
		if n == h.n || !n.power || n.belied || other == nil {
			continue
		}
		if shape.Share && other.hasUnwrittenData {
			c.breaks("I3: %s starts on %s while %s may write to its share", h.name, h.n.name, n.name)
		}
		if shape.OutsideDatabase && other.executes() {
			c.breaks("I3: %s starts on %s while %s may write to its database", h.name, h.n.name, n.name)
		}
	}
}

// awaitsOutsideProof reports whether only its outside writes keep a service from moving, and keepone must not power its
// holder off yet: the holder can't write its share back, or has the wait of a silent machine (I10).
func (w *World) awaitsOutsideProof(i int) bool {
	s := w.raft.newest()
	g := s.Services[service(i)].Grant
	if g == nil || !s.AwaitsOutsideProof(core.Target{Service: service(i), Epoch: g.Epoch}) {
		return false
	}
	holder := s.Nodes[g.Node]
	isSpared := holder.State == core.NodeDown && w.clusterNow().Sub(holder.Since) < core.NetworkEventWait
	return isSpared || w.names[g.Node].here[i].shareHangs
}

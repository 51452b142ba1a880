package sim

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// Each node has two paths to a LUN, and at most one of them is down. A key is registered for each path.

const (
	pathsPerNode = 2
	// tendEvery is between two checks that the holder's key is on each path.
	tendEvery = time.Second
)

// pathCommands need a cluster with `lun`.
var pathCommands = []command{
	{name: "path-down", begin: pathDown},
	{name: "paths-flap", begin: pathsFlap},
	{name: "path-standby", begin: pathStandby},
}

func pathDown(w *World, n *node, a Act) func() {
	if !w.shape.LUN {
		return w.noEffect()
	}
	n.deadPath = 1 + a.Much%pathsPerNode
	return func() { n.deadPath = 0 }
}

func pathStandby(w *World, n *node, a Act) func() {
	if !w.shape.LUN {
		return w.noEffect()
	}
	n.standbyPath = 1 + a.Much%pathsPerNode
	return func() { n.standbyPath = 0 }
}

func pathsFlap(w *World, n *node, a Act) func() {
	if !w.shape.LUN {
		return w.noEffect()
	}
	over := false
	var flap func()
	flap = func() {
		if !over {
			n.deadPath = (n.deadPath + 1) % (pathsPerNode + 1)
			w.at(w.between(time.Millisecond, time.Duration(a.Much)*20*time.Millisecond), flap)
		}
	}
	flap()
	return func() { over, n.deadPath = true, 0 }
}

// livePaths returns the node's paths that respond, an active one first, as lun.Open does.
func (n *node) livePaths() []int {
	paths := []int{0, 1}
	if n.standbyPath == 1 {
		slices.Reverse(paths)
	}
	return slices.DeleteFunc(paths, func(path int) bool { return path+1 == n.deadPath })
}

// activePaths returns the node's paths that carry writes. A standby path becomes active when the other one is down.
func (n *node) activePaths() []int {
	if n.standbyPath != 0 {
		return n.livePaths()[:1]
	}
	return n.livePaths()
}

// accepts reports whether the LUN accepts a write of the node on one of its paths.
func (img *image) accepts(n *node) bool {
	return img.target.Takes(string(n.name), 0) || img.target.Takes(string(n.name), 1)
}

// mayWrite reports whether the client can write, now or when a path comes back.
// hasKeyOfLaterHolder reports whether a holder with a higher epoch is registered at the LUN.
func (img *image) hasKeyOfLaterHolder(than core.Epoch) bool {
	if img.target == nil {
		return false
	}
	return slices.ContainsFunc(img.target.Keys(), func(key takeover.Key) bool { return key.IsHolder() && key.Epoch() > than })
}

func (cl *client) mayWrite() bool { return !cl.suspended && !cl.barred() }

// waitsForKey reports whether the client's writes are held back until its key is registered again.
func (cl *client) waitsForKey() bool {
	if cl.img.target == nil {
		return false
	}
	onActivePath := slices.ContainsFunc(cl.n.activePaths(), func(path int) bool { return cl.img.target.Takes(string(cl.n.name), path) })
	return cl.suspended || (!onActivePath && !cl.barred())
}

// tendPaths is lun.Tended for the holders on a node.
func (d *daemon) tendPaths(p *process) {
	for {
		p.sleep(tendEvery)
		for _, h := range d.n.here {
			if h.client != nil && h.client.alive {
				h.client.tend(p, h.name)
			}
		}
	}
}

// tend registers the holder's key on the paths that lack it, while its device is suspended. Otherwise it removes
// the keys that earlier holders have left.
func (cl *client) tend(p *process, service core.ServiceName) {
	n, target := cl.n, cl.img.target
	own := takeover.NewKey(lunOf(service).Owner, string(n.name), cl.epoch, true)
	withLock := func(do func(context.Context, takeover.LUN) error) error {
		return cl.img.withLock(p, p.within(cutOffLimit), n, func(ctx context.Context, l takeover.LUN) error {
			if !cl.alive {
				return nil
			}
			return do(ctx, l)
		})
	}
	lacksKey := slices.ContainsFunc(n.livePaths(), func(path int) bool { return !target.Takes(string(n.name), path) })
	switch {
	case cl.suspended || (lacksKey && !cl.barred()):
		err := withLock(func(ctx context.Context, l takeover.LUN) error {
			cl.suspended = true
			return l.Rejoin(ctx, own)
		})
		p.w.say("%s registers its key for %s again: %v", n.name, service, err)
		if err == nil {
			cl.suspended = false
			p.w.checks.dirty = true
		}
	case !cl.barred() && slices.ContainsFunc(target.Keys(), own.Supersedes):
		err := withLock(func(ctx context.Context, l takeover.LUN) error { return l.RemoveOldKeys(ctx, own) })
		p.w.say("%s removes old keys of %s: %v", n.name, service, err)
	}
}

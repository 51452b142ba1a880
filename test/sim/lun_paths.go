package sim

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/node/activate/takeover"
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
}

func pathDown(w *World, n *node, a Act) func() {
	if !w.shape.LUN {
		return w.noEffect()
	}
	n.deadPath = 1 + a.Much%pathsPerNode
	return func() { n.deadPath = 0 }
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

// livePaths returns the node's paths that work.
func (n *node) livePaths() []int {
	return slices.DeleteFunc([]int{0, 1}, func(path int) bool { return path+1 == n.deadPath })
}

// accepts reports whether the LUN accepts a write of the node on one of its paths.
func (img *image) accepts(n *node) bool {
	return img.target.Takes(string(n.name), 0) || img.target.Takes(string(n.name), 1)
}

// mayWrite reports whether the client can write, now or when a path comes back.
func (cl *client) mayWrite() bool { return !cl.suspended && !cl.barred() }

// waitsForKey reports whether the client's writes are held back until its key is registered again.
func (cl *client) waitsForKey() bool {
	if cl.img.target == nil {
		return false
	}
	onLivePath := slices.ContainsFunc(cl.n.livePaths(), func(path int) bool { return cl.img.target.Takes(string(cl.n.name), path) })
	return cl.suspended || (!onLivePath && !cl.barred())
}

// tendPaths is lun.Tended: it registers the key of a holder on the paths that lack it, while its device is suspended.
func (d *daemon) tendPaths(p *process) {
	n := d.n
	for {
		p.sleep(tendEvery)
		for _, h := range n.here {
			cl := h.client
			if cl == nil || !cl.alive {
				continue
			}
			lacksKey := slices.ContainsFunc(n.livePaths(), func(path int) bool { return !cl.img.target.Takes(string(n.name), path) })
			if !cl.suspended && (!lacksKey || cl.barred()) {
				continue
			}
			err := cl.img.withLock(p, p.within(cutOffLimit), n, func(ctx context.Context, l takeover.LUN) error {
				if !cl.alive {
					return nil
				}
				cl.suspended = true
				return l.Rejoin(ctx, takeover.NewKey(lunOf(h.name).Owner, string(n.name), cl.epoch, true))
			})
			p.w.say("%s registers its key for %s again: %v", n.name, h.name, err)
			if err == nil {
				cl.suspended = false
				p.w.checks.dirty = true
			}
		}
	}
}

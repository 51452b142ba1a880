package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/rollback"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/storage/takeover/takeovertest"
	"github.com/keepone-ha/keepone/pkg/volume"
)

// With `lun` each image is a thin volume on a LUN with two paths from each node. The faults of Ceph that delay it or take it away are
// then those of the target.

// notOnLUN has the commands that need a part of Ceph.
var notOnLUN = []string{"mapper-dies", "stranger", "blocklisted-briefly"}

// lockPoll is the time between two attempts to take a node's lock for a LUN, as in lun.Unit.Lock.
const lockPoll = 10 * time.Millisecond

// onLUN runs a takeover of a node. The node must have no device over the LUN.
func (img *image) onLUN(p *process, s *span, n *node, do func(context.Context, takeover.LUN) error) error {
	return img.withLock(p, s, n, func(ctx context.Context, l takeover.LUN) error {
		if slices.ContainsFunc(n.here, func(h *holding) bool {
			return h.client != nil && h.client.img == img && (h.client.alive || h.client.flying > 0)
		}) {
			return errors.New("this node still has a device over the LUN")
		}
		return do(ctx, l)
	})
}

// withLock takes the node's lock for the LUN, and calls do with the paths that work then.
func (img *image) withLock(p *process, s *span, n *node, do func(context.Context, takeover.LUN) error) error {
	if img.target == nil {
		img.target, img.users = takeovertest.NewTarget(&img.epoch), map[*node]*process{}
		img.target.NoAbort = p.w.shape.NoAbort
	}
	for img.users[n] != nil && !img.users[n].gone {
		if err := (hand{p, s}).Pause(p.ctx(s), lockPoll); err != nil {
			return err
		}
	}
	img.users[n] = p
	defer delete(img.users, n)
	paths := n.livePaths()
	before := func(context.Context) error {
		if err := p.w.ceph.ask(p, s, false); err != nil {
			return err
		}
		if !p.w.net.reachesCeph(n) {
			p.sleep(cephTimeout)
			return broken(fault.CodeCephAway, "the LUN does not answer")
		}
		if slices.Contains(paths, n.deadPath-1) {
			return broken(fault.CodeCephAway, "a path of the LUN has failed")
		}
		return nil
	}
	unit := takeovertest.Unit{Target: img.target, Node: string(n.name), Paths: paths, Before: before}
	return do(p.ctx(s), takeover.LUN{Node: string(n.name), Unit: unit})
}

// takeLUN gives the node the reservation, and a device.
func (t parts) takeLUN(p *process, s *span, plan helper.Plan) (*client, error) {
	img := p.w.image(plan.Service)
	err := img.onLUN(p, s, t.a.n, func(ctx context.Context, l takeover.LUN) error {
		return l.Take(ctx, storage.CutOff{Volume: plan.Volume.Spec, Epoch: plan.Epoch}, func(ctx context.Context) error { return activate.Ready(ctx, t, t, plan) })
	})
	if err != nil {
		return nil, err
	}
	t.h.client = p.w.ceph.open(t.a.n, img, plan.Epoch)
	return t.h.client, nil
}

// mapLUN is Map for a LUN.
func (t parts) mapLUN(p *process, s *span, plan helper.Plan) (helper.Mapped, error) {
	cl, err := t.takeLUN(p, s, plan)
	if err != nil {
		return helper.Mapped{}, err
	}
	if err := rollback.Check(p.ctx(s), openImage{p: p, s: s, img: cl.img, by: t.a.n}, plan.Rollback); err != nil {
		cl.close()
		return helper.Mapped{}, err
	}
	p.sleep(p.w.between(10*time.Millisecond, 100*time.Millisecond))
	return helper.Mapped{Address: cl.address, Device: "/dev/" + string(plan.Service)}, nil
}

// usePool is lun.Unit.Use for a job on a node.
func (v *openImage) usePool(n *node, job volume.Job) error {
	switch v.by = n; {
	case slices.ContainsFunc(n.here, func(h *holding) bool { return h.client != nil && h.client.img == v.img && h.client.alive }):
		return nil
	case job.Epoch == 0:
		return broken(fault.CodeBusy, "the LUN is not in use on this node")
	case n.w.shape.NoAbort && job.Snapshot.RollBack == "":
		return broken(fault.CodeImageFeatures, "the LUN allows changes of its thin pool only while the service runs")
	}
	return v.img.onLUN(v.p, v.s, n, func(ctx context.Context, l takeover.LUN) error {
		l.NodeNumber = job.NodeNumber
		return l.Borrow(ctx, storage.CutOff{Volume: job.Volume.Spec, Epoch: job.Epoch})
	})
}

// keyless reports whether the LUN refuses the writes of a job.
func (v openImage) keyless() bool { return v.by != nil && !v.img.accepts(v.by) }

// barred reports whether the storage refuses the client. A new login of a node ends the commands of its last boot.
func (cl *client) barred() bool {
	if cl.img.target != nil {
		return !cl.img.accepts(cl.n) || (cl.n.power && cl.n.life != cl.boot)
	}
	return cl.n.w.ceph.banned(cl.address)
}

// holderToFence returns a holder that is on and has not vacated, if the target gives no storage proof. Otherwise it
// returns nil. docs/how-to/luns.md tells the operator to fence that node.
func (w *World) holderToFence(i int) *node {
	g := w.raft.newest().Services[service(i)].Grant
	if !w.shape.NoAbort || g == nil || g.Phase != core.PhaseContained || !w.names[g.Node].alive() {
		return nil
	}
	return w.names[g.Node]
}

func lunOf(service core.ServiceName) core.VolumeSpec {
	return core.VolumeSpec{LUN: core.LUNPrefix + string(service), Owner: "sim/" + string(service), Image: string(service), Thin: true}
}

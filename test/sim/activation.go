package sim

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/activate"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/rollback"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
)

// activation is the helper process of one start. It runs the real steps on models. It implements
// agent.Activation.
type activation struct {
	n        *node
	d        *daemon
	h        *holding
	plan     helper.Plan
	progress chan helper.Progress
	goes     bool
	p        *process
}

// Progress implements agent.Activation.
func (a *activation) Progress() <-chan helper.Progress { return a.progress }

// Go implements agent.Activation.
func (a *activation) Go() error {
	a.goes = true
	a.d.helpers.stir()
	return nil
}

// Kill implements agent.Activation. What the helper did stays, except for a mapper that it had not
// handed over.
func (a *activation) Kill() {
	if !a.p.gone {
		a.p.kill()
		a.h.endUnrecordedMapper()
	}
}

func (a *activation) run(p *process) {
	w := p.w
	w.busy++
	defer func() { w.busy-- }()
	defer func() { close(a.progress); w.on(a.n, 0, a.d.stir) }()
	t := parts{a, a.h}
	if err := activate.Run(p.ctx(p.within(0)), a.plan, activate.Parts{Records: t, Lease: t, Mapper: t, Disk: t, Container: t, Caller: t}); err != nil {
		w.say("activation of %s@%d on %s: %v", a.h.name, a.plan.Epoch, a.n.name, err)
	}
}

// parts are the parts that a start uses: the node's records, its guard, its kernel, LXC and Ceph.
type parts struct {
	a *activation
	h *holding
}

func broken(code fault.Code, why string) *fault.Failure {
	return &fault.Failure{Code: code, Message: why}
}

var errDevice = broken(fault.CodeFileSystem, "input/output error")

// Lock implements activate.Records. The lock ends with its process at the latest.
func (t parts) Lock(ctx context.Context, _ core.ServiceName) (unlock func(), err error) {
	p := processOf(ctx)
	for t.h.activation != nil && !t.h.activation.gone {
		if ctx.Err() != nil {
			return nil, release.ErrBusy
		}
		p.sleep(50 * time.Millisecond)
	}
	t.h.activation = p
	return func() {
		if t.h.activation == p {
			t.h.activation = nil
		}
	}, nil
}

// Load implements activate.Records.
func (t parts) Load(core.ServiceName) (release.Record, error) { return t.h.loadRecord() }

// Save implements activate.Records.
func (t parts) Save(r release.Record) error {
	switch h := t.h; {
	case h.hasRecord && h.record.Epoch == r.Epoch && h.record.Run == r.Run:
		r.Marks = h.record.Marks // they are files of their own
	case !t.a.plan.Restart:
		h.client, h.mounted = nil, false
	}
	t.h.hasRecord, t.h.record = true, r
	t.a.n.w.checks.dirty = true
	return nil
}

// Stopped implements activate.Records.
func (t parts) Stopped(_ core.ServiceName, epoch core.Epoch, attempt int) (bool, string, error) {
	return t.h.hasTombstone(epoch, attempt), t.h.stopReason, nil
}

// Running implements activate.Records.
func (t parts) Running(release.Record) (release.Facts, error) { return t.h.facts(), nil }

// Mark implements activate.Records.
func (t parts) Mark(_ release.Record, kind release.MarkKind, _ string) error {
	t.h.record.Marks.Dirty = t.h.record.Marks.Dirty || kind == release.MarkDirty
	return nil
}

// Lease implements activate.Lease. The guard uses the node's own clock.
func (t parts) Lease(_ context.Context, service core.ServiceName, epoch core.Epoch) (boottime.Time, bool, error) {
	return math.MaxInt64, t.a.n.leased(service, epoch), nil
}

// Map implements activate.Mapper. It does the work of the map helper, up to the device.
func (t parts) Map(ctx context.Context, plan helper.Plan) (helper.Mapped, error) {
	p, s := processOf(ctx), spanOf(ctx)
	if !p.w.net.reachesCeph(t.a.n) {
		p.sleep(cephTimeout)
		return helper.Mapped{}, broken(fault.CodeCephAway, "Ceph does not answer")
	}
	if plan.Volume.Spec.LUN != "" {
		return t.mapLUN(p, s, plan)
	}
	cl := p.w.ceph.open(t.a.n, p.w.image(plan.Service), plan.Epoch)
	t.h.client = cl
	if err := rollback.Check(ctx, openImage{p: p, s: s, img: cl.img}, plan.Rollback); err != nil {
		cl.close()
		return helper.Mapped{}, err
	}
	if err := t.acquire(p, s); err != nil {
		cl.close()
		return helper.Mapped{}, err
	}
	p.sleep(p.w.between(10*time.Millisecond, 100*time.Millisecond))
	return helper.Mapped{Address: cl.address, Device: "/dev/" + string(plan.Service)}, nil
}

// acquire cuts off the last holder, then takes the image.
func (t parts) acquire(p *process, s *span) error {
	img, plan := t.h.client.img, t.a.plan
	if img.epoch > plan.Epoch {
		return broken(fault.CodeEpochAhead, "the image carries a higher epoch")
	}
	err := takeover.Clear(p.ctx(s), control{p, s, img, t.h.client.address}, storage.CutOff{
		Epoch: max(plan.Epoch, plan.Takeover.Epoch), Addresses: plan.Takeover.Addresses, From: plan.Takeover.From,
	})
	if err != nil {
		return err
	}
	return takeover.Acquire(p.ctx(s), holder{p, s, t.h.client}, plan.Epoch, func(ctx context.Context) error {
		return activate.Ready(ctx, t, t, plan)
	})
}

// Unmap implements activate.Mapper.
func (t parts) Unmap(ctx context.Context, _ helper.Plan, mapped helper.Mapped) error {
	cl := t.h.client
	switch {
	case cl == nil || cl.address != mapped.Address || !cl.alive && cl.img.owner != cl.address: // a stop has done it
	case t.h.faulty(unmountFails) || !t.h.flush(processOf(ctx)):
		return errors.New("the mapper did not exit cleanly")
	default:
		cl.close()
	}
	return nil
}

// RollBack implements activate.Mapper. It does the work of the rollback helper.
func (t parts) RollBack(ctx context.Context, plan helper.Plan, approve func(string) error, progress func()) error {
	p, s := processOf(ctx), spanOf(ctx)
	if !p.w.net.reachesCeph(t.a.n) {
		p.sleep(cephTimeout)
		return broken(fault.CodeCephAway, "Ceph does not answer")
	}
	var cl *client
	var err error
	if plan.Volume.Spec.LUN == "" {
		cl = p.w.ceph.open(t.a.n, p.w.image(plan.Service), plan.Epoch)
		t.h.client = cl
		err = t.acquire(p, s)
	} else if cl, err = t.takeLUN(p, s, plan); err != nil {
		return err
	}
	if err == nil {
		err = approve(cl.address)
	}
	if err == nil {
		_, err = rollback.Carry(ctx, openImage{p: p, s: s, img: cl.img, cl: cl, progress: func(int) { progress() }})
	}
	switch {
	case t.h.client != cl: // a stop has ended it
	case cl.cut:
		cl.vanish()
	default:
		cl.close()
	}
	return err
}

// Attach implements activate.Disk. It is not called, because the mapping is a device itself.
func (parts) Attach(context.Context, string) (activate.Loop, error) { return nil, errDevice }

// Check implements activate.Disk.
func (t parts) Check(ctx context.Context, _, _ string) error {
	p := processOf(ctx)
	p.sleep(p.w.between(10*time.Millisecond, 100*time.Millisecond))
	return t.h.readJournal()
}

// Mount implements activate.Disk.
func (t parts) Mount(ctx context.Context, _, _, _ string) error {
	p := processOf(ctx)
	p.sleep(p.w.between(10*time.Millisecond, 100*time.Millisecond))
	if t.h.faulty(mountFails) {
		return errDevice
	}
	return t.h.mount()
}

// Grow implements activate.Disk.
func (t parts) Grow(context.Context, string, string, string) error {
	if cl := t.h.client; cl != nil && cl.alive && !cl.cut {
		cl.img.fs = cl.img.size
	}
	return nil
}

// Unmount implements activate.Disk. Processes that a failed start left keep the volume busy.
func (t parts) Unmount(ctx context.Context, _ string) error {
	if t.h.mounted && (t.h.running || t.a.n.wrong.unmount || t.h.faulty(unmountFails) || !t.h.flush(processOf(ctx))) {
		return errors.New("unmount: device or resource busy")
	}
	t.h.mounted = false
	return nil
}

// Full implements activate.Disk.
func (parts) Full(context.Context, string) bool { return false }

// Carries implements activate.Disk.
func (t parts) Carries(context.Context, string, release.Record) error {
	if !t.h.mounted {
		return errors.New("nothing is mounted there")
	}
	return nil
}

// Start implements activate.Container. Its init runs at once, and LXC reports it a moment later.
func (t parts) Start(ctx context.Context, plan helper.Plan) (init release.Process, haltSignal int, err error) {
	p := processOf(ctx)
	if cl := t.h.client; cl != nil && cl.alive && !cl.cut {
		p.w.cloud.closeGate(cl.img, plan.Container.SSHGate)
	}
	if t.a.n.wrong.container.failing {
		if p.w.chance(0.5) { // some of its processes run, and its init is not known
			t.h.start()
			t.h.withoutInit = true
		}
		return init, 0, broken(fault.CodeContainerStart, "the container's start failed half way")
	}
	t.h.start()
	turn := t.h.turn
	if t.h.faulty(runFails) {
		p.w.on(t.a.n, 500*time.Millisecond, func() {
			if t.h.turn == turn {
				t.h.exit()
			}
		})
	}
	p.sleep(p.w.between(50*time.Millisecond, 300*time.Millisecond))
	if !t.h.running || t.h.turn != turn {
		return init, 0, broken(fault.CodeContainerStart, "the container's init exited immediately")
	}
	return release.Process{PID: int(turn)}, 0, nil
}

// Kill implements activate.Container.
func (t parts) Kill(ctx context.Context, init release.Process) error {
	for t.h.running && t.h.turn == uint64(init.PID) {
		if !t.h.undying() {
			t.h.exit()
		} else if err := ctx.Err(); err != nil {
			return err
		}
		processOf(ctx).sleep(10 * time.Millisecond)
	}
	return nil
}

// Report implements activate.Caller.
func (t parts) Report(step helper.Progress) error {
	t.a.progress <- step
	t.a.d.stir()
	return nil
}

// AwaitGo implements activate.Caller.
func (t parts) AwaitGo(ctx context.Context) error {
	p := processOf(ctx)
	p.await(spanOf(ctx).ends(p.w.now+forever)-p.w.now, func() bool { return t.a.goes || ctx.Err() != nil })
	if !t.a.goes {
		return context.DeadlineExceeded
	}
	return nil
}

package restart

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/hoststate"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/storagefence"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file decides when a host gets a storage fence, and for which VMs the host then counts as off.

// StorageFencer cuts hosts off from Ceph. storagefence.Fencer implements it.
type StorageFencer interface {
	Fence(context.Context, storagefence.Request) opennebula.FenceObstacle
	Verify(context.Context, core.NodeName, []storagefence.VM) error
}

const (
	// The pause after a storage fence that was refused or has failed doubles from the first to the last.
	firstStoragePause = 2 * time.Second
	lastStoragePause  = 20 * time.Second
	// verifiedFor is how long after a check of the blocklist VMs start without another one.
	verifiedFor = 10 * time.Second
	// pluggedInTime is how long a host that is cut off may boot after its BMC has returned. Then it counts as hanging.
	pluggedInTime = 5 * time.Minute
)

// storageAttempt is the newest attempt to cut off a machine during its current silence.
type storageAttempt struct {
	bmcOnSince time.Time // zero: its BMC does not report on

	mu         sync.Mutex
	isRunning  bool
	obstacle   opennebula.FenceObstacle
	next       time.Time
	pause      time.Duration
	verifiedAt time.Time
}

func (f *fenceRequester) storageAttemptOf(machine core.NodeName) *storageAttempt {
	if f.storage[machine] == nil {
		f.storage[machine] = &storageAttempt{}
	}
	return f.storage[machine]
}

func (a *storageAttempt) isDue(now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !a.isRunning && !now.Before(a.next)
}

func (a *storageAttempt) lastObstacle() opennebula.FenceObstacle {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.obstacle
}

// finish records the result of an attempt.
func (a *storageAttempt) finish(obstacle opennebula.FenceObstacle, now time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isRunning = false
	a.obstacle = obstacle
	if obstacle.Exists() {
		a.pause = min(max(2*a.pause, firstStoragePause), lastStoragePause)
	} else {
		a.pause = watchPause // a pass that is under way has not seen the result
		a.verifiedAt = now
	}
	a.next = now.Add(a.pause)
}

func (a *storageAttempt) isUnderWay() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.isRunning
}

// lacksDevice reports whether a machine is silent and its fence devices have failed, so that only a storage fence can help.
func (f *fenceRequester) lacksDevice(state *core.State, m hoststate.Machine) bool {
	if f.StorageFencer == nil || m.State != hoststate.Silent {
		return false
	}
	spec := state.Spec.Machine(m.Name)
	hasNoDevice := spec != nil && spec.BMC == nil
	return (hasNoDevice || m.BMC.Failure != "") && !opennebula.ServiceFenceObstacle(state, f.Service).Exists()
}

// storageFenceWait returns the wait of the gate for a storage fence.
func (f *fenceRequester) storageFenceWait(state *core.State, l *loss) core.Verdict {
	return core.Patience(state, f.view, f.viewAt, f.intervention(core.StorageFenceForVMs, l))
}

// needsStorageFence reports whether a machine lacks a fence device, and its wait has almost expired. The checks for signs of
// life use the remaining time.
func (f *fenceRequester) needsStorageFence(state *core.State, l *loss) bool {
	return f.lacksDevice(state, l.machine) && f.storageFenceWait(state, l).Until.Sub(f.viewAt) <= LoginAhead
}

// forgetReturnedMachines drops the attempts for the machines that send heartbeats again.
func (f *fenceRequester) forgetReturnedMachines(machines []hoststate.Machine) {
	for _, m := range machines {
		if m.Physical().State == hoststate.Up && !m.IsCutOff() {
			delete(f.storage, m.Name)
		}
	}
}

func (f *fenceRequester) anyNeedsStorageFence(state *core.State, machines []hoststate.Machine) bool {
	return slices.ContainsFunc(machines, func(m hoststate.Machine) bool { return f.needsStorageFence(state, &loss{machine: m}) })
}

// requestStorageFences begins the fences that are due, and extends those that lack a VM. They run in the background.
func (f *fenceRequester) requestStorageFences(ctx context.Context, state *core.State, s *decide.Inventory, losses []*loss, p decide.Plan) error {
	for _, h := range s.Hosts {
		l := &loss{machine: h.Machine, host: h}
		if at := slices.IndexFunc(losses, func(l *loss) bool { return l.host == h }); at >= 0 {
			l = losses[at]
		}
		isNeeded := f.needsStorageFence(state, l) || (f.StorageFencer != nil && h.Machine.IsCutOff())
		if !isNeeded || !h.HasLibvirt() || !f.storageAttemptOf(h.Machine.Name).isDue(s.Now) {
			continue
		}
		if err := f.requestStorageFence(ctx, state, s, l, p); err != nil {
			return err
		}
	}
	return nil
}

func (f *fenceRequester) requestStorageFence(ctx context.Context, state *core.State, s *decide.Inventory, l *loss, p decide.Plan) error {
	m := l.host.Machine
	vms, err := f.vmsToFence(ctx, s, l, p)
	if err != nil {
		return err
	}
	var movable []int
	for _, vm := range vms {
		if vm.CanMove {
			movable = append(movable, vm.ID)
		}
	}
	if len(movable) == 0 {
		return nil
	}
	request := storagefence.Request{Machine: m.Name, Heard: m.Heard, VMs: vms}
	if m.IsCutOff() {
		f.beginStorageFence(request)
		return nil
	}
	// A fence also takes their disks from the VMs that can't move, so at least one VM must gain from it.
	gains, err := f.gainsFromFence(ctx, s, l.host, movable)
	if err != nil {
		return err
	}
	i := f.intervention(core.StorageFenceForVMs, l)
	i.NoGain = !gains
	verdict := f.verdict(state, i)
	if verdict.Rule != core.RuleUnchecked && !verdict.Waits() {
		f.storageAttemptOf(m.Name).finish(opennebula.ObstacleOfVerdict(verdict), s.Now)
		return nil
	}
	request.Due = verdict.Until
	request.Wait = f.storageFenceWait(state, l).Reason
	f.beginStorageFence(request)
	return nil
}

// vmsToFence returns the VMs that may have a process on a host, without those that its fence has dealt with.
func (f *fenceRequester) vmsToFence(ctx context.Context, s *decide.Inventory, l *loss, p decide.Plan) ([]storagefence.VM, error) {
	h := l.host
	isUnread := func(vm oned.VM) bool {
		_, isRead := s.Details[vm.ID]
		mayBeThere := vm.HostID == h.ID || vmstate.OfListed(vm).Phase == vmstate.Migrating
		return !isRead && vm.State == oned.StateActive && mayBeThere
	}
	if err := f.reader.readDetails(ctx, s, isUnread); err != nil {
		return nil, err
	}
	ids := s.ActiveOn(h)
	for vm := range p {
		if mayRunOn(s.Details[vm], h) {
			ids = append(ids, vm)
		}
	}
	var vms []storagefence.VM
	for _, vm := range opennebula.SortedSet(ids) {
		isDealtWith := h.Machine.IsCutOff() && (h.Machine.Fence.Covers(vm) || slices.Contains(h.Machine.Fence.Foreign, vm))
		if !isDealtWith {
			one := fenceVM(s, vm, h)
			one.EndedWithBoot = l.hasEndedWithBoot(s, s.Details[vm])
			vms = append(vms, one)
		}
	}
	return vms, nil
}

// hasEndedWithBoot reports whether the loss is a reboot, and the VM was last started before it (I3).
func (l *loss) hasEndedWithBoot(s *decide.Inventory, d oned.Details) bool {
	isIdle := d.State == oned.StateActive && (d.LCM == oned.LCMRunning || d.LCM == oned.LCMUnknown)
	return l.Booted && isIdle && vmstate.RunsSince(d, d.Last()).Before(s.EarliestWall(l.Times.Heard))
}

// mayRunOn reports whether the history of a VM allows that it has a process on the host.
func mayRunOn(d oned.Details, h *decide.Host) bool {
	for _, possible := range vmstate.PossibleCopies(d) {
		if possible.HostID == h.ID {
			return true
		}
	}
	return d.Last().HostID == h.ID
}

// machinesOf returns the machines on which a VM may have a process now, and all machines of its history.
func machinesOf(s *decide.Inventory, d oned.Details) (mayRun, ran []core.NodeName) {
	for _, h := range s.Hosts {
		isSource := vmstate.Of(d).Phase == vmstate.Migrating && vmstate.Previous(d).HostID == h.ID
		if isSource || mayRunOn(d, h) {
			mayRun = append(mayRun, h.Machine.Name)
		}
		if slices.ContainsFunc(d.Placements, func(p oned.Placement) bool { return p.HostID == h.ID }) {
			ran = append(ran, h.Machine.Name)
		}
	}
	return mayRun, ran
}

func fenceVM(s *decide.Inventory, vm int, h *decide.Host) storagefence.VM {
	d := s.Details[vm]
	mayRun, ran := machinesOf(s, d)
	return storagefence.VM{
		ID: vm, Images: d.Needs.WritableImages(), MayRunOn: mayRun, RanOn: ran,
		CanMove: s.UncutWrites(vm, h) == "" && vmstate.Obstacle(d, h.Offer, s.Storage.For(vm)) == "",
		IsNew:   vmstate.Of(d).Phase == vmstate.Preparing && !vmstate.HasEverRun(d),
	}
}

func (f *fenceRequester) beginStorageFence(request storagefence.Request) {
	attempt := f.storageAttemptOf(request.Machine)
	attempt.mu.Lock()
	defer attempt.mu.Unlock()
	attempt.isRunning = true
	f.fencing.Go(f.running, func(ctx context.Context) {
		obstacle := f.StorageFencer.Fence(ctx, request)
		if obstacle.Exists() && obstacle != attempt.lastObstacle() && ctx.Err() == nil {
			f.Log.Warn("a silent host is not cut off from Ceph", "service", string(f.Service), "host", string(request.Machine), "cause", obstacle.Text())
		}
		attempt.finish(obstacle, clock.Now(ctx))
	})
}

// storageObstacle returns why a silent machine has no storage fence. isPending means that the first attempt has not
// finished. Both are empty if none of its VMs would gain from one.
func (f *fenceRequester) storageObstacle(state *core.State, machine core.NodeName) (obstacle opennebula.FenceObstacle, isPending bool) {
	if f.StorageFencer == nil {
		return opennebula.FenceObstacle{}, false
	}
	if ofService := opennebula.ServiceFenceObstacle(state, f.Service); ofService.Exists() {
		return ofService, false
	}
	attempt := f.storageAttemptOf(machine)
	attempt.mu.Lock()
	defer attempt.mu.Unlock()
	hasJustSucceeded := !attempt.verifiedAt.IsZero() && clock.Since(f.running, attempt.verifiedAt) < verifiedFor
	return attempt.obstacle, !attempt.obstacle.Exists() && (attempt.isRunning || hasJustSucceeded)
}

// fenceCutOffHost tries to get a proof for the VMs that a storage fence does not cover, once the host's BMC responds again.
func (f *fenceRequester) fenceCutOffHost(ctx context.Context, state *core.State, s *decide.Inventory, l *loss) {
	m, attempt := l.machine, f.storageAttemptOf(l.machine.Name)
	if obstacle := attempt.lastObstacle(); obstacle.Exists() && len(l.Pending) > 0 {
		l.Obstacle = fmt.Sprintf("keepone can't confirm that %s is cut off from Ceph: %s", m.Name, obstacle.Text())
		l.Advice = "Check `ceph status`. keepone tries again"
	}
	if !m.BMC.On {
		attempt.bmcOnSince = time.Time{}
	} else if attempt.bmcOnSince.IsZero() {
		attempt.bmcOnSince = s.Now
	}
	hangs := m.BMC.On && s.Now.Sub(attempt.bmcOnSince) >= pluggedInTime
	needsProof := slices.ContainsFunc(l.Waits, func(w opennebula.Wait) bool { return w.For == opennebula.ForProof })
	isHostOff := m.BMC.Off && !m.IsNode // the leader commits the proof of a node that is off
	switch {
	case needsProof && isHostOff:
		l.Obstacle = f.requestFence(ctx, l)
	case needsProof && hangs:
		f.powerOffIfAllowed(ctx, state, s, l, l.Pending)
	}
}

// verifyStorageFences withdraws the command of each VM that is about to start, and whose old host may no longer be on the
// blocklist (I3). An operator may have cleared the blocklist while the VM was waiting.
func (f *fenceRequester) verifyStorageFences(ctx context.Context, s *decide.Inventory, p decide.Plan) {
	for _, h := range s.Hosts {
		if !h.Machine.IsCutOff() {
			continue
		}
		var starting []storagefence.VM
		for _, vm := range s.InOrder(p) {
			if p[vm].Command.Starts() && h.Machine.Fence.Covers(vm) {
				starting = append(starting, fenceVM(s, vm, h))
			}
		}
		if len(starting) == 0 || f.isVerified(ctx, h.Machine.Name, starting) {
			continue
		}
		for _, vm := range starting {
			p[vm.ID] = decide.Decision{}
		}
	}
}

func (f *fenceRequester) isVerified(ctx context.Context, machine core.NodeName, vms []storagefence.VM) bool {
	attempt := f.storageAttemptOf(machine)
	attempt.mu.Lock()
	isRecent := clock.Since(ctx, attempt.verifiedAt) < verifiedFor
	attempt.mu.Unlock()
	if isRecent || f.StorageFencer == nil || !attempt.isDue(clock.Now(ctx)) {
		return isRecent
	}
	var obstacle opennebula.FenceObstacle
	if err := f.StorageFencer.Verify(ctx, machine, vms); err != nil {
		obstacle = opennebula.FenceObstacle{Kind: opennebula.FenceFailed, Detail: core.Truncate(err.Error(), decide.MaxReason)}
	}
	attempt.finish(obstacle, clock.Now(ctx))
	return !obstacle.Exists()
}

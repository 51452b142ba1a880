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
	// resumeTime is how long before a host's last heartbeat a start may have begun that its storage fence has broken.
	resumeTime = 30 * time.Second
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

func (r *Restarter) storageAttemptOf(machine core.NodeName) *storageAttempt {
	if r.storage[machine] == nil {
		r.storage[machine] = &storageAttempt{}
	}
	return r.storage[machine]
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
func (r *Restarter) lacksDevice(state *core.State, m hoststate.Machine) bool {
	if r.StorageFencer == nil || m.State != hoststate.Silent {
		return false
	}
	spec := state.Spec.Machine(m.Name)
	hasNoDevice := spec != nil && spec.BMC == nil
	return (hasNoDevice || m.BMC.Failure != "") && !opennebula.ServiceFenceObstacle(state, r.Service).Exists()
}

// storageFenceWait returns the wait of the gate for a storage fence.
func (r *Restarter) storageFenceWait(state *core.State, l *loss) core.Verdict {
	return core.Patience(state, r.view, r.viewAt, r.intervention(core.StorageFenceForVMs, l))
}

// needsStorageFence reports whether a machine lacks a fence device, and its wait has almost expired. The checks for signs of
// life use the remaining time.
func (r *Restarter) needsStorageFence(state *core.State, l *loss) bool {
	return r.lacksDevice(state, l.machine) && r.storageFenceWait(state, l).Until.Sub(r.viewAt) <= LoginAhead
}

// anyNeedsStorageFence reports whether a machine needs a storage fence. It also forgets the attempts for the machines that
// send heartbeats again.
func (r *Restarter) anyNeedsStorageFence(state *core.State, machines []hoststate.Machine) bool {
	for _, m := range machines {
		if m.Physical().State == hoststate.Up && !m.IsCutOff() {
			delete(r.storage, m.Name)
		}
	}
	return slices.ContainsFunc(machines, func(m hoststate.Machine) bool { return r.needsStorageFence(state, &loss{machine: m}) })
}

// requestStorageFences begins the fences that are due, and extends those that lack a VM. They run in the background.
func (r *Restarter) requestStorageFences(ctx context.Context, state *core.State, s *inventory, losses []*loss, p plan) error {
	for _, h := range s.hosts {
		l := &loss{machine: h.machine, host: h}
		if at := slices.IndexFunc(losses, func(l *loss) bool { return l.host == h }); at >= 0 {
			l = losses[at]
		}
		isNeeded := r.needsStorageFence(state, l) || (r.StorageFencer != nil && h.machine.IsCutOff())
		if !isNeeded || !h.HasLibvirt() || !r.storageAttemptOf(h.machine.Name).isDue(s.now) {
			continue
		}
		if err := r.requestStorageFence(ctx, state, s, l, p); err != nil {
			return err
		}
	}
	return nil
}

func (r *Restarter) requestStorageFence(ctx context.Context, state *core.State, s *inventory, l *loss, p plan) error {
	m := l.host.machine
	vms, err := r.vmsToFence(ctx, s, l, p)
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
		r.beginStorageFence(request)
		return nil
	}
	// A fence also takes their disks from the VMs that can't move, so at least one VM must gain from it.
	gains, err := r.gainsFromFence(ctx, s, l.host, movable)
	if err != nil {
		return err
	}
	i := r.intervention(core.StorageFenceForVMs, l)
	i.NoGain = !gains
	verdict := r.verdict(state, i)
	if verdict.Rule != core.RuleUnchecked && !verdict.Waits() {
		r.storageAttemptOf(m.Name).finish(opennebula.ObstacleOfVerdict(verdict), s.now)
		return nil
	}
	request.Due = verdict.Until
	request.Wait = r.storageFenceWait(state, l).Reason
	r.beginStorageFence(request)
	return nil
}

// vmsToFence returns the VMs that may have a process on a host, without those that its fence has dealt with.
func (r *Restarter) vmsToFence(ctx context.Context, s *inventory, l *loss, p plan) ([]storagefence.VM, error) {
	h := l.host
	isUnread := func(vm oned.VM) bool {
		_, isRead := s.Details[vm.ID]
		mayBeThere := vm.HostID == h.ID || vmstate.OfListed(vm).Phase == vmstate.Migrating
		return !isRead && vm.State == oned.StateActive && mayBeThere
	}
	if err := r.readDetails(ctx, s, isUnread); err != nil {
		return nil, err
	}
	ids := s.activeOn(h)
	for vm := range p {
		if mayRunOn(s.Details[vm], h) {
			ids = append(ids, vm)
		}
	}
	var vms []storagefence.VM
	for _, vm := range opennebula.SortedSet(ids) {
		isDealtWith := h.machine.IsCutOff() && (h.machine.Fence.Covers(vm) || slices.Contains(h.machine.Fence.Foreign, vm))
		if !isDealtWith {
			one := s.fenceVM(vm, h)
			one.EndedWithBoot = l.hasEndedWithBoot(s, s.Details[vm])
			vms = append(vms, one)
		}
	}
	return vms, nil
}

// hasEndedWithBoot reports whether the loss is a reboot, and the VM was last started before it (I3).
func (l *loss) hasEndedWithBoot(s *inventory, d oned.Details) bool {
	isIdle := d.State == oned.StateActive && (d.LCM == oned.LCMRunning || d.LCM == oned.LCMUnknown)
	return l.Booted && isIdle && vmstate.RunsSince(d, d.Last()).Before(s.earliestWall(l.Times.Heard))
}

// mayRunOn reports whether the history of a VM allows that it has a process on the host.
func mayRunOn(d oned.Details, h *host) bool {
	for _, possible := range vmstate.PossibleCopies(d) {
		if possible.HostID == h.ID {
			return true
		}
	}
	return d.Last().HostID == h.ID
}

// machinesOf returns the machines on which a VM may have a process now, and all machines of its history.
func (s *inventory) machinesOf(d oned.Details) (mayRun, ran []core.NodeName) {
	for _, h := range s.hosts {
		isSource := vmstate.Of(d).Phase == vmstate.Migrating && vmstate.Previous(d).HostID == h.ID
		if isSource || mayRunOn(d, h) {
			mayRun = append(mayRun, h.machine.Name)
		}
		if slices.ContainsFunc(d.Placements, func(p oned.Placement) bool { return p.HostID == h.ID }) {
			ran = append(ran, h.machine.Name)
		}
	}
	return mayRun, ran
}

func (s *inventory) fenceVM(vm int, h *host) storagefence.VM {
	d := s.Details[vm]
	mayRun, ran := s.machinesOf(d)
	return storagefence.VM{
		ID: vm, Images: d.Needs.WritableImages(), MayRunOn: mayRun, RanOn: ran,
		CanMove: s.uncutWrites(vm, h) == "" && vmstate.Obstacle(d, h.Offer, s.Storage.For(vm)) == "",
		IsNew:   vmstate.Of(d).Phase == vmstate.Preparing && !vmstate.HasEverRun(d),
	}
}

func (r *Restarter) beginStorageFence(request storagefence.Request) {
	attempt := r.storageAttemptOf(request.Machine)
	attempt.mu.Lock()
	defer attempt.mu.Unlock()
	attempt.isRunning = true
	r.fencing.Go(r.running, func(ctx context.Context) {
		obstacle := r.StorageFencer.Fence(ctx, request)
		if obstacle.Exists() && obstacle != attempt.lastObstacle() && ctx.Err() == nil {
			r.Log.Warn("a silent host is not cut off from Ceph", "service", string(r.Service), "host", string(request.Machine), "cause", obstacle.Text())
		}
		attempt.finish(obstacle, clock.Now(ctx))
	})
}

// storageObstacle returns why a silent machine has no storage fence. isPending means that the first attempt has not
// finished. Both are empty if none of its VMs would gain from one.
func (r *Restarter) storageObstacle(state *core.State, machine core.NodeName) (obstacle opennebula.FenceObstacle, isPending bool) {
	if r.StorageFencer == nil {
		return opennebula.FenceObstacle{}, false
	}
	if ofService := opennebula.ServiceFenceObstacle(state, r.Service); ofService.Exists() {
		return ofService, false
	}
	attempt := r.storageAttemptOf(machine)
	attempt.mu.Lock()
	defer attempt.mu.Unlock()
	hasJustSucceeded := !attempt.verifiedAt.IsZero() && clock.Since(r.running, attempt.verifiedAt) < verifiedFor
	return attempt.obstacle, !attempt.obstacle.Exists() && (attempt.isRunning || hasJustSucceeded)
}

// fenceCutOffHost tries to get a proof for the VMs that a storage fence does not cover, once the host's BMC responds again.
func (r *Restarter) fenceCutOffHost(ctx context.Context, state *core.State, s *inventory, l *loss) {
	m, attempt := l.machine, r.storageAttemptOf(l.machine.Name)
	if obstacle := attempt.lastObstacle(); obstacle.Exists() && len(l.Pending) > 0 {
		l.Obstacle = fmt.Sprintf("keepone can't confirm that %s is cut off from Ceph: %s", m.Name, obstacle.Text())
		l.Advice = "Check `ceph status`. keepone tries again"
	}
	if !m.BMC.On {
		attempt.bmcOnSince = time.Time{}
	} else if attempt.bmcOnSince.IsZero() {
		attempt.bmcOnSince = s.now
	}
	hangs := m.BMC.On && s.now.Sub(attempt.bmcOnSince) >= pluggedInTime
	needsProof := slices.ContainsFunc(l.Waits, func(w opennebula.Wait) bool { return w.For == opennebula.ForProof })
	isHostOff := m.BMC.Off && !m.IsNode // the leader commits the proof of a node that is off
	switch {
	case needsProof && isHostOff:
		l.Obstacle = r.requestFence(ctx, l)
	case needsProof && hangs:
		r.powerOffIfAllowed(ctx, state, s, l, l.Pending)
	}
}

// verifyStorageFences withdraws the command of each VM that is about to start, and whose old host may no longer be on the
// blocklist (I3). An operator may have cleared the blocklist while the VM was waiting.
func (r *Restarter) verifyStorageFences(ctx context.Context, s *inventory, p plan) {
	for _, h := range s.hosts {
		if !h.machine.IsCutOff() {
			continue
		}
		var starting []storagefence.VM
		for _, vm := range s.inOrder(p) {
			if p[vm].command.Starts() && h.machine.Fence.Covers(vm) {
				starting = append(starting, s.fenceVM(vm, h))
			}
		}
		if len(starting) == 0 || r.isVerified(ctx, h.machine.Name, starting) {
			continue
		}
		for _, vm := range starting {
			p[vm.ID] = decision{}
		}
	}
}

func (r *Restarter) isVerified(ctx context.Context, machine core.NodeName, vms []storagefence.VM) bool {
	attempt := r.storageAttemptOf(machine)
	attempt.mu.Lock()
	isRecent := clock.Since(ctx, attempt.verifiedAt) < verifiedFor
	attempt.mu.Unlock()
	if isRecent || r.StorageFencer == nil || !attempt.isDue(clock.Now(ctx)) {
		return isRecent
	}
	var obstacle opennebula.FenceObstacle
	if err := r.StorageFencer.Verify(ctx, machine, vms); err != nil {
		obstacle = opennebula.FenceObstacle{Kind: opennebula.FenceFailed, Detail: core.Truncate(err.Error(), maxReason)}
	}
	attempt.finish(obstacle, clock.Now(ctx))
	return !obstacle.Exists()
}

// noAction is the action of a placement that no operation has closed.
const noAction oned.Action = 0

// hasFailedToResume reports whether a VM is powered off because its start has failed, which OpenNebula does not record as an
// action. A start fails if it continues on a host that is back and still cut off.
func hasFailedToResume(d oned.Details) bool {
	// After any other action, the last placement may belong to an operation on a VM that is off.
	beforeStart := []oned.Action{noAction, oned.ActionPoweroff, oned.ActionPoweroffHard, oned.ActionMonitor}
	return d.Last().Action == noAction && slices.Contains(beforeStart, vmstate.Previous(d).Action)
}

// hostFor returns a host as it counts for one VM. A host that is cut off from Ceph is only silent for a VM that the fence
// does not cover (I3).
func (s *inventory) hostFor(vm, id int) *host {
	h := s.host(id)
	if !h.machine.IsCutOff() || (h.machine.Fence.Covers(vm) && s.uncutWrites(vm, h) == "") {
		return h
	}
	silent := *h
	silent.machine = h.machine.Physical()
	silent.machine.State = hoststate.Silent // even if it sends heartbeats, because nothing can start there
	return &silent
}

// host hides inventory.host from the policy, which must not take a storage fence for a proof of the whole machine.
func (c vmCase) host(id int) *host { return c.hostFor(c.id, id) }

// waitForOwnHost returns the decision for a VM whose host is neither up, nor off for this VM.
func (c vmCase) waitForOwnHost() decision {
	machine := c.inventory.host(c.own.ID).machine
	obstacle := vmstate.Obstacle(c.details, c.own.Offer, c.Storage.For(c.id))
	uncut := c.uncutWrites(c.id, c.own)
	switch {
	case machine.IsBeingReleased():
		return waitFor(opennebula.ForHost, "%s is back, and is still cut off from Ceph", c.own.Name)
	case !machine.IsCutOff():
		return waitFor(opennebula.ForHost, "%s sends no heartbeats and is not proven off", c.own.Name)
	case obstacle != "":
		return waitFor(opennebula.ForHost, "%s", obstacle)
	case slices.Contains(machine.Fence.Missed, c.id):
		return waitFor(opennebula.ForProof, "it may still run on %s, and reach Ceph from an address that is not blocked", c.own.Name)
	case uncut != "":
		return waitFor(opennebula.ForProof, "it may still run on %s, and %s", c.own.Name, uncut)
	case slices.Contains(machine.Fence.Foreign, c.id):
		return waitFor(opennebula.ForProof, "it may still run on %s, and its data is not all on keepone's Ceph cluster", c.own.Name)
	}
	return decision{} // the fence is being extended to this VM
}

package drain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// This file starts the migrations of a drain. keepone chooses the hosts itself, because OpenNebula's scheduler suspends
// each VM unless LIVE_RESCHEDS is set, and with that setting it no longer restarts the pinned VMs of a lost host.
// The scheduler gets only the VMs that can't migrate live.

const (
	// liveAtOnce is how many VMs leave a node at the same time. They share its network.
	liveAtOnce = 2
	// plannedAtOnce limits the VMs that are read in one round.
	plannedAtOnce = 8
	// returnTimeout is how long VMs wait for a host that OpenNebula does not monitor yet.
	returnTimeout = 3 * time.Minute
	// reschedEvery is the interval between two requests to the scheduler for one VM.
	reschedEvery = time.Minute
)

// liveState is how far the attempt to migrate a VM live has come.
type liveState int

const (
	liveDue        liveState = iota
	liveStarted              // OpenNebula has accepted the migration, or has not responded
	liveImpossible           // the VM is left to the scheduler
)

// migrate starts the next migrations.
func (e *evacuation) migrate(ctx context.Context, leaving []leavingVM, say func(string)) {
	var due []leavingVM
	free := liveAtOnce
	for _, g := range leaving {
		e.noteOldMessage(ctx, g.ID)
		isReady := g.LCM == oned.LCMRunning && !g.Resched
		switch {
		case g.moving && e.live[g.ID] == liveStarted:
			free--
		case !isReady:
		case g.isHeldByLock() && e.live[g.ID] != liveImpossible:
			if clock.Since(ctx, e.asked[g.ID]) >= reschedEvery {
				due = append(due, g)
			}
		case e.live[g.ID] == liveDue:
			due = append(due, g)
		case e.live[g.ID] == liveStarted:
			e.leaveToScheduler(ctx, g, fmt.Sprintf("the attempt has failed, see `onevm show %d`", g.ID), say)
		default:
			e.resched(ctx, g)
		}
	}
	if free <= 0 || len(due) == 0 {
		return
	}
	// VMs that wait for a host must not keep the others from being read.
	slices.SortStableFunc(due, func(a, b leavingVM) int { return e.planned[a.ID].Compare(e.planned[b.ID]) })
	due = due[:min(len(due), plannedAtOnce)]
	targets, err := e.findTargets(ctx, due)
	if err != nil {
		e.server.Log.Warn("find hosts for virtual machines", "node", string(e.node), "err", err)
		return
	}
	for _, g := range due {
		e.planned[g.ID] = clock.Now(ctx)
		target, isHere := targets[g.ID]
		delete(e.blocked, g.ID)
		switch {
		case !isHere, target.IsBusy:
		case target.MayAppear && clock.Since(ctx, e.progress) < returnTimeout:
		case target.IsByGroup:
			e.blocked[g.ID] = target.Reason + ". Relax the group's rules, set KEEPONE_SOFT = yes in it, or shut the VM down"
		case target.Reason != "":
			e.leaveToScheduler(ctx, g, target.Reason, say)
		case g.isHeldByLock(): // only OpenNebula knows whether the lock applies to keepone
			e.asked[g.ID] = clock.Now(ctx)
			if e.migrateLive(ctx, g, target) != nil {
				e.live[g.ID] = liveDue // for when an operator has unlocked it
			}
		case free > 0:
			free--
			_ = e.migrateLive(ctx, g, target) // the next round finds the VM still running here
		}
	}
}

func (e *evacuation) findTargets(ctx context.Context, leaving []leavingVM) (map[int]restart.LiveTarget, error) {
	var ids []int
	for _, g := range leaving {
		ids = append(ids, g.ID)
	}
	spec := e.server.Cluster.State().Spec
	return restart.LiveTargets(ctx, e.client, &spec, e.host.ID, ids)
}

// migrateLive starts one migration, and logs a refusal.
func (e *evacuation) migrateLive(ctx context.Context, g leavingVM, target restart.LiveTarget) error {
	isSent, err := migrateIfRunning(ctx, e.client, g.ID, target)
	if isSent {
		e.live[g.ID] = liveStarted
		e.targets[g.ID] = target
	}
	if isSent && err != nil {
		e.server.Log.Warn("migrate a virtual machine live", "vm", g.ID, "node", string(e.node), "host", target.Host, "err", err)
	}
	return err
}

// migrateIfRunning starts a live migration, unless the VM has left its host or the state RUNNING since the target was chosen.
func migrateIfRunning(ctx context.Context, client *oned.Client, vm int, target restart.LiveTarget) (isSent bool, err error) {
	// I3: OpenNebula would start a VM a second time that has become UNKNOWN since it was listed.
	now, err := client.Details(ctx, vm)
	isRunning := now.State == oned.StateActive && now.LCM == oned.LCMRunning
	if err != nil || !isRunning || now.Last().Host != target.From {
		return false, err
	}
	return true, client.MigrateLive(ctx, vm, target.Host)
}

// noteDisplaced records the VMs that have left the node, for `keepone vm return`. After a failure the next round tries again.
func (e *evacuation) noteDisplaced(ctx context.Context, leaving []leavingVM) {
	gone := maps.Clone(e.targets)
	for _, g := range leaving {
		delete(gone, g.ID)
	}
	if len(gone) == 0 {
		return
	}
	err := e.server.CommitChange(ctx, opennebula.ChangeDisplaced(e.service, func(all opennebula.Displacements) {
		for vm, target := range gone {
			all.NoteMove(vm, e.host.Name, target.HostName, target.BreaksSoftRule)
		}
	}))
	if err != nil {
		e.server.Log.Warn("record the virtual machines that have left a node", "node", string(e.node), "err", err)
		return
	}
	maps.DeleteFunc(e.targets, func(vm int, _ restart.LiveTarget) bool { _, isGone := gone[vm]; return isGone })
}

// leaveToScheduler tells the operator why a VM does not migrate live, and asks the scheduler to move it.
func (e *evacuation) leaveToScheduler(ctx context.Context, g leavingVM, why string, say func(string)) {
	if e.live[g.ID] == liveStarted {
		delete(e.oldMessage, g.ID) // the error of that attempt does not mean that the VM is stuck
		e.noteOldMessage(ctx, g.ID)
	}
	e.live[g.ID] = liveImpossible
	e.targets[g.ID] = restart.LiveTarget{}
	e.server.Log.Info("a virtual machine can't migrate live", "vm", g.ID, "node", string(e.node), "reason", why)
	say(fmt.Sprintf("%s can't migrate live: %s. OpenNebula's scheduler gets it, and may pause it for the move", g.Name, why))
	e.resched(ctx, g)
}

// resched asks the scheduler to move a VM. It repeats the request if a migration has failed.
func (e *evacuation) resched(ctx context.Context, g leavingVM) {
	if clock.Since(ctx, e.asked[g.ID]) < reschedEvery {
		return
	}
	e.asked[g.ID] = clock.Now(ctx)
	if err := e.client.Act(ctx, g.ID, "resched"); err != nil {
		e.server.Log.Warn("migrate a virtual machine", "vm", g.ID, "node", string(e.node), "err", err)
	}
}

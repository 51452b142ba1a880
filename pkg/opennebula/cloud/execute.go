package cloud

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// API is the part of OpenNebula's API that commands need. *oned.Client implements it.
type API interface {
	Details(ctx context.Context, vm int) (oned.Details, error)
	ReportRunning(ctx context.Context, host, vm int, deployID string) error
	Migrate(ctx context.Context, vm, host int) error
	Recover(ctx context.Context, vm int, how oned.Recovery) error
	Act(ctx context.Context, vm int, action string) error
	Lock(ctx context.Context, vm int, level oned.Lock) error
	Unlock(ctx context.Context, vm int) error
}

// Cluster is keepone's cluster, in which an Executor records the locks that it removes.
type Cluster interface {
	table.Cluster
	Now() core.Time
}

// Executor sends commands for single VMs to the OpenNebula of one front-end.
type Executor struct {
	API     API
	Cluster Cluster
	Service core.ServiceName
}

// Action is a command for one VM.
type Action struct {
	VM      int
	Command vmstate.Command
	Target  int          // the host of vmstate.Migrate
	Seen    oned.Details // what the command was decided from
	// Check is called right before the command is sent, and cancels the command with an error. It may be nil.
	Check func() error
}

// ErrChanged means that the facts behind a command are outdated, so the command was not sent.
var ErrChanged = errors.New("its state has changed meanwhile: nothing was done")

// Run sends a command, unless the VM has changed since it was seen (I3). It unlocks a locked VM for the command.
func (e Executor) Run(ctx context.Context, a Action) error {
	now, err := e.API.Details(ctx, a.VM)
	if err != nil {
		return err
	}
	if hasChanged(a.Seen, now) {
		return ErrChanged
	}
	if now.Lock == oned.Unlocked || !a.Command.NeedsUnlock() {
		return e.send(ctx, a)
	}
	return e.whileUnlocked(ctx, a.VM, now.Lock, func() error { return e.sendIfUnchanged(ctx, a) })
}

// sendIfUnchanged reads the VM once more, because recording and removing its lock has taken time.
func (e Executor) sendIfUnchanged(ctx context.Context, a Action) error {
	now, err := e.API.Details(ctx, a.VM)
	if err != nil {
		return err
	}
	if hasChanged(a.Seen, now) {
		return ErrChanged
	}
	return e.send(ctx, a)
}

// hasChanged reports whether an operator or OpenNebula has done something with the VM.
func hasChanged(before, now oned.Details) bool {
	sameState := now.State == before.State && now.LCM == before.LCM && now.Resched == before.Resched
	samePlace := len(now.Placements) == len(before.Placements) && now.Last().HostID == before.Last().HostID
	return !sameState || !samePlace
}

func (e Executor) send(ctx context.Context, a Action) error {
	if a.Check != nil {
		if err := a.Check(); err != nil {
			return err
		}
	}
	switch a.Command {
	case vmstate.ReportRunning:
		return e.API.ReportRunning(ctx, a.Seen.Last().HostID, a.VM, a.Seen.DeployID)
	case vmstate.Migrate:
		return e.API.Migrate(ctx, a.VM, a.Target)
	case vmstate.Reschedule, vmstate.Unreschedule, vmstate.Resume, vmstate.Hold, vmstate.PowerOff, vmstate.PowerOffHard:
		return e.API.Act(ctx, a.VM, string(a.Command))
	case vmstate.Retry:
		return e.API.Recover(ctx, a.VM, oned.RecoverRetry)
	case vmstate.Succeed:
		return e.API.Recover(ctx, a.VM, oned.RecoverSuccess)
	case vmstate.Fail:
		return e.API.Recover(ctx, a.VM, oned.RecoverFailure)
	case vmstate.Recreate:
		return e.API.Recover(ctx, a.VM, oned.RecoverRecreate)
	default:
		return fmt.Errorf("%q is not a command for a single VM", a.Command)
	}
}

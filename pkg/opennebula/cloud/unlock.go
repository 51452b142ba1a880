package cloud

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/xmlrpc"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

const (
	// commitTimeout limits one change of the table of removed locks.
	commitTimeout = 5 * time.Second
	// relockDelay is how old the record of a removed lock must be before RestoreLocks acts on it. A newer one may
	// belong to a command that is still being sent.
	relockDelay = 10 * time.Second
)

// whileUnlocked unlocks a VM, calls send, and locks the VM again. OpenNebula checks a lock only when it accepts a
// command, so the VM is unlocked for milliseconds. The lock is recorded first, in case this node is lost meanwhile.
func (e Executor) whileUnlocked(ctx context.Context, vm int, level oned.Lock, send func() error) error {
	err := e.changeRecord(ctx, func(locks map[int]opennebula.RemovedLock) {
		locks[vm] = opennebula.RemovedLock{Level: int(level), At: e.Cluster.Now()}
	})
	if err != nil {
		return fmt.Errorf("record the lock: %w", err)
	}
	if err := e.API.Unlock(ctx, vm); err != nil {
		return err // OpenNebula may have unlocked it anyway, so the record stays for RestoreLocks
	}
	err = send()
	// If this fails, RestoreLocks repeats it. The command's result matters more to the caller.
	_ = e.relock(ctx, vm, level)
	return err
}

// relock locks a VM unless it is locked or deleted, and then removes the record of its lock.
func (e Executor) relock(ctx context.Context, vm int, level oned.Lock) error {
	if err := e.API.Lock(ctx, vm, level); err != nil && !e.needsNoLock(ctx, vm) {
		return fmt.Errorf("lock VM %d again: %w", vm, err)
	}
	return e.changeRecord(ctx, func(locks map[int]opennebula.RemovedLock) { delete(locks, vm) })
}

// needsNoLock reports whether a VM is locked already, or does not exist any more.
func (e Executor) needsNoLock(ctx context.Context, vm int) bool {
	d, err := e.API.Details(ctx, vm)
	if err != nil {
		var refusal *xmlrpc.Refusal
		return errors.As(err, &refusal) && refusal.Code == xmlrpc.CodeNoExists
	}
	return d.Lock != oned.Unlocked || d.State == oned.StateDone
}

// RestoreLocks locks the VMs again that an interrupted command has left unlocked. It reports whether any is left.
func (e Executor) RestoreLocks(ctx context.Context) (pending bool, err error) {
	state, _ := e.Cluster.Watch()
	row, _ := opennebula.UnlockedVMs.Get(&state, string(e.Service))
	if len(row.Value) == 0 {
		return false, nil
	}
	var failures []error
	for _, vm := range slices.Sorted(maps.Keys(row.Value)) {
		removed := row.Value[vm]
		if e.Cluster.Now().Sub(removed.At) < relockDelay {
			pending = true
			continue
		}
		if err := e.relock(ctx, vm, oned.Lock(removed.Level)); err != nil {
			pending = true
			failures = append(failures, err)
		}
	}
	return pending, errors.Join(failures...)
}

// changeRecord changes the service's row in the table of removed locks.
func (e Executor) changeRecord(ctx context.Context, change func(map[int]opennebula.RemovedLock)) error {
	ctx, cancel := clock.WithTimeout(ctx, commitTimeout)
	defer cancel()
	key := string(e.Service)
	_, err := table.Commit(ctx, e.Cluster, func(s *core.State) (core.Command, error) {
		row, _ := opennebula.UnlockedVMs.Get(s, key)
		locks := map[int]opennebula.RemovedLock{}
		maps.Copy(locks, row.Value)
		change(locks)
		command, err := opennebula.UnlockedVMs.Put(s, key, locks)
		command.Service = e.Service
		return command, err
	})
	return err
}

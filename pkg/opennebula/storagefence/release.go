package storagefence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/cephmon"
)

// settleTime is the delay between the kill of the old writers and the listing that confirms it. It races a shell that has
// received a deployment and has not started the driver's script yet.
const settleTime = 2 * time.Second

// release destroys the old copies on a machine that responds again, and then removes its blocklist entries. A new boot is
// checked in the same way, because the machine may have booted and started VMs before it was cut off.
func (k *Keeper) release(ctx context.Context, machine core.NodeName, host Host) error {
	r := readRecord(k.Cluster, machine)
	if !r.IsActive() || r.mayHaveCommandInFlight(opennebula.FenceBlocking) {
		return nil
	}
	if r.Step != opennebula.FenceUnblocking {
		writers, err := host.Writers(ctx)
		if incomplete, is := errors.AsType[*libvirt.IncompleteListing](err); is {
			return errors.Join(err, k.killWithoutLibvirt(ctx, r, host, incomplete.Writers))
		}
		if err != nil {
			return err
		}
		hadEffect, err := k.hadEffect(ctx, r)
		if err != nil {
			return err
		}
		if !hadEffect {
			return r.commit(ctx, opennebula.FenceReleased, "")
		}
		if err := k.clean(ctx, r, host, writers); err != nil {
			return err
		}
	}
	bounded, cancel := clock.WithTimeout(ctx, cephTimeout)
	defer cancel()
	if err := r.commit(bounded, opennebula.FenceUnblocking, ""); err != nil {
		return err
	}
	if err := k.Ceph.Unblock(bounded, r.Addresses); err != nil {
		return err
	}
	r.Released = k.Cluster.Now()
	r.Failure = ""
	return r.commit(ctx, opennebula.FenceReleased, fmt.Sprintf("%s may use Ceph again: it is back, and runs no old copy of a VM", machine))
}

// killWithoutLibvirt kills the old copies on a machine whose libvirt does not respond, because they can still use the
// network. The fence stays in its step.
func (k *Keeper) killWithoutLibvirt(ctx context.Context, r *record, host Host, writers libvirt.Writers) error {
	old := oldWriters(writers, r.StorageFence)
	if len(old.Copies) == 0 {
		return nil
	}
	if haveLostDisks, err := k.hadEffect(ctx, r); err != nil || !haveLostDisks {
		return err
	}
	if err := r.commit(ctx, r.Step, ""); err != nil { // as in clean
		return err
	}
	return k.kill(ctx, r.machine, host, old)
}

// hadEffect returns false for a fence that has failed before it added an entry. The VMs of that machine are unharmed.
func (k *Keeper) hadEffect(ctx context.Context, r *record) (bool, error) {
	if r.Step != opennebula.FenceBlocking || len(r.VMs) > 0 {
		return true, nil
	}
	return k.isBlocked(ctx, r.StorageFence)
}

func (k *Keeper) isBlocked(ctx context.Context, fence opennebula.StorageFence) (bool, error) {
	ctx, cancel := clock.WithTimeout(ctx, cephTimeout)
	defer cancel()
	blocked, err := k.Ceph.Blocked(ctx, fence.Addresses)
	return len(blocked) > 0, err
}

// clean kills the writers that were listed before, and returns nil if a new listing shows none (I3).
func (k *Keeper) clean(ctx context.Context, r *record, host Host, writers libvirt.Writers) error {
	// The commit shows that the machine was still fenced after the listing, so none of the listed VMs is a new one.
	if err := r.commit(ctx, opennebula.FenceCleaning, ""); err != nil {
		return err
	}
	if err := k.kill(ctx, r.machine, host, oldWriters(writers, r.StorageFence)); err != nil {
		return err
	}
	if err := clock.Pause(ctx, settleTime); err != nil {
		return err
	}
	writers, err := host.Writers(ctx)
	if err != nil {
		return err
	}
	switch left := oldWriters(writers, r.StorageFence); {
	case len(left.Copies) > 0:
		return fmt.Errorf("the old copy one-%d still runs", left.Copies[0].VM)
	case len(left.Exiting) > 0:
		return fmt.Errorf("its qemu with the process ID %d can't exit. Repair its storage, or reboot it", left.Exiting[0])
	case len(left.Deployments) > 0:
		return fmt.Errorf("process %d is still deploying a VM", left.Deployments[0])
	case slices.ContainsFunc(left.UnsentTo, cephmon.IsOSDPort):
		return errors.New("its kernel is still sending requests of old copies to Ceph")
	}
	r.LeftRunning = nil
	for _, c := range writers.Copies {
		if len(c.Images) > 0 {
			r.LeftRunning = append(r.LeftRunning, c.VM)
		}
	}
	return nil
}

// oldWriters leaves out the VMs that the fence has not affected. They keep running.
func oldWriters(all libvirt.Writers, fence opennebula.StorageFence) libvirt.Writers {
	all.Copies = slices.DeleteFunc(slices.Clone(all.Copies), func(c libvirt.Copy) bool {
		return !slices.Contains(fence.VMs, c.VM) && !c.IsBrokenWithoutCeph()
	})
	return all
}

func (k *Keeper) kill(ctx context.Context, machine core.NodeName, host Host, writers libvirt.Writers) error {
	for _, c := range writers.Copies {
		k.Log.Warn("destroying a VM on a host that is cut off from Ceph", "host", string(machine), "vm", c.VM)
	}
	return host.Kill(ctx, writers)
}

// noteFailure stores why a machine that sends heartbeats again can't be released.
func (k *Keeper) noteFailure(ctx context.Context, machine core.NodeName, failure error) {
	r := readRecord(k.Cluster, machine)
	// A commit in the first step would count as a new command for Ceph.
	if !r.IsActive() || r.Step == opennebula.FenceBlocking || r.Failure == detailOf(failure) {
		return
	}
	r.Failure = detailOf(failure)
	_ = r.commit(ctx, r.Step, "") // the next failure repeats it
}

// destroyIfRefused destroys this node's old copies if Ceph has the node on its blocklist. It is for a node that reaches
// Ceph and no leader, and so can't learn of its fence from State.
func (k *Keeper) destroyIfRefused(ctx context.Context) error {
	var fence opennebula.StorageFence
	writers, err := k.Local.Writers(ctx)
	if incomplete, is := errors.AsType[*libvirt.IncompleteListing](err); is {
		writers = incomplete.Writers
	} else if err != nil {
		return err
	}
	old := oldWriters(writers, fence)
	if len(old.Copies) == 0 {
		return nil
	}
	own, err := k.addressesOf(ctx, k.Local) // a daemon that has started without a leader has none in State
	if err != nil {
		return err
	}
	fence.Addresses = own.Sources
	isBlocked, err := k.isBlocked(ctx, fence) // after the listing, so that no VM was started after a release
	if err != nil || !isBlocked {
		return err
	}
	return k.kill(ctx, k.Node, k.Local, old)
}

// forget removes the rows of a machine that has left the cluster. Nothing can show that its old copies are gone, so its
// fence stays until an operator has removed the entries.
func (k *Keeper) forget(ctx context.Context, machine core.NodeName) error {
	r, key := readRecord(k.Cluster, machine), string(machine)
	if r.state.Spec.Machine(machine) != nil {
		return nil
	}
	commands := []core.SetRow{opennebula.CephAddresses.Remove(&r.state, key)}
	isBlocked := r.IsActive()
	if isBlocked && !r.mayHaveCommandInFlight(opennebula.FenceBlocking) {
		var err error
		if isBlocked, err = k.isBlocked(ctx, r.StorageFence); err != nil {
			return err
		}
	}
	if !isBlocked {
		commands = append(commands, opennebula.StorageFences.Remove(&r.state, key))
	}
	ctx, cancel := clock.WithTimeout(ctx, commitTimeout)
	defer cancel()
	for _, command := range commands {
		if command.Expect == 0 {
			continue
		}
		if _, err := k.Cluster.Propose(ctx, command); err != nil {
			return err
		}
	}
	return nil
}

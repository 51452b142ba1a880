package vmfiles

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
)

const (
	// RenewEvery is the least pause between two rounds. A round logs in to each host that has such a VM.
	RenewEvery = 10 * time.Second
	// roundTimeout leaves a reading of the protection its time. The next round continues with what is left.
	roundTimeout = 30 * time.Second
	hostsAtOnce  = 4
)

// Lister returns the short form of some VMs. *oned.Client is one.
type Lister interface {
	VMSet(ctx context.Context, ids []int) ([]oned.VM, error)
}

// Keeper renews the copies of one front-end.
type Keeper struct {
	Client Client

	mu       sync.Mutex
	vms      []int          // that need a copy
	isPruned bool           // the copies of all other VMs are removed
	failures map[int]string // of the last attempt for each VM; "" after a success
}

// Track sets the VMs that need a copy, removes the copies of all others, and copies the files of those that are new. It
// reports whether it has tried to copy any.
func (k *Keeper) Track(ctx context.Context, vms []oned.VM, isUp func(host int) bool) (hasCopied bool) {
	var ids []int
	for _, vm := range vms {
		ids = append(ids, vm.ID)
	}
	k.mu.Lock()
	needsPruning := !k.isPruned || len(ids) > 0 || len(k.vms) > 0
	k.vms = ids
	maps.DeleteFunc(k.failures, func(vm int, _ string) bool { return !slices.Contains(ids, vm) })
	due := slices.DeleteFunc(slices.Clone(vms), func(vm oned.VM) bool {
		failure, wasTried := k.failures[vm.ID]
		return (wasTried && failure == "") || !isUp(vm.HostID)
	})
	k.mu.Unlock()
	if needsPruning {
		_, err := k.Client.run(ctx, ids, "keep")
		k.mu.Lock()
		k.isPruned = err == nil
		k.mu.Unlock()
	}
	return k.renew(ctx, due)
}

// Renew copies the files that have changed. It asks OpenNebula for the hosts, because VMs migrate.
func (k *Keeper) Renew(ctx context.Context, cloud Lister, isSilent func(host string) bool) error {
	k.mu.Lock()
	ids := k.vms
	k.mu.Unlock()
	if len(ids) == 0 {
		return nil
	}
	vms, err := cloud.VMSet(ctx, ids)
	if err != nil {
		return err
	}
	k.renew(ctx, slices.DeleteFunc(vms, func(vm oned.VM) bool { return isSilent(vm.Host) }))
	return nil
}

// renew reads a VM's files only on the host that OpenNebula lists, and only while the VM runs there. So neither an old copy of
// the VM nor a file that an earlier stay has left replaces the copy.
func (k *Keeper) renew(ctx context.Context, vms []oned.VM) (hasTried bool) {
	ctx, cancel := clock.WithTimeout(ctx, roundTimeout)
	defer cancel()
	onHost := map[string][]int{}
	for _, vm := range vms {
		if vm.State == oned.StateActive && vm.LCM != oned.LCMUnknown {
			onHost[vm.Host] = append(onHost[vm.Host], vm.ID)
		}
	}
	for hosts := range slices.Chunk(slices.Sorted(maps.Keys(onHost)), hostsAtOnce) {
		var renewing clock.Group
		for _, host := range hosts {
			if ctx.Err() == nil {
				renewing.Go(ctx, func(ctx context.Context) { k.store(k.Client.renew(ctx, host, onHost[host])) })
			}
		}
		renewing.Wait()
	}
	return len(onHost) > 0
}

func (k *Keeper) store(failures map[int]string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.failures == nil {
		k.failures = map[int]string{}
	}
	maps.Copy(k.failures, failures)
}

// Failures returns why the last attempt has failed, for each VM.
func (k *Keeper) Failures() map[int]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	failures := maps.Clone(k.failures)
	maps.DeleteFunc(failures, func(_ int, cause string) bool { return cause == "" })
	return failures
}

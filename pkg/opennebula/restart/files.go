package restart

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart/decide"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file moves the VMs that have UEFI variables, a TPM or a kernel only on their host. The front-end has a copy of those files.

// FileCopies reaches the copies.
type FileCopies interface {
	// Copied returns the files that have a copy, for each of the VMs.
	Copied(ctx context.Context, vms []int) (map[int]vmstate.HostFiles, error)
	// Put writes the files of a VM to a host.
	Put(ctx context.Context, vm int, host string) error
	// Restore is Put for the VM's own host. It does nothing if that host may have a better state than the copy.
	Restore(ctx context.Context, vm int, host string) error
}

const (
	copiedTimeout = 5 * time.Second
	// copiedValid is how long the list of copies is reused, because passes follow each other quickly.
	// It is shorter than a request of `keepone vm start` waits, which may have changed the list.
	copiedValid = 2 * time.Second
	// putWait is how long a pass waits for the files of a VM. UEFI variables arrive within that time.
	putWait = time.Second
	// putValid is how long the files on a host count as current. The VM could have run and changed them since.
	putValid = time.Minute
)

// knownCopies is the last list of copies.
type knownCopies struct {
	vms    []int
	copied map[int]vmstate.HostFiles
	at     time.Time
}

// filePut is the transfer of a VM's files to a host. Its result may be read once done is closed.
type filePut struct {
	host  int
	done  chan struct{}
	err   error
	ended time.Time
}

// filePuts contains the newest transfer of each VM. Commands for several VMs are sent at the same time.
type filePuts struct {
	mu   sync.Mutex
	byVM map[int]*filePut
}

func (p *filePuts) of(vm int) *filePut {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byVM[vm]
}

func (p *filePuts) set(vm int, put *filePut) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byVM == nil {
		p.byVM = map[int]*filePut{}
	}
	p.byVM[vm] = put
}

// keepOnly forgets the transfers of the VMs without a record. Such a VM may have run, and changed its files.
func (p *filePuts) keepOnly(known decide.Records) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.byVM, func(vm int, _ *filePut) bool { return known[vm] == nil })
}

// readCopies enters which VMs have a copy of their files. After a failure they wait for their hosts, until a later pass.
func (r *cloudReader) readCopies(ctx context.Context, s *decide.Inventory) {
	var vms []int
	for _, vm := range slices.Sorted(maps.Keys(s.Details)) {
		if vmstate.NeedsCopy(s.Details[vm], s.Host(s.Details[vm].Last().HostID).Offer) {
			vms = append(vms, vm)
		}
	}
	if r.Files == nil || len(vms) == 0 {
		return
	}
	isNew := func(vm int) bool { _, isKnown := slices.BinarySearch(r.copies.vms, vm); return !isKnown }
	isReusable := r.running != nil && s.Now.Sub(r.copies.at) < copiedValid && !slices.ContainsFunc(vms, isNew)
	if !isReusable {
		ctx, cancel := clock.WithTimeout(ctx, copiedTimeout)
		defer cancel()
		copied, _ := r.Files.Copied(ctx, vms) // the protection of the VMs reports a failure that lasts
		r.copies = knownCopies{vms: vms, copied: copied, at: clock.Now(ctx)}
	}
	s.Storage.Copied = r.copies.copied
}

// hasFilesOn reports whether the files of a VM are on its new host. A host on which their transfer fails does not get the VM,
// because OpenNebula would boot it with an empty state.
func (snd *sender) hasFilesOn(ctx context.Context, s *decide.Inventory, vm int, record *decide.Record, target *decide.Host) bool {
	d := s.Details[vm]
	if !vmstate.NeedsCopy(d, s.Host(d.Last().HostID).Offer) {
		return true
	}
	isDone, err := snd.transfer(ctx, vm, target, snd.Files.Put)
	if err != nil {
		cause := "keepone can't put its files on " + target.Name + ": " + core.Truncate(err.Error(), decide.MaxReason)
		record.RefusedHosts[target.ID] = decide.Refusal{At: clock.Now(ctx), Text: cause}
	}
	return isDone && err == nil
}

// hasRestoredState reports whether a VM may start on its own host. That host lacks the VM's state after a new installation, and
// OpenNebula would replace the state that libvirt has kept through a reboot by an older one. A failure keeps no VM down,
// because the host usually has everything.
func (snd *sender) hasRestoredState(ctx context.Context, s *decide.Inventory, vm int) bool {
	if !s.Storage.Copied[vm].HasState() {
		return true
	}
	isDone, _ := snd.transfer(ctx, vm, s.Host(s.Details[vm].Last().HostID), snd.Files.Restore)
	return isDone
}

// transfer reports whether the files of a VM have been sent to a host, and with which result. Otherwise it starts that work, which
// continues after the pass.
func (snd *sender) transfer(ctx context.Context, vm int, target *decide.Host, send func(context.Context, int, string) error) (isDone bool, err error) {
	put := snd.puts.of(vm)
	isOutdated := put != nil && isClosed(put.done) && (put.host != target.ID || clock.Since(ctx, put.ended) > putValid)
	if put == nil || isOutdated {
		put = &filePut{host: target.ID, done: make(chan struct{})}
		snd.puts.set(vm, put)
		snd.querying.Go(snd.running, func(ctx context.Context) {
			defer close(put.done)
			ctx, cancel := clock.WithTimeout(ctx, passTimeout)
			defer cancel()
			put.err = send(ctx, vm, target.Name)
			put.ended = clock.Now(ctx)
		})
		_, _ = clock.Wait(ctx, putWait, put.done)
	}
	if !isClosed(put.done) || put.host != target.ID {
		return false, nil
	}
	if put.err != nil {
		snd.Log.Warn("can't put the files of a VM on a host", "service", string(snd.Service), "vm", vm, "host", target.Name, "err", put.err)
		snd.puts.set(vm, nil)
	}
	return true, put.err
}

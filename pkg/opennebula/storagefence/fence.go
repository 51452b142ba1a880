package storagefence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// Witness checks for signs of life. A method returns no obstacle only if it has completed its check and
// found none.
type Witness interface {
	// Probe makes the front-end log in to the machine, and every node read the machine's fence devices. It also
	// checks that Ceph can do without the machine's daemons.
	Probe(context.Context, core.NodeName) opennebula.FenceObstacle
	// JudgeVMs returns the verdict of core.Gate on a ping of the VMs' clients. workingDisk is an image whose client on the machine
	// has responded, or "".
	JudgeVMs(ctx context.Context, machine core.NodeName, workingDisk string, failure error) opennebula.FenceObstacle
	// CheckSilence checks that the waits of core.Gate have expired, and that the front-end may fence now.
	CheckSilence(context.Context, core.NodeName) opennebula.FenceObstacle
}

// Fencer cuts hosts off for one front-end.
type Fencer struct {
	Service core.ServiceName
	Cluster Cluster
	Ceph    Ceph
	Witness Witness
	Log     *slog.Logger
}

// Request names a silent machine and its VMs.
type Request struct {
	Machine core.NodeName
	Heard   core.Time // its last heartbeat
	Due     core.Time // when the wait of the gate expires. The checks run before that
	Wait    string    // the gate's reason for that wait
	VMs     []VM
}

// VM is a VM that may have a process on the machine.
type VM struct {
	ID     int
	Images []string // its writable disks on Ceph
	// CanMove means that it writes to nothing else, and that another host could run it.
	CanMove bool
	// IsNew means that OpenNebula is still creating its images, and has never started it.
	IsNew bool
	// EndedWithBoot means that the machine has booted since OpenNebula last started the VM.
	EndedWithBoot bool
	// MayRunOn lists the machines on which it may have a process now, as during a migration. The restart rules each of them
	// out before it starts the VM.
	MayRunOn []core.NodeName
	// RanOn lists all machines of its history.
	RanOn []core.NodeName
}

// evidenceValid is how long after their start the checks for signs of life count. It races a pause of this node.
const evidenceValid = cephTimeout + 5*time.Second

// Fence cuts a machine off unless something shows life. If the machine is cut off already, it adds the VMs to that fence.
func (f Fencer) Fence(ctx context.Context, request Request) opennebula.FenceObstacle {
	r := readRecord(f.Cluster, request.Machine)
	if conflict := r.addressConflict(); conflict.Exists() {
		return conflict
	}
	if r.IsProven() {
		return obstacleOf(f.extend(ctx, r, request.VMs))
	}
	if known := f.knownObstacle(r, request.VMs); known.Exists() {
		return known
	}
	if r.mayHaveCommandInFlight(opennebula.FenceUnblocking) { // I3: that command would remove the new entries
		return obstacleOf(errors.New("its last storage fence is still being removed"))
	}
	f.begin(r, request)
	began := clock.Now(ctx)
	clients, obstacle := f.checkLifeless(ctx, r, request.VMs)
	if obstacle.Exists() {
		return obstacle
	}
	if err := clock.Pause(ctx, max(0, request.Due.Sub(f.Cluster.Now()))); err != nil {
		return obstacleOf(err)
	}
	if obstacle := f.Witness.CheckSilence(ctx, request.Machine); obstacle.Exists() {
		return obstacle
	}
	if clock.Since(ctx, began) > evidenceValid {
		return obstacleOf(errors.New("the checks for signs of life took too long"))
	}
	return obstacleOf(f.block(ctx, r, request.VMs, clients))
}

// knownObstacle returns what the last check of the machine has found, unless it does not matter now.
func (f Fencer) knownObstacle(r *record, vms []VM) opennebula.FenceObstacle {
	known := opennebula.FenceObstacles(&r.state, f.Service)[r.machine]
	switch {
	case known.Kind == opennebula.FenceNoPermission: // it may have been granted since, and is tested again
		return opennebula.FenceObstacle{}
	case known.Kind == opennebula.FenceUnchecked && r.IsActive(): // it has booted, and has not been used since its last fence
		return opennebula.FenceObstacle{}
	case known.Kind == opennebula.FenceUnchecked && r.mayUseEarlierAddresses(vms):
		return opennebula.FenceObstacle{}
	}
	return known
}

// mayUseEarlierAddresses reports whether the addresses of an earlier boot are enough, because the machine has died again before
// any VM was started there (I3).
func (r *record) mayUseEarlierAddresses(vms []VM) bool {
	row, _ := opennebula.CephAddresses.Get(&r.state, string(r.machine))
	owners := opennebula.AddressOwners(&r.state)
	isShared := func(address netip.Addr) bool {
		return slices.ContainsFunc(owners[address], func(owner core.NodeName) bool { return owner != r.machine })
	}
	isUsable := len(row.Value.Addresses) > 0 && !lastMismatch(row.Value).Exists() && !slices.ContainsFunc(row.Value.Addresses, isShared)
	return isUsable && !slices.ContainsFunc(vms, func(vm VM) bool { return !vm.EndedWithBoot })
}

// begin replaces the record by a new fence, without a commit. It keeps what an unfinished one still has to clean up.
func (f Fencer) begin(r *record, request Request) {
	checked, _ := opennebula.CephAddresses.Get(&r.state, string(r.machine))
	next := opennebula.StorageFence{Service: f.Service, Addresses: checked.Value.Addresses, Heard: request.Heard, Began: f.Cluster.Now()}
	if r.IsActive() {
		next.Addresses = addressSet(next.Addresses, r.Addresses)
		next.VMs = r.VMs
	}
	r.StorageFence = next
	r.wait = request.Wait
}

// checkLifeless returns the clients of the VMs' disks, or why the machine must not be cut off.
func (f Fencer) checkLifeless(ctx context.Context, r *record, vms []VM) (map[string]ceph.ImageClients, opennebula.FenceObstacle) {
	ctx, cancel := clock.WithTimeout(ctx, cephTimeout)
	defer cancel()
	var probed opennebula.FenceObstacle
	var refusal error
	var checks clock.Group
	checks.Go(ctx, func(ctx context.Context) { probed = f.Witness.Probe(ctx, r.machine) })
	checks.Go(ctx, func(ctx context.Context) { refusal = f.Ceph.CheckPermissions(ctx, nil) })
	clients, err := f.Ceph.Clients(ctx, imagesOf(vms), true)
	checks.Wait()
	ofVMs := f.Witness.JudgeVMs(ctx, r.machine, workingDisk(clients, r.Addresses), err)
	switch {
	case probed.Exists():
		return nil, probed
	case err != nil:
		return nil, obstacleOf(err)
	case refusal != nil: // the host could never be released without an operator
		return nil, obstacleOf(refusal)
	case ofVMs.Exists():
		return nil, ofVMs
	}
	return clients, coverageOf(r, vms, clients).obstacle()
}

// workingDisk returns an image whose client at one of the addresses responds, or "".
func workingDisk(clients map[string]ceph.ImageClients, own []netip.Addr) string {
	for _, image := range slices.Sorted(maps.Keys(clients)) {
		if found := clients[image]; !found.Missing && len(clientsAt(own, found.Responding)) > 0 {
			return image
		}
	}
	return ""
}

func unknownAddress(client, image string) opennebula.FenceObstacle {
	return opennebula.FenceObstacle{Kind: opennebula.FenceUnknownAddress, Detail: fmt.Sprintf("%s uses %s", ceph.ClientIP(client), image)}
}

// clientsAt returns the clients that have one of the addresses.
func clientsAt(addresses []netip.Addr, clients []string) []string {
	return slices.DeleteFunc(slices.Clone(clients), func(client string) bool { return !slices.Contains(addresses, ceph.ClientIP(client)) })
}

func imagesOf(vms []VM) []string {
	var images []string
	for _, vm := range vms {
		images = append(images, vm.Images...)
	}
	return images
}

// isInCluster reports whether keepone's Ceph cluster has all images of the VM. Its blocklist protects no others (I3).
func (vm VM) isInCluster(clients map[string]ceph.ImageClients) bool {
	isMissing := func(image string) bool {
		found, wasRead := clients[image]
		return !wasRead || found.Missing
	}
	return vm.IsNew || !slices.ContainsFunc(vm.Images, isMissing)
}

// extend adds VMs to a fence that is proven.
func (f Fencer) extend(ctx context.Context, r *record, vms []VM) error {
	bounded, cancel := clock.WithTimeout(ctx, cephTimeout)
	defer cancel()
	clients, err := f.Ceph.Clients(bounded, imagesOf(vms), false)
	if err != nil {
		return err
	}
	return f.block(ctx, r, vms, clients)
}

// block adds the blocklist entries, and then commits the VMs that may start elsewhere.
func (f Fencer) block(ctx context.Context, r *record, vms []VM, clients map[string]ceph.ImageClients) error {
	c := coverageOf(r, vms, clients)
	bounded, cancel := clock.WithTimeout(ctx, cephTimeout)
	defer cancel()
	// Without this commit, a holder that dies now would leave entries that nobody removes.
	if err := r.commit(bounded, opennebula.FenceBlocking, ""); err != nil {
		return err
	}
	if err := f.Ceph.Block(bounded, c.block); err != nil {
		return err
	}
	r.VMs = opennebula.SortedSet(slices.Concat(r.VMs, c.covered))
	r.Foreign = opennebula.SortedSet(slices.Concat(r.Foreign, c.foreign, c.missed))
	r.Missed = opennebula.SortedSet(slices.Concat(r.Missed, c.missed))
	event := ""
	if r.Proven == 0 {
		r.Proven = f.Cluster.Now()
		event = fmt.Sprintf("%s is cut off from Ceph (%s), because it shows no sign of life and no fence device responds", r.machine, r.AddressList())
		if r.wait != "" {
			event += ". The wait is over: " + r.wait
		}
	}
	return r.commit(ctx, opennebula.FenceBlocked, event)
}

// Verify returns nil if a machine is still cut off. It restores entries that an operator has removed, or that are about to
// expire. vms are about to start elsewhere.
func (f Fencer) Verify(ctx context.Context, machine core.NodeName, vms []VM) error {
	r := readRecord(f.Cluster, machine)
	if !r.IsProven() {
		return errOvertaken
	}
	if reassigned := r.addressConflict(); reassigned.Exists() {
		return errors.Join(errors.New(reassigned.Text()), f.restore(ctx, r, nil))
	}
	return f.restore(ctx, r, vms)
}

// restore adds the missing entries of a proven fence.
func (f Fencer) restore(ctx context.Context, r *record, vms []VM) error {
	addresses := r.ownAddresses()
	bounded, cancel := clock.WithTimeout(ctx, cephTimeout)
	defer cancel()
	blocked, err := f.Ceph.Blocked(bounded, addresses)
	if err != nil {
		return err
	}
	isMissing := len(blocked) < len(addresses)
	if !isMissing && r.Step == opennebula.FenceBlocked {
		return nil
	}
	err = f.extend(ctx, r, vms)
	if isMissing && err == nil {
		f.Log.Warn("a host that is cut off was missing from Ceph's blocklist, and was added again", "host", string(r.machine))
	}
	return err
}

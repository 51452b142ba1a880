package daemon

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// LocksHelper is the name of the helper process that inspects the disks of virtual machines.
const LocksHelper = "guest-locks"

// LocksJob is the request to that helper, as one line of JSON. The helper responds with one LocksDone.
type LocksJob struct {
	Ceph      storage.Ceph
	Pools     []string `json:",omitempty"` // check the permission to read them
	Images    []string `json:",omitempty"` // list the owners of their locks
	Blocklist []string `json:",omitempty"` // addresses of clients
	// CutOffAt replaces the check of Pools: the clients at these addresses that have locks there are blocklisted, and
	// returned as Owners.
	CutOffAt []netip.Addr `json:",omitempty"`
	// ListAt is CutOffAt without the blocklist.
	ListAt []netip.Addr `json:",omitempty"`
}

// LocksDone is the response. With a Failure, Owners has those that were found.
type LocksDone struct {
	Owners  map[string][]string
	Failure *fault.Failure `json:",omitempty"`
}

// helperLocks implements Locks with a process for each call, which is killed when ctx is done.
type helperLocks struct {
	helpers helper.Helpers
	ceph    storage.Ceph
}

func (h helperLocks) Owners(ctx context.Context, images []string) (map[string][]string, error) {
	return h.run(ctx, LocksJob{Images: images})
}

func (h helperLocks) Blocklist(ctx context.Context, addresses []string) error {
	_, err := h.run(ctx, LocksJob{Blocklist: addresses})
	return err
}

func (h helperLocks) CutOffMachine(ctx context.Context, pools []string, at []netip.Addr) (map[string][]string, error) {
	return h.run(ctx, LocksJob{Pools: pools, CutOffAt: at})
}

func (h helperLocks) lockedImages(ctx context.Context, pools []string, at []netip.Addr) ([]string, error) {
	owners, err := h.run(ctx, LocksJob{Pools: pools, ListAt: at})
	return slices.Sorted(maps.Keys(owners)), err
}

func (h helperLocks) Check(ctx context.Context, pools []string) error {
	_, err := h.run(ctx, LocksJob{Pools: pools})
	return err
}

func (h helperLocks) run(ctx context.Context, job LocksJob) (map[string][]string, error) {
	job.Ceph = forLostHost(h.ceph)
	done, err := runCephHelper[LocksDone](ctx, h.helpers, LocksHelper, job)
	if err == nil && done.Failure != nil {
		return done.Owners, done.Failure
	}
	return done.Owners, err
}

package daemon

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// FenceHelper is the name of the helper process that calls Ceph for storage fences.
const FenceHelper = "storage-fence"

// FenceAction is what a FenceJob does.
type FenceAction string

// The actions. Each one is a method of storagefence.Ceph.
const (
	FenceListMonitors     FenceAction = "list-monitors"
	FenceCheckPermissions FenceAction = "check-permissions"
	FenceListClients      FenceAction = "list-clients"
	FencePingClients      FenceAction = "ping-clients"
	FenceBlock            FenceAction = "block"
	FenceListBlocked      FenceAction = "list-blocked"
	FenceUnblock          FenceAction = "unblock"
)

// FenceJob is the helper's input, one line of JSON. The helper responds with one FenceDone.
type FenceJob struct {
	Ceph     storage.Ceph
	Deadline time.Time // after which the helper must not change the blocklist
	Action   FenceAction
	Pools    []string `json:",omitempty"`
	ceph.HostBlock
}

// FenceDone is the result of a FenceJob.
type FenceDone struct {
	Addresses []netip.Addr                 `json:",omitempty"`
	Clients   map[string]ceph.ImageClients `json:",omitempty"`
	Failure   *fault.Failure               `json:",omitempty"`
}

// helperFence implements storagefence.Ceph with a process for each call, which is killed when its context is done.
type helperFence struct {
	helpers helper.Helpers
	ceph    storage.Ceph
}

func (h helperFence) Monitors(ctx context.Context) ([]netip.Addr, error) {
	done, err := h.run(ctx, FenceJob{Action: FenceListMonitors})
	return done.Addresses, err
}

func (h helperFence) CheckPermissions(ctx context.Context, pools []string) error {
	_, err := h.run(ctx, FenceJob{Action: FenceCheckPermissions, Pools: pools})
	return err
}

func (h helperFence) Clients(ctx context.Context, images []string, ping bool) (map[string]ceph.ImageClients, error) {
	job := FenceJob{Action: FenceListClients, HostBlock: ceph.HostBlock{Images: images}}
	if ping {
		job.Action = FencePingClients
	}
	done, err := h.run(ctx, job)
	return done.Clients, err
}

func (h helperFence) Block(ctx context.Context, block ceph.HostBlock) error {
	_, err := h.run(ctx, FenceJob{Action: FenceBlock, HostBlock: block})
	return err
}

func (h helperFence) Blocked(ctx context.Context, addresses []netip.Addr) ([]netip.Addr, error) {
	done, err := h.run(ctx, FenceJob{Action: FenceListBlocked, HostBlock: ceph.HostBlock{Addresses: addresses}})
	return done.Addresses, err
}

func (h helperFence) Unblock(ctx context.Context, addresses []netip.Addr) error {
	_, err := h.run(ctx, FenceJob{Action: FenceUnblock, HostBlock: ceph.HostBlock{Addresses: addresses}})
	return err
}

func (h helperFence) run(ctx context.Context, job FenceJob) (FenceDone, error) {
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		return FenceDone{}, fmt.Errorf("the job %s for Ceph has no deadline", job.Action)
	}
	job.Deadline = deadline
	job.Ceph = forLostHost(h.ceph)
	done, err := runCephHelper[FenceDone](ctx, h.helpers, FenceHelper, job)
	if err == nil && done.Failure != nil {
		return done, done.Failure
	}
	return done, err
}

// forLostHost returns the settings for a client that may have to wait for a monitor or an OSD of the lost host.
func forLostHost(settings storage.Ceph) storage.Ceph {
	settings.Timeout = 4 * storage.CephTimeout
	return settings
}

// runCephHelper runs a helper process for one job, and returns its only line. The helper is killed when ctx is done.
func runCephHelper[Done any](ctx context.Context, helpers helper.Helpers, name string, job any) (Done, error) {
	child, err := helper.StartJob[Done](ctx, helpers, name, job)
	if err != nil {
		var none Done
		return none, fmt.Errorf("start the helper for Ceph: %w", err)
	}
	defer child.Kill()
	done, err := child.Next(ctx, func(Done) helper.Outcome { return helper.Outcome{Done: true} })
	if errors.Is(err, helper.ErrInterrupted) {
		return done, errors.New("timed out waiting for Ceph")
	}
	return done, err
}

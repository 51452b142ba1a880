package activate

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/lxc/lxcspec"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// begin writes the record of this run. It fails if a volume or container of an earlier record is
// still here.
func (r *run) begin() error {
	before, err := r.Records.Load(r.plan.Service)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if r.plan.Restart {
			return fail(fault.CodeUnknown, "%s can't be restarted in place: it was not started on this node", r.plan.Service)
		}
	case err != nil:
		return err
	default:
		if err := r.follows(before); err != nil {
			return err
		}
	}
	r.record = r.newRecord(before)
	return r.save()
}

// follows checks that this run may come after the recorded one.
func (r *run) follows(before release.Record) error {
	facts, err := r.Records.Running(before)
	if err != nil {
		return fmt.Errorf("read what is left of %s: %w", r.plan.Service, err)
	}
	return mayFollow(r.plan, before, facts)
}

func mayFollow(plan helper.Plan, before release.Record, facts release.Facts) error {
	// This helper itself is in the run's cgroup.
	facts.HasProcesses = false
	awaitsExternalMount := before.Storage.ExternalMount && !facts.Mounted && facts.MapperAlive
	// A restart in place skips the takeover and the mount. It needs the volume as the last run left it, and
	// must not start a second container on it.
	canRestart := !facts.InitAlive && facts.Mounted && facts.MapperAlive
	switch {
	case plan.Restart && awaitsExternalMount:
		return fail(fault.CodeBusy, "the volume of %s is mapped, but %s is not mounted at %s: mount the volume before the container starts",
			plan.Service, before.Storage.Device, before.Storage.Mount)
	case plan.Restart && !canRestart:
		return fail(fault.CodeBusy, "%s can't be restarted in place: container runs %v, mounted %v, mapped %v",
			plan.Service, facts.InitAlive, facts.Mounted, facts.MapperAlive)
	case !plan.Restart && !facts.Gone():
		return fail(fault.CodeBusy, "an earlier attempt of %s (epoch %d, attempt %d) was not cleaned up: container runs %v, mounted %v, mapped %v",
			plan.Service, before.Epoch, before.Run, facts.InitAlive, facts.Mounted, facts.MapperAlive)
	}
	return nil
}

func (r *run) newRecord(before release.Record) release.Record {
	p := r.plan
	rec := release.Record{
		Service: p.Service, Epoch: p.Epoch, BootID: p.BootID, Run: p.Attempt,
		Cgroups:         release.Cgroups{Container: p.Cgroup, Mapper: p.MapCgroup},
		ShutdownTimeout: p.StopLimit,
		Storage: release.Storage{
			Mount: p.Volume.Mount, Kind: release.KindLoop, FuseDir: release.FuseDir(p.Run, p.Service),
			Pool: p.Volume.Spec.Pool, Namespace: p.Volume.Spec.Namespace, Image: p.Volume.Spec.Image,
		},
		Network: release.Network{
			Links: lxcspec.HostLinks(p.Container.Link), Bridge: p.Container.Network.Bridge, MAC: p.Container.Network.MAC,
			VLAN: p.Container.Network.VLAN, Addresses: p.Container.Network.Addresses,
		},
	}
	if p.Volume.Spec.Mapper == "krbd" {
		rec.Storage.Kind, rec.Storage.FuseDir = release.KindKRBD, ""
	}
	if p.Volume.Spec.LUN != "" {
		rec.Storage.Kind, rec.Storage.FuseDir = release.KindLUN, ""
	}
	if p.Restart {
		rec.Storage, rec.Mapper = before.Storage, before.Mapper
	}
	return rec
}

func (r *run) save() error { return r.Records.Save(r.record) }

// volume maps the image, waits until the client's address is committed, and mounts.
func (r *run) volume(ctx context.Context) error {
	began := clock.Now(ctx)
	if err := r.mapImage(ctx); err != nil {
		return err
	}
	loop, device, err := r.attach(ctx)
	if err != nil {
		return err
	}
	r.record.Storage.Device = device
	if err := r.save(); err != nil {
		return err
	}
	r.link()
	if err := r.report(ctx, helper.Progress{Step: helper.StepMapped, Address: r.mapped.Address, Device: device}); err != nil {
		return err
	}
	// I6: the file system is not touched until the cluster knows which client to cut off.
	if err := r.Caller.AwaitGo(ctx); err != nil {
		return fmt.Errorf("wait for the client's address to be committed: %w", err)
	}
	if r.plan.Stage == core.StagePromoted {
		return r.keep(ctx, loop)
	}
	if err := r.mount(ctx, device); err != nil {
		return err
	}
	if loop != nil {
		// From here on the mount keeps the device.
		if err := loop.Release(); err != nil {
			return err
		}
	}
	r.record.Storage.Took = clock.Since(ctx, began) // saved with the container's init
	return r.report(ctx, helper.Progress{Step: helper.StepMounted})
}

// keep finishes an activation once the device is mapped, because Pacemaker mounts it.
func (r *run) keep(ctx context.Context, loop Loop) error {
	if err := r.ready(ctx); err != nil {
		return err
	}
	if loop != nil {
		r.undo = append(r.undo, func(context.Context) error { return loop.Drop() })
		if err := loop.Keep(); err != nil {
			return err
		}
	}
	r.record.Storage.ExternalMount = true
	if err := r.save(); err != nil {
		return err
	}
	// I7: a stop may have detached it before it was kept.
	if err := r.ready(ctx); err != nil {
		return err
	}
	if err := r.report(ctx, helper.Progress{Step: helper.StepPromoted}); err != nil {
		return err
	}
	if loop != nil {
		_ = loop.Release() // closed with the process at the latest
	}
	return nil
}

func (r *run) mapImage(ctx context.Context) error {
	if err := r.ready(ctx); err != nil {
		return err
	}
	mapped, err := r.mapWithRetries(ctx)
	if err != nil {
		return fmt.Errorf("map volume: %w", err)
	}
	r.mapped = mapped
	r.undo = append(r.undo, r.unmap)
	r.record.Storage.Address, r.record.Storage.NoCacheReason = mapped.Address, mapped.NoCache
	if mapped.PID > 0 {
		if r.record.Mapper, err = release.ProcessOf(mapped.PID); err != nil {
			return fmt.Errorf("the mapper exited immediately: %w", err)
		}
	}
	return r.save()
}

// maxCephTimeout is the timeout for one request to Ceph in the last attempts to map an image.
const maxCephTimeout = 20 * time.Second

// mapWithRetries maps the image. If Ceph gives no response, it tries again for as long as the plan allows, and
// gives Ceph more time for each response. Nothing is left of an attempt that failed.
func (r *run) mapWithRetries(ctx context.Context) (helper.Mapped, error) {
	began := clock.Now(ctx)
	for {
		mapped, err := r.mapRolledBack(ctx)
		failure := fault.WithCode(err, fault.CodeCephAway)
		if failure == nil || clock.Since(ctx, began) >= r.plan.CephPatience {
			return mapped, err
		}
		timeout := &r.plan.Volume.Ceph.Timeout
		*timeout = min(2*max(*timeout, storage.CephTimeout), maxCephTimeout)
		if err := clock.Pause(ctx, cephRetryEvery); err != nil {
			return mapped, failure
		}
		if err := r.ready(ctx); err != nil {
			return mapped, err
		}
	}
}

func (r *run) unmap(ctx context.Context) error {
	note := func(kind release.MarkKind) error {
		if !r.record.Storage.Kind.ByKernel() { // other mappers record that themselves
			return nil
		}
		return r.Records.Mark(r.record, kind, "after a failed start")
	}
	begun := note(release.MarkUnmapping)
	if err := r.Mapper.Unmap(ctx, r.plan, r.mapped); err != nil {
		return errors.Join(err, r.Records.Mark(r.record, release.MarkDirty, "unmap after a failed start: "+err.Error()))
	}
	return errors.Join(begun, note(release.MarkUnmapped))
}

// attach returns the block device. The loop device is nil if the mapping is a block device itself.
func (r *run) attach(ctx context.Context) (Loop, string, error) {
	if r.mapped.Device != "" {
		return nil, r.mapped.Device, nil
	}
	if err := r.ready(ctx); err != nil {
		return nil, "", err
	}
	loop, err := r.Disk.Attach(ctx, r.mapped.File)
	if err != nil {
		return nil, "", fmt.Errorf("attach volume: %w", err)
	}
	r.undo = append(r.undo, func(ctx context.Context) error {
		_ = loop.Release() // a second release is harmless
		return loop.Cleared(ctx)
	})
	return loop, loop.Name(), nil
}

func (r *run) mount(ctx context.Context, device string) error {
	v := r.plan.Volume
	if err := r.ready(ctx); err != nil {
		return err
	}
	if err := r.Disk.Check(ctx, device, v.Spec.FS); err != nil {
		return err
	}
	if err := r.ready(ctx); err != nil {
		return err
	}
	// Added before the effect, so that a mount that completes after the timeout is undone too.
	r.undo = append(r.undo, func(ctx context.Context) error { return r.Disk.Unmount(ctx, v.Mount) })
	return r.Disk.Mount(ctx, device, v.Mount, v.Spec.FS)
}

// grow completes the growth of a volume that was stopped or interrupted. The service starts without
// it too: a status then shows that the file system is smaller than its volume.
func (r *run) grow(ctx context.Context) {
	ctx, cancel := clock.WithTimeout(ctx, min(growTimeout, r.plan.Limit/cacheShare))
	defer cancel()
	_ = r.Disk.Grow(ctx, r.record.Storage.Device, r.record.Storage.Mount, r.plan.Volume.Spec.FS)
}

func (r *run) container(ctx context.Context) error {
	if err := r.ready(ctx); err != nil {
		return err
	}
	if r.plan.Restart { // another process mounted it, maybe long ago
		if err := r.Disk.Carries(ctx, r.plan.Run, r.record); err != nil {
			return fail(fault.CodeFileSystem, "the container of %s would not run on its own volume: %v", r.plan.Service, err)
		}
	}
	r.grow(ctx)
	init, signal, err := r.Container.Start(ctx, r.plan)
	if err != nil {
		failure := fault.WithCode(err, fault.CodeContainerStart)
		if failure != nil && r.Disk.Full(ctx, r.plan.Volume.Mount) {
			return fail(fault.CodeVolumeFull, "the volume is full: `keepone volume grow %s --size +10G`, or free space; %s", r.plan.Service, failure.Message)
		}
		return err
	}
	r.undo = append(r.undo, func(ctx context.Context) error { return r.Container.Kill(ctx, init) })
	r.record.Init, r.record.HaltSignal = init, signal
	if err := r.save(); err != nil {
		return err
	}
	// I7: a stop during the start may have missed what LXC created last.
	if err := r.ready(ctx); err != nil {
		return err
	}
	return r.report(ctx, helper.Progress{Step: helper.StepStarted, InitPID: init.PID, HaltSignal: signal})
}

// link creates the service's device link. Pacemaker's Filesystem agent compares it with the mounted
// device when a running service is handed to Pacemaker. Nothing else needs it, so its failure does
// not fail the start.
func (r *run) link() {
	if release.LinkDevice(r.plan.Run, r.record) != nil {
		return
	}
	r.undo = append(r.undo, func(context.Context) error { return release.UnlinkDevice(r.plan.Run, r.plan.Service) })
}

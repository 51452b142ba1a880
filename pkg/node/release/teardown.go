package release

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// teardown is one running stop.
type teardown struct {
	*host
	runDir  string
	record  Record
	options Options
	result  Result
	dirty   bool // a step failed, timed out or could not be checked: the volume is not vacated
	// hasStuckProcesses: killed processes wait for something other than the volume, see containStuck.
	hasStuckProcesses bool
}

// step runs one step of the stop within its timeout. It returns false after an error.
func (t *teardown) step(ctx context.Context, name string, limit time.Duration, do func(context.Context) error) bool {
	started := time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := do(ctx)
	t.result.Steps = append(t.result.Steps, Step{Name: name, Took: time.Since(started)})
	if err != nil {
		t.fail(fmt.Sprintf("%s: %v", name, err))
	}
	return err == nil
}

func (t *teardown) fail(reason string) {
	t.dirty = true
	t.result.Reasons = append(t.result.Reasons, reason)
}

func (h *host) stopContainer(ctx context.Context, runDir string, r Record, o Options) Result {
	t := &teardown{host: h.sparingLaterRuns(runDir, r), runDir: runDir, record: r, options: o}
	t.shutDown(ctx)
	t.contain(ctx, o.ContainTimeout)
	if o.UnmountFollows && !t.prepareUnmount(ctx) {
		t.markDirty()
		t.step(context.WithoutCancel(ctx), "cut", schedulingMargin, t.cutStorage) // I7: neither a process nor the unmount may wait for the storage
		if !t.result.Contained {
			t.contain(ctx, o.ContainTimeout)
		}
	}
	return t.result
}

// prepareUnmount reports whether the container is contained and its volume is written back.
func (t *teardown) prepareUnmount(ctx context.Context) bool {
	if !t.result.Contained && !t.cgroups.AllDying(t.record.Cgroups.Container) {
		return false
	}
	return t.step(ctx, "sync", t.options.SyncTimeout, t.syncAndContainStuck) && t.result.Contained
}

func (h *host) stop(ctx context.Context, runDir string, r Record, o Options) Result {
	t := &teardown{host: h.sparingLaterRuns(runDir, r), runDir: runDir, record: r, options: o}
	t.shutDown(ctx)
	t.contain(ctx, o.ContainTimeout)
	defer t.lockStorage(ctx)()
	if err := r.checkLaterRun(runDir); err != nil {
		t.result.Contained = false // I7: a later run of the service is running
		t.fail(err.Error())
		return t.result
	}
	t.findDevice()
	t.applyEarlierMarks()
	if !t.releaseStorage(ctx) {
		t.markDirty()
		t.force(ctx)
	}
	t.verify(ctx)
	t.result.Vacated = t.result.Contained && !t.dirty
	if t.result.Vacated {
		if err := t.mark(MarkVacated); err != nil {
			t.result.Reasons = append(t.result.Reasons, err.Error()) // the volume is vacated all the same
		}
	}
	return t.result
}

// shutDown writes the tombstone and then asks the container's init to shut down.
func (t *teardown) shutDown(ctx context.Context) {
	t.step(ctx, "tombstone", schedulingMargin, func(context.Context) error {
		return WriteTombstone(t.runDir, t.record.Service, t.record.Epoch, t.record.Run, t.options.Reason)
	})
	// I7: the container's processes can't end while they wait for a frozen file system.
	if err := t.thawLeft(context.WithoutCancel(ctx), t.runDir, t.record); err != nil {
		t.result.Reasons = append(t.result.Reasons, err.Error())
	}
	if t.options.ShutdownTimeout <= 0 || t.record.HaltSignal <= 0 || t.record.Init.PID == 0 {
		return
	}
	if t.cgroups.IsFrozen(t.record.Cgroups.Container) { // I5: without a lease it must not even run to shut down
		return
	}
	started := time.Now()
	ctx, cancel := context.WithTimeout(ctx, t.options.ShutdownTimeout)
	defer cancel()
	t.record = t.withCurrentInit(t.runDir, t.record) // it may have rebooted since the record was read
	if t.record.Init.isStuck() {                     // it was killed earlier, so it can't react
		return
	}
	_ = t.mark(MarkShutdownRequested)
	err := t.record.Init.ShutDown(ctx, t.record.HaltSignal)
	t.result.Steps = append(t.result.Steps, Step{Name: "halt", Took: time.Since(started)})
	if err != nil {
		// It is killed next. That loses nothing that a flush has acknowledged (I8).
		t.result.Reasons = append(t.result.Reasons, "halt: the container did not shut down within its timeout: "+err.Error())
	}
}

func (t *teardown) contain(ctx context.Context, timeout time.Duration) {
	c := t.host.contain(ctx, t.runDir, t.record, t.options.Reason, timeout, false)
	t.result.Contained = c.Done
	t.result.Steps = append(t.result.Steps, Step{Name: "contain", Took: c.Took})
	for _, reason := range c.Reasons {
		t.result.Reasons = append(t.result.Reasons, "contain: "+reason)
	}
	if c.Done && len(c.Reasons) > 0 { // without Done nothing is vacated anyway, unless the processes exit later
		t.dirty = true
	}
	if c.Done && len(t.record.Network.Links) > 0 {
		t.leaveBridge(t.record.Network.Links[0])
	}
}

// leaveBridge takes the link of a killed container off its bridge. The link stays for minutes if the container had
// connections, and the bridge would send to it what this node and its virtual machines send to the next holder.
// No guarantee depends on it, so an error does not fail the stop.
func (t *teardown) leaveBridge(link string) {
	if index, err := t.links.Find(link); err == nil && index != 0 {
		_ = t.calls.doOnce(fmt.Sprintf("take link %s (%d) off its bridge", link, index), callTimeout, func() error { return t.links.LeaveBridge(index) })
	}
}

// lockStorage waits until no other stop of the service works on the volume. Two stops at once would
// each take the other's steps for failures, and cut off what is being written back (I8). It does
// not wait longer than otherStopTimeout for a stop that hangs or is paused (I7).
func (t *teardown) lockStorage(ctx context.Context) (unlock func()) {
	// Without the caller's cancellation: a caller in a hurry must not interrupt the other stop.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), otherStopTimeout)
	defer cancel()
	unlock, err := lockStop(ctx, t.runDir, t.record.Service)
	if err != nil {
		t.result.Reasons = append(t.result.Reasons, "wait for another stop: "+err.Error())
		return func() {}
	}
	return unlock
}

// applyEarlierMarks fails the stop if an earlier stop of the same run has lost a write. The kernel
// reports a lost write only once (I8).
func (t *teardown) applyEarlierMarks() {
	marks, err := ReadMarks(t.runDir, t.record.Service, t.record.Epoch, t.record.Run)
	switch {
	case err != nil:
		t.fail(err.Error())
	case marks.Dirty:
		t.fail("an earlier stop could not flush, unmount and unmap the volume without an error")
	case marks.Unmapping:
		t.fail("an earlier stop died while it unmapped the volume: its storage client may still exist")
		t.markDirty()
	}
}

// markDirty notes for all later stops that this one may have lost writes.
func (t *teardown) markDirty() {
	reason := "unknown"
	if n := len(t.result.Reasons); n > 0 {
		reason = t.result.Reasons[n-1]
	}
	if err := Mark(t.runDir, t.record.Service, t.record.Epoch, t.record.Run, MarkDirty, reason); err != nil {
		t.fail(err.Error())
	}
}

func (t *teardown) mark(kind MarkKind) error {
	return Mark(t.runDir, t.record.Service, t.record.Epoch, t.record.Run, kind, t.options.Reason)
}

// releaseStorage flushes, unmounts and unmaps the volume in order. After the first failure it returns false, and
// the caller must use force. A step may also use the time that the steps before it have left: a slow node needs
// it, and the stop has the same total timeout (I7).
func (t *teardown) releaseStorage(ctx context.Context) bool {
	o, left := &t.options, time.Duration(0)
	for _, s := range []struct {
		name  string
		limit *time.Duration
		do    func(context.Context) error
	}{
		{"sync", &o.SyncTimeout, t.syncAndContainStuck},
		{"unmount", &o.UnmountTimeout, t.unmount},
		{"unmap", &o.UnmapTimeout, t.unmapUnlessStuck},
		{"mapper", &o.MapperTimeout, t.stopMapper},
	} {
		*s.limit += left
		began := time.Now()
		if !t.step(ctx, s.name, *s.limit, s.do) {
			return false
		}
		left = max(*s.limit-time.Since(began), 0)
	}
	return true
}

// sync writes back the file system and checks it for errors (I8). The container is dead, so there
// are no new writes.
func (t *teardown) sync(ctx context.Context) error {
	mounts, err := t.volumeMounts()
	if err != nil {
		return err
	}
	for _, m := range mounts {
		if m.Path != t.record.Storage.Mount {
			continue
		}
		if err := t.mounts.Sync(ctx, m); err != nil {
			return err
		}
		if problem := t.mounts.FileSystemError(m); problem != "" {
			t.fail("sync: " + problem)
			t.markDirty()
		}
	}
	return nil
}

// volumeMounts returns the mounts at the mount point and below it, and all other mounts of the same
// device.
func (t *teardown) volumeMounts() ([]Mount, error) {
	all, err := t.mounts.List()
	if err != nil || t.record.Storage.Mount == "" {
		return nil, err
	}
	type number struct{ major, minor uint32 }
	devices := map[number]bool{}
	for _, m := range all {
		if m.Path == t.record.Storage.Mount && m.Major != 0 {
			devices[number{m.Major, m.Minor}] = true
		}
	}
	var found []Mount
	for _, m := range all {
		if m.Under(t.record.Storage.Mount) || devices[number{m.Major, m.Minor}] {
			found = append(found, m)
		}
	}
	return found, nil
}

// unmount unmounts the volume here and in all other mount namespaces. A program that was started in
// a namespace of its own, such as a virtual machine or a unit with PrivateTmp, has a copy of the
// mount. That would keep the device in use for as long as the program runs.
func (t *teardown) unmount(ctx context.Context) error {
	if err := t.unmountHere(ctx); err != nil || t.record.Storage.Mount == "" {
		return err
	}
	if err := t.mounts.UnmountElsewhere(ctx, t.record.Storage.Mount); err != nil && !errors.Is(err, unix.ENOENT) {
		t.result.Reasons = append(t.result.Reasons, "unmount: other mount namespaces may still have the volume: "+err.Error()) // unmap fails in that case
	}
	return nil
}

// unmountHere unmounts from the top down. A mount may stay busy for a moment, until the container's
// last mount namespace is gone.
func (t *teardown) unmountHere(ctx context.Context) error {
	return waitFor(ctx, t.options.UnmountTimeout, func() (bool, error) {
		mounts, err := t.volumeMounts()
		if err != nil || len(mounts) == 0 {
			return err == nil, err
		}
		top := mounts[len(mounts)-1]
		if err := t.mounts.Unmount(ctx, top.Path, false); err != nil && !errors.Is(err, unix.EINVAL) {
			return false, fmt.Errorf("%s: %w", top.Path, err) // EINVAL: it is not mounted any longer
		}
		return false, nil
	})
}

// findDevice takes the device from the mount, if the starter died before it saved the device.
func (t *teardown) findDevice() {
	mounts, _ := t.mounts.List()
	for _, m := range mounts {
		if t.record.Storage.Device == "" && m.Path == t.record.Storage.Mount && m.Major != 0 {
			t.record.Storage.Device = m.Source
		}
	}
}

// deviceQuery describes the volume's device.
func (t *teardown) deviceQuery() deviceQuery {
	q := t.record.deviceQuery()
	m, err := LoadMapper(t.runDir, t.record.Service)
	if err == nil && q.device == "" {
		q.device = m.Device
	}
	q.connection = t.mountedConnection()
	return q
}

// mountedConnection returns the number of the FUSE connection that is mounted for the service, or 0.
// The number in mapper.json is not used. A mapper that waits for Ceph outlives its mount, and the
// kernel gives the number to the next mount, which may be another service's (I8).
func (t *teardown) mountedConnection() uint32 {
	mounts, _ := t.mounts.List()
	for _, mount := range mounts {
		if t.record.Storage.FuseDir != "" && mount.Path == t.record.Storage.FuseDir && mount.Major == 0 {
			return mount.Minor
		}
	}
	return 0
}

// unmap detaches the device and waits until the kernel has removed it. The device stays while any
// mount namespace has the file system.
func (t *teardown) unmap(ctx context.Context) error {
	t.removeDeviceLink()
	if !t.deviceQuery().namesDevice() {
		return errors.New("the record does not say what was mapped")
	}
	// The kernel's client reports a clean end only in its response to this request. The marks say whether the
	// response was seen. A mapper in user space writes a report when it exits.
	byKernel := t.record.Storage.Kind.ByKernel()
	if byKernel {
		if err := t.mark(MarkUnmapping); err != nil {
			t.result.Reasons = append(t.result.Reasons, err.Error()) // I7: a full disk must not prevent the stop
		}
	}
	t.checkDeviceReads(ctx)
	err := waitFor(ctx, t.options.UnmapTimeout, func() (bool, error) {
		want := t.deviceQuery()
		devices, err := t.devices.Find(ctx, want)
		if err != nil || len(devices) == 0 {
			return err == nil, err
		}
		var errs []error
		for _, device := range devices {
			errs = append(errs, t.devices.Detach(ctx, device, want))
		}
		return false, errors.Join(errs...)
	})
	if err != nil {
		return err
	}
	t.devices.RemoveLoop(ctx, t.record.Storage.Device)
	if byKernel {
		return t.mark(MarkUnmapped)
	}
	return nil
}

// verify checks everything once more. A step counts only if the kernel confirms it.
func (t *teardown) verify(ctx context.Context) {
	t.step(context.WithoutCancel(ctx), "verify", schedulingMargin, func(ctx context.Context) error {
		mounts, err1 := t.volumeMounts()
		fuse, err2 := t.fuseMounted()
		devices, err3 := t.devices.Find(ctx, t.deviceQuery())
		mapping, err4 := t.cgroups.Populated(t.record.Cgroups.Mapper)
		running, err5 := t.cgroups.Populated(t.record.Cgroups.Container)
		if err := errors.Join(err1, err2, err3, err4, err5); err != nil {
			return err
		}
		isStillStuck := t.hasStuckProcesses && t.cgroups.AllDying(t.record.Cgroups.Container)
		if running && !isStillStuck {
			t.result.Contained = false
		}
		// I7: any of these could still write to the volume, so the service is not vacated.
		isAttached := len(mounts) > 0 || fuse || len(devices) > 0
		if isAttached || mapping || running {
			return fmt.Errorf("still here: %d mounts, FUSE mount %t, devices %v, mapper %t, processes %t",
				len(mounts), fuse, devices, mapping, running)
		}
		return nil
	})
}

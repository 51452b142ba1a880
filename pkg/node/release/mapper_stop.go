package release

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"
)

// mapperOf returns the mapper's process. mapper.json has it too, in case the starter died before it
// saved the record.
func mapperOf(runDir string, r Record) Process {
	if m, err := LoadMapper(runDir, r.Service); err == nil && m.PID != 0 {
		return m.Process
	}
	return r.Mapper
}

// stopMapper asks the mapper to exit. It returns nil only if the mapper has written, as its last
// act, that it has flushed and unlocked the image without an error.
func (t *teardown) stopMapper(ctx context.Context) error {
	mapper := mapperOf(t.runDir, t.record)
	// A kernel mapping has no such process. Its writes are flushed and its lock is released when the kernel has
	// completed the request to remove the device, for which unmap waits. A mapper.json is from an earlier mapper
	// then.
	if mapper.PID == 0 || t.record.Storage.Kind.ByKernel() {
		return t.checkNoMapper()
	}
	// I7: this check comes after the process was read, so that it is not a later run's.
	if err := t.record.checkLaterRun(t.runDir); err != nil {
		return err
	}
	if err := mapper.Signal(int(unix.SIGTERM)); err != nil {
		return err
	}
	t.unmountFuseElsewhere(ctx, mapper)
	if err := mapper.Wait(ctx); err != nil {
		return err
	}
	err := waitForFact(ctx, t.options.MapperTimeout, func() (bool, error) {
		populated, err := t.cgroups.Populated(t.record.Cgroups.Mapper)
		return !populated && err == nil, err
	})
	if err != nil {
		return fmt.Errorf("mapper's cgroup: %w", err)
	}
	return t.checkMapperExit(mapper)
}

// unmountFuseElsewhere removes copies of the mapper's FUSE mount in other mount namespaces, after
// the mapper has unmounted it here. The mapper does not exit while there are any.
func (t *teardown) unmountFuseElsewhere(ctx context.Context, mapper Process) {
	if t.record.Storage.FuseDir == "" {
		return
	}
	err := waitForFact(ctx, t.options.MapperTimeout, func() (bool, error) {
		mounted, err := t.fuseMounted()
		alive, _ := mapper.Alive()
		return !mounted || !alive, err
	})
	if err == nil {
		err = t.mounts.UnmountElsewhere(ctx, t.record.Storage.FuseDir)
	}
	if err != nil && !errors.Is(err, unix.ENOENT) {
		t.result.Reasons = append(t.result.Reasons, "mapper: other mount namespaces may still have its mount: "+err.Error())
	}
}

// checkMapperExit returns nil if the mapper has reported a clean exit.
func (t *teardown) checkMapperExit(mapper Process) error {
	exit, err := LoadMapperExit(t.runDir, t.record.Service)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return errors.New("the mapper exited without a report: its last writes may be lost")
	case err != nil:
		return err
	case exit.Process != mapper:
		return errors.New("the mapper exited without a report: the one that exists is from an earlier mapper")
	case !exit.Clean():
		return fmt.Errorf("the mapper exited with flushed=%t unlocked=%t ioErrors=%d", exit.Flushed, exit.Unlocked, exit.IOErrors)
	}
	return nil
}

// checkNoMapper returns nil if nothing was mapped, or if the kernel mapped it. Without a recorded
// mapper, the starter may have died before the mapper saved its process. That mapper may still run,
// or may have exited without a flush.
func (t *teardown) checkNoMapper() error {
	populated, err := t.cgroups.Populated(t.record.Cgroups.Mapper)
	switch {
	case err != nil:
		return fmt.Errorf("mapper's cgroup: %w", err)
	case populated:
		return errors.New("an unknown mapper is running")
	case t.record.Storage.Device != "" && !t.record.Storage.Kind.ByKernel():
		return errors.New("the volume was mapped by an unknown mapper: its last writes may be lost")
	case t.record.Storage.Address != "" && !t.record.Storage.Kind.ByKernel():
		return errors.New("an unknown mapper opened the image: its last writes may be lost")
	}
	return t.checkNoLockLeft()
}

// checkNoLockLeft returns an error if the kernel may have left the image's lock to a dead client (I3).
// Call it once the mapper's cgroup is empty, because the mapper can write its marks until then.
func (t *teardown) checkNoLockLeft() error {
	marks, err := ReadMarks(t.runDir, t.record.Service, t.record.Epoch, t.record.Run)
	if err != nil {
		return err
	}
	if marks.Locking {
		return errors.New("the kernel did not finish mapping the image, and may have left its lock behind")
	}
	return nil
}

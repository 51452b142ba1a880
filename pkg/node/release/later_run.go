package release

import (
	"context"
	"errors"
	"fmt"
)

// All runs of a service use the same cgroups, mount point, mapper files and link. A stop may be
// paused for any time, and the service may be started again on this node before it continues. A run
// saves its record before its first effect, and starts only if nothing of the previous run is left.
// So a stop checks for a later record before each of its own effects (I7).

// errLaterRun is returned if a later run of the service exists. Nothing of it may be touched.
var errLaterRun = errors.New("a later run of the service is here and is left alone")

// isAfter reports whether r is a later run than other.
func (r Record) isAfter(other Record) bool {
	if r.Epoch != other.Epoch {
		return r.Epoch > other.Epoch
	}
	return r.Run > other.Run
}

// checkLaterRun returns errLaterRun if a later run than r has a record. A record that can't be read
// must not prevent a stop (I7), so it counts as none.
func (r Record) checkLaterRun(runDir string) error {
	newest, err := load(runDir, r.Service)
	if err == nil && newest.isAfter(r) {
		return fmt.Errorf("%w (epoch %d, run %d)", errLaterRun, newest.Epoch, newest.Run)
	}
	return nil
}

// sparingLaterRuns returns the host for a stop of r. If a later run exists, all effects on it
// return errLaterRun instead.
func (h *host) sparingLaterRuns(runDir string, r Record) *host {
	if h.sparesLaterRuns {
		return h
	}
	check := func() error { return r.checkLaterRun(runDir) }
	return &host{
		sparesLaterRuns: true,
		cgroups:         cgroupsSparingLaterRuns{h.cgroups, check},
		links:           linksSparingLaterRuns{h.links, check},
		mounts:          mountsSparingLaterRuns{h.mounts, check},
		devices:         devicesSparingLaterRuns{h.devices, check},
		calls:           h.calls,
	}
}

type cgroupsSparingLaterRuns struct {
	cgroupTree
	check func() error
}

func (s cgroupsSparingLaterRuns) Kill(path string) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.cgroupTree.Kill(path)
}

func (s cgroupsSparingLaterRuns) SetFrozen(path string, frozen bool) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.cgroupTree.SetFrozen(path, frozen)
}

// Init checks after the init was found, so that it is not a later run's.
func (s cgroupsSparingLaterRuns) Init(path string) (Process, bool) {
	init, ok := s.cgroupTree.Init(path)
	return init, ok && s.check() == nil
}

type linksSparingLaterRuns struct {
	linkTable
	check func() error
}

// Find checks after the link was found, so that it is not a later run's.
func (s linksSparingLaterRuns) Find(name string) (int, error) {
	index, err := s.linkTable.Find(name)
	if err == nil && index != 0 {
		err = s.check()
	}
	return index, err
}

type mountsSparingLaterRuns struct {
	mountTable
	check func() error
}

func (s mountsSparingLaterRuns) Sync(ctx context.Context, m Mount) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.mountTable.Sync(ctx, m)
}

func (s mountsSparingLaterRuns) Unmount(ctx context.Context, path string, detach bool) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.mountTable.Unmount(ctx, path, detach)
}

func (s mountsSparingLaterRuns) UnmountElsewhere(ctx context.Context, path string) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.mountTable.UnmountElsewhere(ctx, path)
}

type devicesSparingLaterRuns struct {
	deviceTable
	check func() error
}

func (s devicesSparingLaterRuns) Detach(ctx context.Context, device string, want deviceQuery) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.deviceTable.Detach(ctx, device, want)
}

func (s devicesSparingLaterRuns) RemoveLoop(ctx context.Context, device string) {
	if s.check() == nil {
		s.deviceTable.RemoveLoop(ctx, device)
	}
}

func (s devicesSparingLaterRuns) Abort(ctx context.Context, want deviceQuery) error {
	if err := s.check(); err != nil {
		return err
	}
	return s.deviceTable.Abort(ctx, want)
}

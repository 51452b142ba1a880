package release

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A job that fills or copies a volume mounts it in a subdirectory of the service's Dir, and holds an exclusive flock on
// that Dir. Such mounts without the lock are what a killed job has left.

// The subdirectories in which jobs mount a volume.
const (
	JobDirPrefix   = "create-"
	AdoptionLUNDir = "adopt-lun"
)

const (
	// loopMajor is the major number of all loop devices.
	loopMajor = 7
	// busyTimeout is how long the unmount of a job waits for the last programs to close their files.
	busyTimeout = 30 * time.Second
)

// ErrJobRuns is returned while a job uses the volume of the service on this node.
var ErrJobRuns = errors.New("a job is filling or copying the volume on this node")

// LockJob makes the caller the only job of the service with the directory dir, and removes the mounts of killed jobs. It
// returns ErrJobRuns if another job still runs when ctx is done.
func LockJob(ctx context.Context, dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory: %w", err)
	}
	for {
		unlock, err = tryJobLock(dir, unix.LOCK_EX)
		if err == nil {
			break
		}
		if !errors.Is(err, ErrJobRuns) || ctx.Err() != nil {
			return nil, err
		}
		time.Sleep(lockPoll)
	}
	if _, err := system().removeJobMounts(ctx, dir); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// RemoveKilledJob removes the mounts that a killed job has left in a service's directory, and reports whether there
// were any. It returns ErrJobRuns if the job is alive.
func RemoveKilledJob(ctx context.Context, dir string) (bool, error) {
	return system().removeKilledJob(ctx, dir)
}

func (h *host) removeKilledJob(ctx context.Context, dir string) (bool, error) {
	unlock, err := tryJobLock(dir, unix.LOCK_SH)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer unlock()
	return h.removeJobMounts(ctx, dir)
}

func tryJobLock(dir string, mode int) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), mode|unix.LOCK_NB); err != nil {
		_ = f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, ErrJobRuns
		}
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return func() { _ = f.Close() }, nil
}

// isOfRunningJob reports whether a mount below a service's directory belongs to a job that is alive.
func isOfRunningJob(m Mount, dir string) bool {
	if jobDirOf(m, dir) == "" {
		return false
	}
	unlock, err := tryJobLock(dir, unix.LOCK_SH)
	if err == nil {
		unlock()
	}
	return errors.Is(err, ErrJobRuns)
}

// jobDirOf returns the job's subdirectory of dir that contains a mount, or "" if the mount is not of a job.
func jobDirOf(m Mount, dir string) string {
	below, isBelow := strings.CutPrefix(m.Path, dir+"/")
	name, _, _ := strings.Cut(below, "/")
	if isBelow && (strings.HasPrefix(name, JobDirPrefix) || name == AdoptionLUNDir) {
		return filepath.Join(dir, name)
	}
	return ""
}

// removeJobMounts needs the lock of dir. The loop device of an image has lost its server with the job, and can't write
// any more, so it may be detached while it is in use. A LUN could still be written to, and stays in view then (I7).
func (h *host) removeJobMounts(ctx context.Context, dir string) (bool, error) {
	mounts, err := h.mounts.List()
	if err != nil {
		return false, err
	}
	mounts = slices.DeleteFunc(mounts, func(m Mount) bool { return jobDirOf(m, dir) == "" })
	for _, m := range slices.Backward(mounts) {
		isDead := m.Major == loopMajor || strings.HasPrefix(m.Type, "fuse")
		if err := ignoreUnmounted(h.mounts.Unmount(ctx, m.Path, isDead)); err != nil {
			return true, fmt.Errorf("an interrupted job has left the volume mounted at %s. Stop the programs that `fuser -vm %[1]s` lists: %w", m.Path, err)
		}
		if m.Major == loopMajor {
			h.devices.RemoveLoop(ctx, m.Source)
		}
		// Only empty directories are removed, and one that stays does no harm.
		_ = os.Remove(m.Path)
		_ = os.Remove(jobDirOf(m, dir))
	}
	return len(mounts) > 0, nil
}

func ignoreUnmounted(err error) error {
	return ignoreErrno(ignoreErrno(err, unix.EINVAL), unix.ENOENT)
}

// SyncJobMount writes back the file system that a job has mounted at path, and returns the errors of its writes.
//
// A child process makes this call and that of UnmountJob, because the job serves the device. If it were killed while one of its
// own threads waits for that device, it could never exit.
func SyncJobMount(ctx context.Context, path string) error {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return fmt.Errorf("write back %s: %w", path, err)
	}
	if err := system().mounts.Sync(ctx, Mount{Path: path, Major: unix.Major(st.Dev), Minor: unix.Minor(st.Dev)}); err != nil {
		return fmt.Errorf("write back %s: %w", path, err)
	}
	return nil
}

// UnmountJob unmounts what a job has mounted at path, if anything.
func UnmountJob(ctx context.Context, path string) error {
	for began := time.Now(); ; {
		err := ignoreUnmounted(system().mounts.Unmount(ctx, path, false))
		if err == nil {
			return nil
		}
		waited := time.Since(began)
		if !errors.Is(err, unix.EBUSY) || waited > busyTimeout {
			return fmt.Errorf("unmount %s: %w", path, err)
		}
		time.Sleep(nextPoll(waited))
	}
}

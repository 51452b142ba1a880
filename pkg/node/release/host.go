package release

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// The parts of the kernel that a stop uses. Tests have fakes of them. The lab tests check that the
// real ones behave in the same way.
type (
	// cgroupTree is cgroup v2. After an error the response is unknown.
	cgroupTree interface {
		Populated(path string) (bool, error) // whether a process is in it or below it. false if it does not exist
		Kill(path string) error              // sends SIGKILL to all processes in it and below it, once
		Init(path string) (Process, bool)    // the init of the container in it
		AllDying(path string) bool           // all processes were killed, and never return from the kernel
		Survivors(path string) []string      // describes the processes that are left

		SetFrozen(path string, frozen bool) error      // may hang
		IsFrozen(path string) bool                     // false if that can't be read
		KillOutsiders(path string, init Process) error // kills the container's processes in other cgroups
	}
	// linkTable is the network links of the host.
	linkTable interface {
		Find(name string) (index int, err error) // 0 if there is none. It never waits
		Down(index int) error                    // may hang
		Up(index int) error                      // may hang
		Unpin(index int, mac [6]byte) error      // removes an entry of its bridge. May hang
		LeaveBridge(index int) error             // may hang
	}
	// mountTable is the mounts of this mount namespace. Calls that may hang end with their context.
	mountTable interface {
		List() ([]Mount, error)
		Sync(ctx context.Context, m Mount) error // thaws it first
		Thaw(ctx context.Context, m Mount) error
		Unmount(ctx context.Context, path string, detach bool) error
		UnmountElsewhere(ctx context.Context, path string) error // in all other mount namespaces
		FileSystemError(m Mount) string                          // the error that the file system has recorded. Empty: none
	}
	// deviceTable is the block devices of volumes, with what their requests pass through: FUSE
	// connections and caches.
	deviceTable interface {
		Find(ctx context.Context, want deviceQuery) ([]string, error)
		Detach(ctx context.Context, device string, want deviceQuery) error // once, if the device still matches
		Number(device string) (major, minor uint32, err error)
		Read(ctx context.Context, device string) error     // reads one block, bypassing all caches
		RemoveLoop(ctx context.Context, device string)     // removes a loop device that is not attached
		Abort(ctx context.Context, want deviceQuery) error // makes all requests fail, as far as that is possible
	}
)

// host is this machine, as a stop uses it.
type host struct {
	cgroups         cgroupTree
	links           linkTable
	mounts          mountTable
	devices         deviceTable
	calls           *pendingCalls
	sparesLaterRuns bool // see sparingLaterRuns
}

// kernelCalls tracks the calls of this process that may hang, whichever stop made them.
var kernelCalls pendingCalls

func system() *host {
	return &host{
		cgroups: cgroupFS{proc: "/proc"},
		links:   netLinks{},
		mounts:  kernelMounts{proc: "/proc", sys: "/sys"},
		devices: kernelDevices{sys: "/sys", dev: "/dev", readProgram: guardProgram},
		calls:   &kernelCalls,
	}
}

// pollInterval is the first time between two checks of a fact that should change soon. Later checks
// are less frequent, because a check may start a process.
const pollInterval = 5 * time.Millisecond

func nextPoll(waited time.Duration) time.Duration { return max(pollInterval, waited/8) }

var errTimedOut = errors.New("timed out")

// waitForFact is waitFor with one more check after the timeout. It is for facts that do not depend on a call that
// the timeout has interrupted. On a busy machine, waitFor may check them too late.
func waitForFact(ctx context.Context, limit time.Duration, done func() (bool, error)) error {
	err := waitFor(ctx, limit, done)
	if err != nil {
		if ok, _ := done(); ok {
			return nil
		}
	}
	return err
}

// waitFor calls done until it returns true. It returns the last error of done when limit has passed or ctx is done.
func waitFor(ctx context.Context, limit time.Duration, done func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	began := time.Now()
	for {
		ok, err := done()
		if ok {
			return nil
		}
		if errors.Is(err, errLaterRun) {
			return err
		}
		select {
		case <-time.After(nextPoll(time.Since(began))):
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			if err == nil {
				err = errTimedOut
			}
			return fmt.Errorf("%w (%w)", err, ctx.Err())
		}
	}
}

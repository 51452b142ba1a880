package release

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// A thread that calls into a file system or device that hangs can't stop waiting, and its process
// can't exit. So a child process makes these calls. It runs this same program: init below makes the
// call and exits with its errno. A child that hangs is left to the kernel.
const childName = "keepone-release-call"

func init() {
	if len(os.Args) >= 2 && os.Args[0] == childName {
		os.Exit(childMain(os.Args[1:]))
	}
}

// The calls of a child, with their arguments.
const (
	callSync       = "sync"       // path major minor
	callWriteBack  = "write-back" // path major minor, then the run: directory in /run, service, epoch, run
	callSyncOpen   = "sync-open"  // none: it inherits a directory
	callUnmount    = "unmount"    // path flags
	callDetach     = "detach"     // loop device, FUSE connection, its backing_file in sysfs, the expected content of that
	callBackedBy   = "backed-by"  // loop device, FUSE connection. Exits with ENODEV if the device belongs to another one
	callRead       = "read"       // device
	callRemoveLoop = "forget"     // loop control, number of the loop device
	callRemoveRBD  = "remove-rbd" // file, id
	callCutDM      = "cut-dm"     // device mapper's control, UUID
	callRemoveDM   = "remove-dm"  // device mapper's control, UUID
	callMessageDM  = "tell-dm"    // device mapper's control, UUID, message to its target
	callReplace    = "replace"    // directory
	callThaw       = "thaw"       // path major minor
	callFreeze     = "freeze"     // path major minor, file that exists while it is frozen
	callSpare      = "spare-thaw" // that file
)

func childMain(args []string) int {
	err := unix.EINVAL
	call, known := map[string]func([]string) error{
		callSync: childSync, callWriteBack: childWriteBack, callUnmount: childUnmount, callDetach: childDetach,
		callBackedBy: childBackedBy, callRead: childRead, callRemoveLoop: childRemoveLoop, callRemoveRBD: childRemoveRBD, callRemoveDM: childRemoveDM,
		callCutDM: childCutDM, callSyncOpen: childSyncOpen,
		callMessageDM: childMessageDM, callReplace: childReplace, callThaw: childThaw, callFreeze: childFreeze, callSpare: childSpare,
	}[args[0]]
	if !known {
		return int(err)
	}
	if failed := call(args[1:]); failed == nil {
		return 0
	} else if !errors.As(failed, &err) || err == 0 || err > 255 {
		return int(unix.EIO)
	}
	return int(err)
}

// childSync writes back one file system. It thaws one that is frozen: an unmount leaves that in the
// kernel, with its device.
func childSync(args []string) error {
	if len(args) != 3 {
		return unix.EINVAL
	}
	fd, err := openVolume(args[0], args[1], args[2])
	if err != nil {
		return err
	}
	_ = thawVolume(fd) // an error means that it was not frozen
	return unix.Syncfs(fd)
}

func childUnmount(args []string) error {
	if len(args) != 2 {
		return unix.EINVAL
	}
	flags, err := strconv.Atoi(args[1])
	if err != nil {
		return unix.EINVAL
	}
	return unix.Unmount(args[0], flags)
}

// childReplace replaces a directory, on which nothing is mounted here, by an empty one. The kernel
// then unmounts what other mount namespaces have on the old directory (rename(2) and rmdir(2),
// since Linux 3.18).
func childReplace(args []string) error {
	if len(args) != 1 {
		return unix.EINVAL
	}
	empty := args[0] + ".new"
	if err := ignoreErrno(unix.Mkdir(empty, 0o700), unix.EEXIST); err != nil {
		return err
	}
	return unix.Rename(empty, args[0])
}

// childDetach detaches a loop device if it still belongs to the expected file. Its number may have
// become another volume's since it was found. It can't while the device is open.
func childDetach(args []string) error {
	if len(args) != 4 {
		return unix.EINVAL
	}
	fd, err := openLoop(args[:1])
	if err != nil {
		return err
	}
	err = backedBy(fd, args[1])
	switch {
	case errors.Is(err, unix.ENXIO):
		return nil // it is detached already
	case errors.Is(err, unix.ENODEV):
		return nil // it belongs to another volume
	case err != nil || args[1] == "0": // the connection is unknown, or dead: compare the file's path
		text, err := os.ReadFile(args[2])
		if err != nil || backingFile(text) != args[3] {
			return ignoreErrno(err, unix.ENOENT)
		}
	}
	return ignoreErrno(unix.IoctlSetInt(fd, unix.LOOP_CLR_FD, 0), unix.ENXIO)
}

// backedBy returns nil if a loop device belongs to a FUSE connection, ENODEV if it belongs to
// another one, and ENXIO if it is not attached. Connection 0 matches any.
func backedBy(fd int, connection string) error {
	info, err := unix.IoctlLoopGetStatus64(fd)
	if err != nil {
		return err
	}
	if connection != "0" && (strconv.Itoa(int(unix.Minor(info.Device))) != connection || unix.Major(info.Device) != 0) {
		return unix.ENODEV
	}
	return nil
}

// backingFile returns the path in a loop device's backing_file.
func backingFile(text []byte) string {
	return strings.TrimSuffix(strings.TrimSuffix(string(text), "\n"), " (deleted)")
}

func childRemoveLoop(args []string) error {
	if len(args) != 2 {
		return unix.EINVAL
	}
	n, err := strconv.Atoi(args[1])
	if err != nil {
		return unix.EINVAL
	}
	control, err := unix.Open(args[0], unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return unix.IoctlSetInt(control, unix.LOOP_CTL_REMOVE, n)
}

func childBackedBy(args []string) error {
	if len(args) != 2 {
		return unix.EINVAL
	}
	fd, err := openLoop(args[:1])
	if err != nil {
		return err
	}
	if err := backedBy(fd, args[1]); !errors.Is(err, unix.ENXIO) {
		return err
	}
	return unix.ENODEV
}

func openLoop(args []string) (int, error) {
	if len(args) != 1 {
		return -1, unix.EINVAL
	}
	// Read-only: the last close of a writable device writes back, and may hang.
	return unix.Open(args[0], unix.O_RDONLY|unix.O_CLOEXEC, 0)
}

func childRemoveRBD(args []string) error {
	if len(args) != 2 {
		return unix.EINVAL
	}
	return os.WriteFile(args[0], []byte(args[1]), 0)
}

func ignoreErrno(err error, errno unix.Errno) error {
	if errors.Is(err, errno) {
		return nil
	}
	return err
}

// guardProgram returns the path of keepone-guard, if it is beside this program. As a child it
// starts ten times as fast as keeponed, which loads Ceph's libraries first. That matters because a
// cluster manager makes keepone read a block every few seconds. The path is looked up once, because
// the root disk may hang later.
var guardProgram = sync.OnceValue(func() string {
	own, err := os.Executable()
	if err != nil {
		return ""
	}
	guard := filepath.Join(filepath.Dir(own), "keepone-guard")
	if info, err := os.Stat(guard); err != nil || guard == own || !info.Mode().IsRegular() {
		return ""
	}
	return guard
})

// inChild makes one call in a child process. If ctx is done first, the outcome is unknown: the call may still happen.
func inChild(ctx context.Context, args ...string) error {
	return inChildProgram(ctx, "/proc/self/exe", args...)
}

// inChildProgram makes one call in a child process that runs the given program of keepone. While a
// child hangs, the same call waits for it instead of starting another child.
func inChildProgram(ctx context.Context, program string, args ...string) error {
	return kernelCalls.doFresh(ctx, strings.Join(args, " "), func() error {
		cmd := exec.CommandContext(ctx, program) // killed when ctx is done
		cmd.Args = append([]string{childName}, args...)
		cmd.Env = []string{"GOMAXPROCS=1"}
		return childError(ctx, args[0], cmd.Run())
	})
}

func childError(ctx context.Context, call string, err error) error {
	var exit *exec.ExitError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &exit) && exit.ExitCode() > 0:
		return fmt.Errorf("%s: %w", call, unix.Errno(exit.ExitCode()))
	default:
		return fmt.Errorf("%s: %w", call, cmp.Or(ctx.Err(), err))
	}
}

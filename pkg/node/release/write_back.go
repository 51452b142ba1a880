package release

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/core"
)

// WriteBack makes the kernel write the volume's dirty pages. Otherwise they stay in memory for half a minute or
// longer, and a power cut leaves files without their content. It does not begin while a snapshot is taken.
//
// If ctx is done first, the kernel continues, and the next call waits for that one: storage that hangs has at most
// one call, in a process of its own.
func WriteBack(ctx context.Context, runDir string, r Record) error {
	m, err := system().volumeMount(r)
	if err != nil {
		return fmt.Errorf("write back volume: %w", err)
	}
	args := []string{
		callWriteBack, m.Path, strconv.Itoa(int(m.Major)), strconv.Itoa(int(m.Minor)),
		runDir, string(r.Service), strconv.FormatUint(uint64(r.Epoch), 10), strconv.Itoa(r.Run),
	}
	return kernelCalls.doFresh(ctx, fmt.Sprint(args), func() error {
		unlock, err := lockFile(ctx, runDir, r.Service, freezeLock)
		if err != nil {
			return fmt.Errorf("write back volume: %w", err)
		}
		unlock()                                                      // a snapshot that begins later must not wait for storage that hangs
		cmd := exec.Command(cmp.Or(guardProgram(), "/proc/self/exe")) //nolint:noctx // I8: a child that is killed could not note an error
		cmd.Args = append([]string{childName}, args...)
		cmd.Env = []string{"GOMAXPROCS=1"}
		return childError(ctx, callWriteBack, cmd.Run())
	})
}

// childWriteBack writes back one file system. The kernel reports a lost write only to the first caller, so an
// error is recorded for the next stop before the file system can be unmounted (I8).
func childWriteBack(args []string) error {
	if len(args) != 7 {
		return unix.EINVAL
	}
	epoch, err1 := strconv.ParseUint(args[5], 10, 64)
	run, err2 := strconv.Atoi(args[6])
	if err1 != nil || err2 != nil {
		return unix.EINVAL
	}
	fd, err := openVolume(args[0], args[1], args[2])
	if err != nil {
		return err
	}
	if err = unix.Syncfs(fd); err != nil {
		err = errors.Join(err, Mark(args[3], core.ServiceName(args[4]), core.Epoch(epoch), run, MarkDirty, "write back: "+err.Error()))
	}
	return err // the end of this process closes fd
}

// lostWrite returns why writes of the grant may be lost, as an earlier run of it has noted. Runs of one
// grant share the volume.
func lostWrite(runDir string, service core.ServiceName, epoch core.Epoch) (reason string, err error) {
	lines, err := readLines(runDir, service, MarksFile)
	if err != nil {
		return "", fmt.Errorf("read marks: %w", err)
	}
	for _, l := range lines {
		var m Marks
		m.set(l.text)
		if l.epoch == epoch && m.Dirty {
			return m.Reason, nil
		}
	}
	return "", nil
}

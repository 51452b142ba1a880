package activate

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/readahead"
)

// ReadAheadHelper is the name of the helper process that reads a container's files ahead, see HelpReadAhead.
const ReadAheadHelper = "read-ahead"

// ReadAhead is that helper, as the activation sees it. It runs below the service's cgroup, so a stop kills it with the
// container (I7). Its methods accept nil.
type ReadAhead struct {
	cmd   *exec.Cmd
	input io.WriteCloser
}

// StartReadAhead starts the helper for a mounted volume, in a new cgroup below plan.Cgroup. The caller must call Follow or
// Cancel. After an error the container can still start.
func StartReadAhead(binary string, plan helper.Plan) (*ReadAhead, error) {
	// The helper needs a cgroup of its own. While a process is in the service's cgroup itself, the kernel enables no
	// controllers below it, and a container with limits does not start.
	group, err := helper.FreshCgroup(filepath.Join(plan.Cgroup, ReadAheadHelper))
	if err != nil {
		return nil, err
	}
	defer func() { _ = group.Close() }()
	cmd := helper.Command(binary, ReadAheadHelper)
	cmd.Args = append(cmd.Args, plan.Volume.Mount)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid:      true, // it outlives the activation
		UseCgroupFD: true,
		CgroupFD:    int(group.Fd()),
	}
	log, err := os.OpenFile(filepath.Join(plan.Volume.RunDir, "read-ahead.log"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()
	cmd.Stderr = log
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return &ReadAhead{cmd: cmd, input: input}, nil
}

// Follow makes the helper continue for as long as the container's init runs.
func (r *ReadAhead) Follow(init int) {
	if r == nil {
		return
	}
	_, _ = fmt.Fprintln(r.input, init) // the helper may have exited
	_ = r.input.Close()
}

// Cancel kills the helper, and waits until it has closed its files or ctx is done.
func (r *ReadAhead) Cancel(ctx context.Context) {
	if r == nil {
		return
	}
	_ = r.cmd.Process.Kill()
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = r.cmd.Wait()
	}()
	select {
	case <-exited:
	case <-ctx.Done():
	}
}

// HelpReadAhead is the helper's work. Its argument is the volume's mount point, and its input is the process ID of the
// container's init. It returns at once when that process exits, or if the input ends without one: a process that is left in
// the cgroup would look like a container that reboots.
func HelpReadAhead(ctx context.Context, args []string, stdin io.Reader, _, _ io.Writer) error {
	if len(args) != 1 {
		return errors.New("the helper needs the volume's mount point")
	}
	// Both goroutines end with the process.
	done := make(chan error, 2)
	go func() { done <- readahead.Start{Volume: args[0]}.Run(ctx) }()
	go func() {
		awaitInit(stdin)
		done <- nil
	}()
	return <-done
}

// awaitInit returns when the process has exited whose ID is on the input.
func awaitInit(input io.Reader) {
	var pid int
	if _, err := fmt.Fscanln(bufio.NewReader(input), &pid); err != nil {
		return
	}
	pidfd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return
	}
	defer func() { _ = unix.Close(pidfd) }()
	exited := []unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}} //nolint:gosec // a descriptor is small
	for {
		if _, err := unix.Poll(exited, -1); !errors.Is(err, unix.EINTR) {
			return
		}
	}
}

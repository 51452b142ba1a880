package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/program"
	"github.com/keepone-ha/keepone/pkg/core"
)

// termGrace is how long a command in a container may take to exit after SIGTERM.
const termGrace = 10 * time.Second

// Stream runs a command in the container in dir, and returns its exit code. When ctx is done, the command gets
// SIGTERM. Programs that it started in a session of their own, such as daemons, continue.
func (c *Containers) Stream(ctx context.Context, dir string, argv []string, out io.Writer) (int, error) {
	helper := c.enter(dir, argv, "--streamed")
	cmd := exec.Command(helper[0], helper[1:]...)
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = termGrace // for a process that keeps the output open
	if err := program.Start(context.WithoutCancel(ctx), cmd); err != nil {
		return -1, fmt.Errorf("run %s: %w", argv[0], err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	var err error
	select {
	case err = <-ended:
	case <-ctx.Done():
		killGroup(cmd.Process.Pid, ended)
		return -1, fmt.Errorf("run %s: %w", argv[0], context.Cause(ctx))
	}
	var exit *exec.ExitError
	switch {
	case errors.As(err, &exit) && exit.Exited():
		return exit.ExitCode(), nil
	case err != nil && !errors.Is(err, exec.ErrWaitDelay):
		return -1, fmt.Errorf("run %s: %w", argv[0], err)
	}
	return 0, nil
}

// killGroup terminates a command with its process group, and waits until it has exited. It abandons a command that
// hangs in the kernel.
func killGroup(pid int, ended <-chan error) {
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		_ = syscall.Kill(-pid, sig)
		select {
		case <-ended:
			return
		case <-time.After(termGrace):
		}
	}
}

// maxOutput is kept of a command's output.
const maxOutput = 64 << 10

// ExecAs runs a command in a service's container as a user, with a standard input. It returns the exit code and
// the first 64 KiB of the output.
func (c *Containers) ExecAs(ctx context.Context, service core.ServiceName, uid, gid int, argv []string, in io.Reader) (int, string, error) {
	helper := c.enter(c.Dir(service), argv, "--streamed", "--uid", strconv.Itoa(uid), "--gid", strconv.Itoa(gid))
	return runHelper(ctx, helper, in)
}

// lowPriority is the nice value of StreamLowPriority. OpenNebula's drivers have 19, so they don't delay such a command.
const lowPriority = 15

// StreamLowPriority runs a command as root, and writes the output as it arrives. The command and its helper yield the CPU
// to the caller.
func (c *Containers) StreamLowPriority(ctx context.Context, service core.ServiceName, argv []string, in io.Reader, out io.Writer) error {
	// The helper can't lower its own priority soon enough, because most of its work is to load its libraries.
	nice := []string{"nice", "-n", strconv.Itoa(lowPriority)}
	return program.Stream(ctx, in, out, append(nice, c.enter(c.Dir(service), argv, "--streamed")...)...)
}

// runHelper runs a command line that enters a container, and returns the exit code and output of the command inside.
func runHelper(ctx context.Context, helper []string, in io.Reader) (int, string, error) {
	out := &prefixBuffer{limit: maxOutput}
	err := program.Stream(ctx, in, out, helper...)
	var failed *program.Error
	switch {
	case err == nil:
		return 0, out.text(), nil
	case errors.As(err, &failed) && failed.Code >= 0:
		return failed.Code, out.text() + failed.Output, nil
	}
	return -1, "", err
}

// prefixBuffer keeps the first bytes that are written to it. Root in the container decides how much a
// command prints.
type prefixBuffer struct {
	limit int
	mu    sync.Mutex
	kept  []byte
}

func (b *prefixBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.kept = append(b.kept, p[:min(len(p), b.limit-len(b.kept))]...)
	return len(p), nil
}

func (b *prefixBuffer) text() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return string(b.kept)
}

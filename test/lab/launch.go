package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// Process is a program that runs on a node, like one that an operator started in a terminal.
type Process struct {
	name  string
	group string
	out   *boundedBuffer
	ended chan struct{}
	err   error // valid after ended is closed
}

// Launch starts a program as Exec does, and returns while it runs. When ctx ends, the program and
// its children are killed. The caller must call Wait.
func (n *Node) Launch(ctx context.Context, argv ...string) (*Process, error) {
	cmd, group, err := n.enterCommand(ctx, argv)
	if err != nil {
		return nil, err
	}
	cmd.WaitDelay = time.Second
	r := &Process{name: n.Name + ": " + argv[0], group: group, out: &boundedBuffer{limit: 4 << 20}, ended: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = r.out, r.out
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("%s: %w", r.name, err)
	}
	go func() {
		defer close(r.ended)
		r.err = cmd.Wait()
		_ = syscall.Rmdir(group)
	}()
	return r, nil
}

// Output returns what the program has printed so far.
func (r *Process) Output() string { return r.out.String() }

// ErrExited is returned by Interrupt for a program that has already exited.
var ErrExited = errors.New("the program has already exited")

// Interrupt sends SIGINT to the program, as Ctrl-C does.
func (r *Process) Interrupt() error {
	for _, pid := range groupProcesses(r.group) {
		comm, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
		if err != nil || strings.TrimSpace(string(comm)) == "nsenter" {
			continue
		}
		err = syscall.Kill(pid, syscall.SIGINT)
		if !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}
	return fmt.Errorf("%s: interrupt: %w", r.name, ErrExited)
}

// Wait returns the program's exit code. It kills the program after the time limit.
func (r *Process) Wait(bound time.Duration) (int, error) {
	select {
	case <-r.ended:
	case <-time.After(bound):
		_ = killGroup(r.group)
		<-r.ended
		return -1, fmt.Errorf("%s: not ended within %v", r.name, bound)
	}
	var exit *exec.ExitError
	if errors.As(r.err, &exit) && exit.Exited() {
		return exit.ExitCode(), nil
	}
	return 0, r.err
}

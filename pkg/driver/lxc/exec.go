//go:build cgo

package lxc

import (
	"errors"
	"fmt"
	"os"

	golxc "github.com/lxc/go-lxc"
	"golang.org/x/sys/unix"
)

// ErrNotRunning means that the container does not run on this node.
var ErrNotRunning = errors.New("the container is not running here")

// Exec runs a command in the running container whose volume is mounted at volumes/name, as a user and group of the
// container, with the standard streams of this process. It returns the exit code, which is 128 plus the signal's
// number for a command that was killed, as in a shell. It has no timeout: the caller limits this process.
func Exec(volumes, name string, uid, gid int, argv []string) (int, error) {
	c, err := golxc.NewContainer(name, volumes)
	if err != nil {
		return -1, fmt.Errorf("open container %s: %w", name, err)
	}
	defer func() { _ = c.Release() }()
	if !c.Running() {
		return -1, fmt.Errorf("run %s in container %s: %w", argv[0], name, ErrNotRunning)
	}
	o := golxc.DefaultAttachOptions
	o.ClearEnv = true
	o.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root"}
	o.UID, o.GID = uid, gid
	o.StdinFd = os.Stdin.Fd()
	o.StdoutFd = os.Stdout.Fd()
	o.StderrFd = os.Stderr.Fd()
	// RunCommandStatus takes exit code 255 for its own failure, and a signal for a success.
	pid, err := c.RunCommandNoWait(argv, o)
	if err != nil {
		return -1, fmt.Errorf("run %s in container %s: %w", argv[0], name, err)
	}
	var status unix.WaitStatus
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		_, err = unix.Wait4(pid, &status, 0, nil)
	}
	switch {
	case err != nil:
		return -1, fmt.Errorf("wait for %s in container %s: %w", argv[0], name, err)
	case status.Signaled():
		return 128 + int(status.Signal()), nil
	}
	return status.ExitStatus(), nil
}

package lab

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// fuseControl is the folder in which fusectl shows each FUSE connection, by the minor number of its
// mount.
const fuseControl = "/sys/fs/fuse/connections"

// groupProcesses returns the pids of all processes in a cgroup and below it, in the caller's pid
// namespace.
func groupProcesses(group string) []int {
	return slices.DeleteFunc(listedProcesses(group), func(pid int) bool { return pid == foreignPID })
}

// foreignPID is how cgroup.procs lists a process outside the reader's pid namespace.
const foreignPID = 0

// listedProcesses is groupProcesses with foreignPID.
func listedProcesses(group string) []int {
	var pids []int
	_ = filepath.WalkDir(group, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || entry.Name() != "cgroup.procs" {
			return nil //nolint:nilerr // a cgroup that was removed has no processes
		}
		text, _ := os.ReadFile(path)
		for _, field := range strings.Fields(string(text)) {
			if pid, err := strconv.Atoi(field); err == nil {
				pids = append(pids, pid)
			}
		}
		return nil
	})
	return pids
}

// fuseConnections returns the FUSE mounts in all mount namespaces of the processes.
func fuseConnections(pids []int) map[uint32]bool {
	minors := map[uint32]bool{}
	for _, m := range mountsOf(pids) {
		if m.isFUSE() && m.major == 0 {
			minors[m.minor] = true
		}
	}
	return minors
}

// noneRunning returns true if at least one task is in an uninterruptible wait and no other one
// runs. A frozen task is shown as sleeping, so only running tasks can be recognised.
func noneRunning(pids []int) bool {
	waits := false
	for _, pid := range pids {
		states, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		for _, path := range states {
			text, err := os.ReadFile(path)
			if err != nil {
				continue
			}
			_, rest, _ := strings.Cut(string(text), ") ")
			switch {
			case strings.HasPrefix(rest, "R"):
				return false
			case strings.HasPrefix(rest, "D"):
				waits = true
			}
		}
	}
	return waits
}

// MayRun reports whether a process in a cgroup, or below it, may still execute its program. A
// process that was killed and waits for its disk in the kernel does not. Neither does one that has
// exited: the kernel stops listing it a moment before cgroup.events stops counting it.
func MayRun(group string) bool {
	for _, pid := range listedProcesses(group) {
		if pid == foreignPID {
			return true
		}
		tasks, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
		for _, task := range tasks {
			status, _ := os.ReadFile(filepath.Join(task, "status"))
			stat, err := os.ReadFile(filepath.Join(task, "stat"))
			if err == nil && !killed(string(status), string(stat)) {
				return true
			}
		}
	}
	return false
}

// Running returns how many processes of a program run on the node and in its containers. A node that
// is off has none.
func (n *Node) Running(program string) int {
	count := 0
	for _, pid := range groupProcesses(n.group()) {
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // empty if it has ended
		if argv0, _, _ := strings.Cut(string(line), "\x00"); filepath.Base(argv0) == program {
			count++
		}
	}
	return count
}

// killed reads the signals that are pending for a task, and its flags PF_EXITING and PF_SIGNALED.
func killed(status, stat string) bool {
	_, signals, _ := strings.Cut(status, "SigPnd:\t")
	mask, _, _ := strings.Cut(signals, "\n")
	pending, _ := strconv.ParseUint(mask, 16, 64)
	_, rest, _ := strings.Cut(stat, ") ")
	fields := strings.Fields(rest)
	if len(fields) < 7 {
		return false
	}
	flags, _ := strconv.ParseUint(fields[6], 10, 64)
	return pending&(1<<(syscall.SIGKILL-1)) != 0 || flags&0x404 != 0
}

// Exec runs a program in the node's namespaces and returns its output, at most 4 MB. When ctx ends,
// the program and its children are killed. On a paused node they end when it continues.
func (n *Node) Exec(ctx context.Context, argv ...string) (string, error) {
	return n.ExecInput(ctx, "", argv...)
}

// ExecInput is Exec with text on the program's standard input.
func (n *Node) ExecInput(ctx context.Context, input string, argv ...string) (string, error) {
	if n.backend != nil {
		return n.execBackend(ctx, strings.NewReader(input), argv)
	}
	cmd, group, err := n.enterCommand(ctx, argv)
	if err != nil {
		return "", err
	}
	cmd.Stdin = strings.NewReader(input)
	out, err := output(ctx, cmd)
	if err != nil {
		err = fmt.Errorf("%s: %s: %w", n.Name, argv[0], err)
	}
	_ = syscall.Rmdir(group) // remains until the power cut if the program left a daemon
	return out, err
}

// enterCommand returns a command that runs a program on the node in a new cgroup, so that its
// children can be killed with it.
func (n *Node) enterCommand(ctx context.Context, argv []string) (cmd *exec.Cmd, group string, err error) {
	pid := n.InitPID()
	if pid == 0 {
		return nil, "", fmt.Errorf("run %s on %s: the node is off", argv[0], n.Name)
	}
	group = filepath.Join(n.group(), fmt.Sprintf("exec-%d", n.execs.Add(1)))
	if err := os.Mkdir(group, 0o755); err != nil {
		return nil, "", fmt.Errorf("make cgroup: %w", err)
	}
	cmd = exec.CommandContext(ctx, n.lab.ns.exe, append([]string{"enter", group, strconv.Itoa(pid)}, argv...)...)
	cmd.Env = nodeEnv(n.lab.BinDir)
	cmd.Cancel = func() error { return errors.Join(killGroup(group), cmd.Process.Kill()) }
	return cmd, group, nil
}

// enter moves this process into a node's cgroup and runs a program in the node's namespaces. The
// process is not created in the cgroup, because that would block on a paused node, and block all
// other process starts with it.
func enter(args []string) error {
	if len(args) < 3 {
		return fmt.Errorf("%w: enter CGROUP PID PROGRAM", ErrUsage)
	}
	if err := os.WriteFile(filepath.Join(args[0], "cgroup.procs"), []byte("0"), 0); err != nil {
		return fmt.Errorf("enter cgroup: %w", err)
	}
	path, err := exec.LookPath("nsenter")
	if err != nil {
		return fmt.Errorf("find nsenter: %w", err)
	}
	argv := append([]string{"nsenter", "-t", args[1], "-m", "-n", "-p", "-u", "-i", "-C", "--"}, args[2:]...)
	return fmt.Errorf("run nsenter: %w", syscall.Exec(path, argv, os.Environ()))
}

// BinDir returns the folder with the product's programs. It has the same path on the node and
// outside.
func (n *Node) BinDir() string { return n.lab.BinDir }

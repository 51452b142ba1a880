package release

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Process identifies one process. A PID alone may be reused.
type Process struct {
	PID   int    `json:"pid"`
	Start uint64 `json:"start"` // field 22 of /proc/PID/stat, in clock ticks since boot
}

// Self returns the calling process.
func Self() (Process, error) { return ProcessOf(os.Getpid()) }

// ProcessOf returns the process that has pid now. It returns fs.ErrNotExist if there is none.
func ProcessOf(pid int) (Process, error) {
	text, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if errors.Is(err, unix.ESRCH) {
		err = fs.ErrNotExist
	}
	if err != nil {
		return Process{}, fmt.Errorf("read process %d: %w", pid, err)
	}
	stat, err := parseStat(string(text))
	if err != nil {
		return Process{}, fmt.Errorf("read process %d: %w", pid, err)
	}
	return Process{PID: pid, Start: stat.start}, nil
}

type procStat struct {
	comm    string
	state   byte
	flags   uint64 // PF_* of the kernel's sched.h
	threads uint64
	start   uint64
}

// parseStat reads /proc/PID/stat. The process name is in parentheses and may have any bytes.
func parseStat(text string) (procStat, error) {
	open, end := strings.IndexByte(text, '('), strings.LastIndexByte(text, ')')
	if open < 0 || end < open {
		return procStat{}, errors.New("stat has no process name")
	}
	fields := strings.Fields(text[end+1:])
	if len(fields) < 20 || len(fields[0]) != 1 {
		return procStat{}, errors.New("stat has too few fields")
	}
	stat := procStat{comm: text[open+1 : end], state: fields[0][0]}
	for at, number := range map[int]*uint64{6: &stat.flags, 17: &stat.threads, 19: &stat.start} {
		var err error
		if *number, err = strconv.ParseUint(fields[at], 10, 64); err != nil {
			return procStat{}, fmt.Errorf("field %d of stat: %w", at+3, err)
		}
	}
	return stat, nil
}

// exitingFlags are PF_SIGNALED, of a thread that has taken a fatal signal, and PF_EXITING, of one
// that exits. Neither returns from the kernel. A thread may wait between the two, for example for
// requests of io_uring.
const exitingFlags = 0x400 | 0x4

const sigKill = int(unix.SIGKILL)

// isThreadDying reports whether a thread never runs an instruction of its program again. It may wait in the kernel
// for a disk that does not respond. dir is the thread's directory in /proc.
func isThreadDying(dir string) bool {
	status, err := os.ReadFile(filepath.Join(dir, "status"))
	if err == nil && killPending(string(status)) {
		return true
	}
	// This is read after status: the thread takes the signal first, and then gets these flags.
	text, err := os.ReadFile(filepath.Join(dir, "stat"))
	if err != nil {
		return hasExited(err)
	}
	stat, err := parseStat(string(text))
	return err == nil && stat.flags&exitingFlags != 0
}

func hasExited(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) }

// killPending reports whether SIGKILL waits for a thread. The kernel sends it to each thread of a
// killed process.
func killPending(status string) bool { return signalIn(status, "SigPnd", unix.SIGKILL) }

// signalIn reports whether a signal is in a set of /proc/PID/status. SigPnd are the signals that
// wait for this thread, SigBlk those that it blocks, SigCgt those that it handles.
func signalIn(status, set string, signal unix.Signal) bool {
	for line := range strings.Lines(status) {
		if mask, ok := strings.CutPrefix(line, set+":"); ok {
			signals, err := strconv.ParseUint(strings.TrimSpace(mask), 16, 64)
			return err == nil && signals&(1<<(signal-1)) != 0
		}
	}
	return false
}

// Alive reports whether this process is running. A zombie is not. After an error it is unknown.
func (p Process) Alive() (bool, error) {
	if p.PID <= 0 {
		return false, nil
	}
	text, err := os.ReadFile("/proc/" + strconv.Itoa(p.PID) + "/stat")
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read process %d: %w", p.PID, err)
	}
	stat, err := parseStat(string(text))
	if err != nil {
		return false, fmt.Errorf("read process %d: %w", p.PID, err)
	}
	// A process is a zombie when its first thread has exited, although others may be running.
	isDead := stat.state == 'X' || (stat.state == 'Z' && stat.threads <= 1)
	isSameProcess := stat.start == p.Start // the kernel reuses PIDs
	return isSameProcess && !isDead, nil
}

// isDying reports whether no thread of the process ever runs again. It is also true for a process
// that has exited.
func (p Process) isDying() bool {
	alive, err := p.Alive()
	if err != nil || !alive {
		return err == nil
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.PID))
	if err != nil {
		return hasExited(err)
	}
	return !slices.ContainsFunc(threads, func(t fs.DirEntry) bool {
		return !isThreadDying(fmt.Sprintf("/proc/%d/task/%s", p.PID, t.Name()))
	})
}

// Signal sends a signal to this process, and never to another one that has its PID now. It returns
// nil if the process has exited.
func (p Process) Signal(sig int) error {
	fd, err := p.openPidfd()
	if err != nil || fd < 0 {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	err = unix.PidfdSendSignal(fd, unix.Signal(sig), nil, 0)
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return fmt.Errorf("signal process %d: %w", p.PID, err)
	}
	return nil
}

// openPidfd returns -1 if the process has exited. It checks the start time while it holds the
// pidfd, so that both belong to the same process.
func (p Process) openPidfd() (int, error) {
	if p.PID <= 0 {
		return -1, nil
	}
	fd, err := unix.PidfdOpen(p.PID, 0)
	if errors.Is(err, unix.ESRCH) {
		return -1, nil
	}
	if err != nil {
		return -1, fmt.Errorf("open process %d: %w", p.PID, err)
	}
	alive, err := p.Alive()
	if err != nil || !alive {
		_ = unix.Close(fd)
		return -1, err
	}
	return fd, nil
}

// waitPoll is how late Wait may notice that its context is done.
const waitPoll = 50 * time.Millisecond

// Wait returns nil when the process has exited, or the context's error.
func (p Process) Wait(ctx context.Context) error {
	fd, err := p.openPidfd()
	if err != nil || fd < 0 {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	for {
		fds := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(fds, int(waitPoll.Milliseconds()))
		switch {
		case err != nil && !errors.Is(err, unix.EINTR):
			return fmt.Errorf("wait for process %d: %w", p.PID, err)
		case err == nil && n > 0:
			return nil
		case ctx.Err() != nil:
			return fmt.Errorf("wait for process %d: %w", p.PID, ctx.Err())
		}
	}
}

// Processes returns the processes of the service's container.
func (r Record) Processes() ([]int, error) {
	if r.Cgroups.Container == "" {
		return nil, nil
	}
	return listCgroup(r.Cgroups.Container, "cgroup.procs")
}

// Stopped returns the name of the process if a signal such as SIGSTOP has stopped it, and otherwise "". A debugger
// stops processes in another way.
func (p Process) Stopped() (string, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID))
	if err != nil {
		return "", fmt.Errorf("read process %d: %w", p.PID, err)
	}
	stat, err := parseStat(string(text))
	if err != nil || stat.start != p.Start || stat.state != 'T' {
		return "", err
	}
	return stat.comm, nil
}

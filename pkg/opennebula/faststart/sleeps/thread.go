package sleeps

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// This file recognizes a sleep in a thread of another process, and ends it.

// wakeSignal is one of the two signals that glibc keeps for itself, and so one that oned can't block. glibc's handler returns at
// once if another process has sent it, and the sleep then returns too.
const wakeSignal = unix.Signal(33)

var (
	errNoHandler = errors.New("it has no handler for the signal that would wake it")
	errMovedOn   = errors.New("its sleep is already over")
)

// thread is a thread of another process.
type thread struct{ pid, tid int }

func (t thread) path(name string) string {
	return fmt.Sprintf("/proc/%d/task/%d/%s", t.pid, t.tid, name)
}

// systemCall is where a thread is blocked. All of it is 0 for a thread that runs.
type systemCall struct {
	number    int64
	arguments []uint64
	stack     uint64
	code      uint64
}

// call returns the system call in which the thread is blocked.
func (t thread) call() (systemCall, error) {
	text, err := os.ReadFile(t.path("syscall"))
	if err != nil {
		return systemCall{}, fmt.Errorf("read system call: %w", err)
	}
	return parseCall(string(text))
}

// parseCall parses the content of /proc/PID/syscall.
func parseCall(text string) (systemCall, error) {
	const withoutArguments = 3
	fields := strings.Fields(text)
	if len(fields) == 1 && fields[0] == "running" {
		return systemCall{}, nil
	}
	if len(fields) < withoutArguments {
		return systemCall{}, fmt.Errorf("%q is no system call", text)
	}
	number, err := strconv.ParseInt(fields[0], 10, 64)
	var values []uint64
	for _, field := range fields[1:] {
		value, parseErr := strconv.ParseUint(field, 0, 64)
		values = append(values, value)
		err = errors.Join(err, parseErr)
	}
	if err != nil {
		return systemCall{}, fmt.Errorf("%q is no system call: %w", text, err)
	}
	last := len(values) - 1
	return systemCall{number: number, arguments: values[:last-1], stack: values[last-1], code: values[last]}, nil
}

// awaitsSignal reports whether the call is sigwait, in which oned's main thread stays from the end of its start on.
func (c systemCall) awaitsSignal() bool { return c.number == unix.SYS_RT_SIGTIMEDWAIT }

// isAt reports whether both calls were made by the same instruction in the same frame. On ARM a thread that is stopped stands
// before that instruction again.
func (c systemCall) isAt(other systemCall) bool {
	const instructionSize = 4
	return c.stack == other.stack && max(c.code, other.code)-min(c.code, other.code) <= instructionSize
}

// sleepsFor reports whether a call of the thread is a sleep of exactly that length.
func (t thread) sleepsFor(call systemCall, length time.Duration) bool {
	const allArguments = 6
	var address uint64
	switch {
	case len(call.arguments) != allArguments:
		return false
	case call.number == unix.SYS_NANOSLEEP:
		address = call.arguments[0]
	case call.number == unix.SYS_CLOCK_NANOSLEEP && call.arguments[1]&unix.TIMER_ABSTIME == 0:
		address = call.arguments[2]
	default:
		return false
	}
	memory, err := os.Open(t.path("mem"))
	if err != nil {
		return false
	}
	defer func() { _ = memory.Close() }()
	var requested unix.Timespec
	raw := make([]byte, binary.Size(requested))
	if _, err := memory.ReadAt(raw, int64(address)); err != nil { //nolint:gosec // ReadAt refuses a negative offset
		return false
	}
	_, err = binary.Decode(raw, binary.NativeEndian, &requested)
	return err == nil && requested == unix.NsecToTimespec(length.Nanoseconds())
}

var caughtSignals = regexp.MustCompile(`(?m)^SigCgt:\s*([0-9a-f]+)$`)

// catchesWakeSignal reports whether the thread's process would survive wakeSignal.
func (t thread) catchesWakeSignal() bool {
	status, _ := os.ReadFile(t.path("status"))
	match := caughtSignals.FindSubmatch(status)
	if match == nil {
		return false
	}
	caught, err := strconv.ParseUint(string(match[1]), 16, 64)
	return err == nil && caught&(1<<(wakeSignal-1)) != 0
}

// wake ends the sleep in which the thread was seen. A signal that came late would make another call fail. So the thread is
// stopped first, and gets the signal only if it is still in that sleep.
func (t thread) wake(sleep systemCall) error {
	if !t.catchesWakeSignal() {
		return fmt.Errorf("wake process %d: %w", t.pid, errNoHandler)
	}
	err := t.whileStopped(func() error {
		call, err := t.call()
		if err != nil {
			return err
		}
		if !call.isAt(sleep) {
			return errMovedOn
		}
		return unix.Tgkill(t.pid, t.tid, wakeSignal)
	})
	if err != nil {
		return fmt.Errorf("wake process %d: %w", t.pid, err)
	}
	return nil
}

// whileStopped stops the thread for the time of a function. The kernel also lets it continue if this process dies.
func (t thread) whileStopped(do func() error) error {
	runtime.LockOSThread() // only the thread that has attached may detach
	defer runtime.UnlockOSThread()
	if err := unix.PtraceSeize(t.tid); err != nil {
		return fmt.Errorf("attach: %w", err)
	}
	if err := unix.PtraceInterrupt(t.tid); err != nil {
		return fmt.Errorf("interrupt: %w", err)
	}
	var status unix.WaitStatus
	_, err := unix.Wait4(t.tid, &status, unix.WALL, nil)
	for errors.Is(err, unix.EINTR) {
		_, err = unix.Wait4(t.tid, &status, unix.WALL, nil)
	}
	if err != nil || !status.Stopped() {
		return errors.Join(errMovedOn, err)
	}
	// If a signal has stopped the thread first, the thread must still get it.
	var pending unix.Signal
	if event := status >> 16; event != unix.PTRACE_EVENT_STOP {
		pending = status.StopSignal()
	}
	err = do()
	_, _, errno := unix.Syscall6(unix.SYS_PTRACE, unix.PTRACE_DETACH, uintptr(t.tid), 0, uintptr(pending), 0, 0) //nolint:gosec // both are small
	if errno != 0 {
		return errors.Join(err, fmt.Errorf("detach: %w", errno))
	}
	return err
}

package guard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// machine is this computer as a Node and a Pauser.
type machine struct {
	runDir   string
	problems *problems
	now      func() boottime.Time                                                             // tests replace it
	contain  func(ctx context.Context, r release.Record, reason string) release.ContainResult // tests replace it

	wakeup int // eventfd
	timer  int // timerfd on CLOCK_BOOTTIME: it fires at once after a suspend
	epoll  *os.File
	raw    syscall.RawConn // of epoll
}

func newMachine(runDir string) *machine {
	return &machine{
		runDir: runDir, now: boottime.Now,
		contain: func(ctx context.Context, r release.Record, reason string) release.ContainResult {
			return release.Contain(ctx, runDir, r, reason)
		},
	}
}

func (m *machine) open() error {
	var err error
	if m.wakeup, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return fmt.Errorf("open eventfd: %w", err)
	}
	if m.timer, err = unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK); err != nil {
		return fmt.Errorf("open timer: %w", err)
	}
	epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return fmt.Errorf("open epoll: %w", err)
	}
	if err := unix.SetNonblock(epoll, true); err != nil {
		return fmt.Errorf("set up epoll: %w", err)
	}
	m.epoll = os.NewFile(uintptr(epoll), "epoll")
	if m.raw, err = m.epoll.SyscallConn(); err != nil {
		return fmt.Errorf("set up epoll: %w", err)
	}
	return errors.Join(m.watch(m.wakeup), m.watch(m.timer))
}

func (m *machine) close() {
	_ = m.epoll.Close()
	_ = unix.Close(m.wakeup)
	_ = unix.Close(m.timer)
}

// watch makes Wait return when fd can be read. The kernel removes the watch when fd is closed.
func (m *machine) watch(fd int) error {
	var errno error
	err := m.raw.Control(func(epoll uintptr) {
		event := unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)}
		errno = unix.EpollCtl(int(epoll), unix.EPOLL_CTL_ADD, fd, &event)
	})
	if err := errors.Join(err, errno); err != nil {
		return fmt.Errorf("set up epoll: %w", err)
	}
	return nil
}

// Now implements Node.
func (m *machine) Now() boottime.Time { return m.now() }

// Wake implements Node.
func (m *machine) Wake() { _, _ = unix.Write(m.wakeup, []byte{1, 0, 0, 0, 0, 0, 0, 0}) }

// Wait implements Node. It waits in the poller of Go's runtime, with an epoll inside of it. The
// runtime would watch a thread in a blocking call all the time, which costs more than everything
// else here.
func (m *machine) Wait(_ context.Context, until boottime.Time) {
	at := unix.NsecToTimespec(int64(max(until, 1)))
	err := unix.TimerfdSettime(m.timer, unix.TFD_TIMER_ABSTIME, &unix.ItimerSpec{Value: at}, nil)
	m.problems.report("set the timer", err)
	if err != nil {
		return // a busy loop is better than one that sleeps past a deadline
	}
	var events [8]unix.EpollEvent
	m.problems.report("wait for events", m.raw.Read(func(epoll uintptr) bool {
		n, err := unix.EpollWait(int(epoll), events[:], 0)
		return n > 0 || (err != nil && !errors.Is(err, unix.EINTR))
	}))
	var drain [8]byte
	_, _ = unix.Read(m.wakeup, drain[:])
	_, _ = unix.Read(m.timer, drain[:])
}

// Contain implements Node.
func (m *machine) Contain(ctx context.Context, r release.Record, reason string) release.ContainResult {
	return m.contain(ctx, r, reason)
}

// Pause implements Pauser.
func (m *machine) Pause(ctx context.Context, r release.Record) error {
	return release.Pause(ctx, m.runDir, r, time.Duration(m.now()))
}

// Resume implements Pauser.
func (m *machine) Resume(ctx context.Context, r release.Record, leaseEnd boottime.Time) error {
	return release.Resume(ctx, m.runDir, r, time.Duration(m.now()), func() bool { return m.now() < leaseEnd })
}

// IsFrozen implements Pauser.
func (m *machine) IsFrozen(r release.Record) bool { return release.IsFrozen(r) }

// HasNoProcess implements Node.
func (m *machine) HasNoProcess(r release.Record) bool { return release.HasNoProcess(r) }

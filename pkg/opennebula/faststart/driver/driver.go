// Package driver lets the drivers of OpenNebula load at the same time. It runs in the front-end's
// container.
//
// oned starts a driver, writes INIT to its standard input, and waits for the line INIT SUCCESS before it starts
// the next one. Answer writes that line before the driver has loaded, so oned does not notice a driver that can't
// start. Watch notices it instead: a driver is ready when it has read the INIT. keepone is not between oned and
// the driver, and oned ignores the second response.
package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
)

const (
	request = "INIT\n"
	answer  = "INIT SUCCESS - -\n"
)

// Limits contains the timeouts of a driver's start.
type Limits struct {
	Request time.Duration // until oned has written INIT. It does so right after the fork
	Load    time.Duration // until the driver reads it
	Survive time.Duration // for which the driver must run after that
	Retry   time.Duration // pause before a driver that has failed is started again
	Hold    time.Duration // for which a driver waits for the StartLock
	Defer   time.Duration // for which a driver that is rarely used waits for its first request, before it loads anyway
}

// DefaultLimits are those in a container. oned itself gives a driver 10 s, but here all of them
// share the processors. Retry must be below these 10 s. Without it oned restarts a broken driver
// as fast as it fails.
var DefaultLimits = Limits{Request: time.Second, Load: time.Minute, Survive: time.Second, Retry: 5 * time.Second, Hold: 2 * time.Second, Defer: 10 * time.Second}

// SettleLimit is the time after which each driver is ready or has failed, by DefaultLimits.
const SettleLimit = 70 * time.Second

const (
	pollInterval  = 20 * time.Millisecond
	turnInterval  = 40 * time.Millisecond
	lookEveryLate = time.Second // after Limits.Load
)

// ErrNoRequest means that the process is not a driver that oned waits for.
var ErrNoRequest = errors.New("standard input does not contain oned's INIT")

// Driver is a driver that oned has just started.
type Driver struct {
	Name    string   // see Name
	PID     int      // of its process
	Input   *os.File // its standard input. Nothing is read from it
	Records Records
	Start   StartLock
	Limits  Limits
}

// Answer tells oned that the driver is ready. It first calls watch, which must run Watch in another process. After
// an error nothing was sent, and oned waits for the driver as usual.
func (d Driver) Answer(ctx context.Context, oned io.Writer, watch func() error) error {
	fds := []unix.PollFd{{Fd: int32(d.Input.Fd()), Events: unix.POLLIN}} //nolint:gosec // a descriptor is small
	if err := poll(fds, d.Limits.Request); err != nil {
		return err
	}
	if n, err := d.unread(); err != nil || n != len(request) {
		return errors.Join(ErrNoRequest, err)
	}
	var err error
	if d.Records.state(d.Name).failed() { // the record stays until a start succeeds
		err = clock.Pause(ctx, d.Limits.Retry)
	} else {
		err = d.Records.put(d.Name, stateLoading)
	}
	if err != nil {
		return err
	}
	if err := watch(); err != nil {
		return errors.Join(fmt.Errorf("start watcher: %w", err), d.Records.remove(d.Name))
	}
	if _, err := io.WriteString(oned, answer); err != nil {
		return fmt.Errorf("respond to oned: %w", err)
	}
	return nil
}

// Watch records whether the driver gets ready. It returns when the driver is ready or has exited.
func (d Driver) Watch(ctx context.Context) error {
	pidfd, err := unix.PidfdOpen(d.PID, 0)
	if errors.Is(err, unix.ESRCH) {
		return d.Records.put(d.Name, stateEnded)
	} else if err != nil {
		return fmt.Errorf("watch process %d: %w", d.PID, err)
	}
	defer func() { _ = unix.Close(pidfd) }()
	ended := []unix.PollFd{{Fd: int32(pidfd), Events: unix.POLLIN}} //nolint:gosec // a descriptor is small
	began := time.Now()
	every := pollInterval
	before := len(request)
	for ctx.Err() == nil {
		n, err := d.unread()
		if err != nil {
			return err
		}
		hasRead := n < before // oned's requests only add to the input
		before = n
		wait := every
		if hasRead {
			wait = d.Limits.Survive
		}
		switch err := poll(ended, wait); {
		case err != nil:
			return err
		case ended[0].Revents != 0:
			return d.Records.put(d.Name, stateEnded)
		case hasRead:
			return d.Records.remove(d.Name)
		case every == pollInterval && time.Since(began) > d.Limits.Load:
			every = lookEveryLate
			if err := d.Records.put(d.Name, stateHangs); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// unread returns how many bytes oned has written that the driver has not read.
func (d Driver) unread() (int, error) {
	n, err := unix.IoctlGetInt(int(d.Input.Fd()), unix.TIOCINQ) //nolint:gosec // a descriptor is small
	if err != nil {
		return 0, fmt.Errorf("check standard input: %w", err)
	}
	return n, nil
}

// poll waits until a descriptor is ready or the time is over.
func poll(fds []unix.PollFd, limit time.Duration) error {
	for end := time.Now().Add(limit); ; {
		_, err := unix.Poll(fds, max(0, int(time.Until(end).Milliseconds())))
		if err == nil {
			return nil
		}
		if !errors.Is(err, unix.EINTR) {
			return fmt.Errorf("poll: %w", err)
		}
	}
}

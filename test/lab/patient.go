package lab

import (
	"bufio"
	"context"
	"errors"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// probeEvery is the time between two probes of a connection that waits for a response.
const probeEvery = 100 * time.Millisecond

// dialPatiently returns a connection that waits for a slow front-end, but not for one whose machine is gone. It returns nil
// if the front-end is unreachable. The front-end also commits abandoned calls, so a short timeout would overload a slow one.
func dialPatiently(ctx context.Context, addr string) records {
	dialer := net.Dialer{Timeout: callBound, Control: failIfUnacknowledged}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(addr, "2634"))
	if err != nil {
		return nil
	}
	probed := &probedConn{Conn: conn}
	return &recordConn{probed, bufio.NewReader(probed), lateAnswerBound}
}

// failIfUnacknowledged has the kernel close the connection if its peer does not acknowledge data within callBound.
func failIfUnacknowledged(_, _ string, socket syscall.RawConn) error {
	var refused error
	err := socket.Control(func(fd uintptr) {
		refused = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(callBound.Milliseconds()))
	})
	return errors.Join(err, refused)
}

// probedConn sends spaces while it waits, which the front-end ignores. TCP's own keep-alive counts in whole seconds.
type probedConn struct {
	net.Conn
	deadline time.Time
}

func (c *probedConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

func (c *probedConn) Read(into []byte) (int, error) {
	for time.Now().Before(c.deadline) {
		if err := c.SetReadDeadline(time.Now().Add(probeEvery)); err != nil {
			return 0, err
		}
		n, err := c.Conn.Read(into)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if _, err := c.Write([]byte{' '}); err != nil {
			return 0, err
		}
	}
	return 0, os.ErrDeadlineExceeded
}

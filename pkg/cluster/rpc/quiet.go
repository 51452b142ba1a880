package rpc

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"
)

// quietConn makes its system calls without informing the Go runtime, which would wake its
// monitoring thread for each one. An idle leader makes a hundred a second (decision 0014). The
// calls can't block a thread, because the socket is non-blocking.
type quietConn struct {
	net.Conn
	raw syscall.RawConn
}

// withRawSyscalls returns conn itself if it is not a TCP connection.
func withRawSyscalls(conn net.Conn) net.Conn {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return conn
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return conn
	}
	return &quietConn{Conn: tcp, raw: raw}
}

func (c *quietConn) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	n, err := c.call(syscall.SYS_READ, c.raw.Read, b)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (c *quietConn) Write(b []byte) (int, error) {
	written := 0
	for written < len(b) {
		n, err := c.call(syscall.SYS_WRITE, c.raw.Write, b[written:])
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// call makes the system call when the socket is ready. wait waits for that, with the connection's
// deadline.
func (c *quietConn) call(number uintptr, wait func(func(uintptr) bool) error, b []byte) (int, error) {
	var n uintptr
	var errno syscall.Errno
	err := wait(func(fd uintptr) bool {
		for {
			n, _, errno = syscall.RawSyscall(number, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
			if errno != syscall.EINTR {
				return errno != syscall.EAGAIN
			}
		}
	})
	switch {
	case err != nil:
		return 0, err
	case errno == 0:
		return int(n), nil
	case number == syscall.SYS_READ:
		return 0, c.failed("read", errno)
	}
	return 0, c.failed("write", errno)
}

func (c *quietConn) failed(op string, errno syscall.Errno) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: os.NewSyscallError(op, errno)}
}

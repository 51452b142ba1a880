package guard

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"unsafe"

	"golang.org/x/sys/unix"
)

// openSocket returns a non-blocking UDP socket that is bound to addr. The address does not have to
// exist. While it is missing, sending fails: the kernel refuses to send from an address that is not
// local, so no packet leaves over another link. The socket works again as soon as the address is
// back.
func openSocket(addr netip.AddrPort) (int, error) { return bindSocket(addr, false) }

// openSharedSocket is openSocket for an address that further sockets of the same user may have.
func openSharedSocket(addr netip.AddrPort) (int, error) { return bindSocket(addr, true) }

func bindSocket(addr netip.AddrPort, shared bool) (int, error) {
	domain := unix.AF_INET
	freebind := unix.IP_FREEBIND
	level := unix.IPPROTO_IP
	if addr.Addr().Is6() {
		domain = unix.AF_INET6
		freebind = unix.IPV6_FREEBIND
		level = unix.IPPROTO_IPV6
	}
	fd, err := unix.Socket(domain, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return -1, fmt.Errorf("open socket: %w", err)
	}
	// Not SO_REUSEADDR: with it, any user could bind a socket to the same address and receive the
	// datagrams (socket(7)).
	err = unix.SetsockoptInt(fd, level, freebind, 1)
	if err == nil && shared {
		err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
	}
	if err == nil {
		err = unix.Bind(fd, sockaddr(addr))
	}
	if err != nil {
		_ = unix.Close(fd)
		return -1, fmt.Errorf("bind %s: %w", addr, err)
	}
	return fd, nil
}

func sockaddr(addr netip.AddrPort) unix.Sockaddr {
	if addr.Addr().Is6() {
		return &unix.SockaddrInet6{Port: int(addr.Port()), Addr: addr.Addr().As16()}
	}
	return &unix.SockaddrInet4{Port: int(addr.Port()), Addr: addr.Addr().As4()}
}

// receive reads one datagram. ok is false if none is waiting. A network error that is pending on
// the socket (ICMP) counts as an empty datagram.
//
// receive and send can't block. They use raw system calls, because Go's runtime would otherwise
// wake a thread to watch each of the forty calls a second.
func receive(fd int, buf []byte) (n int, ok bool) {
	got, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(fd), uintptr(unsafe.Pointer(&buf[0])), uintptr(len(buf)), unix.MSG_DONTWAIT, 0, 0)
	switch errno {
	case 0:
		return int(got), true
	case unix.EAGAIN, unix.EBADF:
		return 0, false
	}
	return 0, true
}

// send sends one datagram without blocking.
func send(fd int, buf []byte, to netip.AddrPort) error {
	const flags = unix.MSG_DONTWAIT | unix.MSG_NOSIGNAL
	first, length := unsafe.Pointer(&buf[0]), uintptr(len(buf))
	var errno unix.Errno
	if to.Addr().Is6() {
		name := unix.RawSockaddrInet6{Family: unix.AF_INET6, Port: networkOrder(to.Port()), Addr: to.Addr().As16()}
		_, _, errno = unix.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(first), length, flags, uintptr(unsafe.Pointer(&name)), unsafe.Sizeof(name))
	} else {
		name := unix.RawSockaddrInet4{Family: unix.AF_INET, Port: networkOrder(to.Port()), Addr: to.Addr().As4()}
		_, _, errno = unix.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(first), length, flags, uintptr(unsafe.Pointer(&name)), unsafe.Sizeof(name))
	}
	if errno != 0 {
		return fmt.Errorf("send to %s: %w", to, errno)
	}
	return nil
}

func networkOrder(port uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, port))
}

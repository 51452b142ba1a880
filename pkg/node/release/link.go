package release

import (
	"encoding/binary"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// netLinks finds links and sets them down or up. It has no netlink library, which would double the size
// of the guard. It never uses an ioctl with a link's name, such as SIOCGIFFLAGS: if the link does
// not exist, the kernel runs modprobe, and the caller waits for that.
type netLinks struct{}

// Find implements linkTable. It binds a socket to the link. For that the kernel looks the link up
// in this network namespace, without loading a module or taking a lock.
func (netLinks) Find(name string) (int, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, fmt.Errorf("open socket for link %s: %w", name, err)
	}
	defer func() { _ = unix.Close(fd) }()
	err = unix.SetsockoptString(fd, unix.SOL_SOCKET, unix.SO_BINDTODEVICE, name)
	if errors.Is(err, unix.ENODEV) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("find link %s: %w", name, err)
	}
	index, err := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_BINDTOIFINDEX)
	if err != nil {
		return 0, fmt.Errorf("find link %s: %w", name, err)
	}
	return index, nil
}

// Down implements linkTable.
func (netLinks) Down(index int) error { return setLink(downRequest(index)) }

// Up implements linkTable.
func (netLinks) Up(index int) error { return setLink(flagRequest(index, unix.IFF_UP)) }

// Unpin implements linkTable. The request is an RTM_DELNEIGH with a struct ndmsg and the attribute NDA_LLADDR.
func (netLinks) Unpin(index int, mac [6]byte) error {
	const attribute, padding = unix.SizeofRtAttr + len(mac), 2
	order := binary.NativeEndian
	b := order.AppendUint32(nil, uint32(unix.SizeofNlMsghdr+unix.SizeofNdMsg+attribute+padding))
	b = order.AppendUint16(b, unix.RTM_DELNEIGH)
	b = order.AppendUint16(b, unix.NLM_F_REQUEST|unix.NLM_F_ACK)
	b = append(b, make([]byte, 8)...) // sequence, port
	b = append(b, unix.AF_BRIDGE, 0, 0, 0)
	b = order.AppendUint32(b, uint32(index))
	b = order.AppendUint16(b, unix.NUD_NOARP)
	b = append(b, unix.NTF_MASTER, 0)
	b = order.AppendUint16(b, uint16(attribute))
	b = order.AppendUint16(b, unix.NDA_LLADDR)
	b = append(b, mac[:]...)
	return setLink(append(b, make([]byte, padding)...))
}

// LeaveBridge implements linkTable. It adds the attribute IFLA_MASTER with the index 0. The kernel refuses that for
// a port of Open vSwitch, which has no static entry for the container and learns the next holder by itself.
func (netLinks) LeaveBridge(index int) error {
	order := binary.NativeEndian
	b := order.AppendUint16(downRequest(index), unix.SizeofRtAttr+4)
	b = order.AppendUint32(order.AppendUint16(b, unix.IFLA_MASTER), 0)
	order.PutUint32(b, uint32(len(b)))
	return setLink(b)
}

// setLink sends a request. Netlink responds within the call that sends it.
func setLink(request []byte) error {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_ROUTE)
	if err != nil {
		return fmt.Errorf("open netlink: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return fmt.Errorf("send to netlink: %w", err)
	}
	answer := make([]byte, 1024)
	n, _, err := unix.Recvfrom(fd, answer, unix.MSG_DONTWAIT)
	if err != nil {
		return fmt.Errorf("read netlink: %w", err)
	}
	return ignoreErrno(downAnswer(answer[:n]), unix.ENODEV) // it was removed since it was found
}

func downRequest(index int) []byte { return flagRequest(index, 0) }

// flagRequest returns an RTM_SETLINK request: a struct nlmsghdr and a struct ifinfomsg that changes
// only IFF_UP.
func flagRequest(index int, flags uint32) []byte {
	const size = unix.SizeofNlMsghdr + unix.SizeofIfInfomsg
	order := binary.NativeEndian
	b := order.AppendUint32(nil, size)
	b = order.AppendUint16(b, unix.RTM_SETLINK)
	b = order.AppendUint16(b, unix.NLM_F_REQUEST|unix.NLM_F_ACK)
	b = append(b, make([]byte, 12)...) // sequence, port; family, type
	b = order.AppendUint32(b, uint32(index))
	b = order.AppendUint32(b, flags)
	return order.AppendUint32(b, unix.IFF_UP)
}

// downAnswer reads a struct nlmsgerr. Error 0 is the acknowledgement.
func downAnswer(b []byte) error {
	const head = unix.SizeofNlMsghdr
	if len(b) < head+4 || binary.NativeEndian.Uint16(b[4:]) != unix.NLMSG_ERROR {
		return fmt.Errorf("read netlink: unexpected response of %d bytes", len(b))
	}
	if errno := -int32(binary.NativeEndian.Uint32(b[head:])); errno != 0 {
		return unix.Errno(errno)
	}
	return nil
}

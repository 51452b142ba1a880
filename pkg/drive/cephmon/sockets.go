package cephmon

import (
	"context"
	"fmt"
	"net"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// runDirs are the folders in which Ceph's daemons create their admin sockets.
var runDirs = []string{
	"/run/ceph",                       // Ceph's packages, and cephadm's containers
	"/var/snap/microceph/current/run", // MicroCeph
}

// LocalSockets returns the admin sockets of all monitors on this machine.
func LocalSockets() []string { return socketsBelow("/") }

func socketsBelow(root string) []string {
	var all []string
	for _, run := range runDirs {
		all = append(all, Sockets(filepath.Join(root, run))...)
	}
	return all
}

// Sockets returns the admin sockets of the monitors in one folder, such as /run/ceph. cephadm has a
// folder for each cluster there.
func Sockets(run string) []string {
	var all []string
	for _, pattern := range []string{"*-mon.*.asok", "*/*-mon.*.asok"} {
		found, _ := filepath.Glob(filepath.Join(run, pattern)) // the patterns are valid
		all = append(all, found...)
	}
	return all
}

// dial connects to an admin socket. The address of a socket has at most 107 bytes. cephadm's folder adds 37 bytes to
// the path that the monitor has bound in its container, which is too much for a long host name. A file descriptor of
// the socket's file has a short path in any case.
func dial(ctx context.Context, socket string) (net.Conn, error) {
	fd, err := unix.Open(socket, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open socket: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	return new(net.Dialer).DialContext(ctx, "unix", fmt.Sprintf("/proc/self/fd/%d", fd))
}

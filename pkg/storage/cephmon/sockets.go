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

// The patterns of the sockets' names, which Ceph forms as $cluster-$name.asok.
const (
	monitorSockets = "*-mon.*.asok"
	osdSockets     = "*-osd.*.asok"
)

// LocalSockets returns the admin sockets of all monitors on this machine.
func LocalSockets() []string { return socketsBelow("/", monitorSockets) }

// LocalOSDSockets returns the admin sockets of all OSDs on this machine.
func LocalOSDSockets() []string { return socketsBelow("/", osdSockets) }

func socketsBelow(root, name string) []string {
	var all []string
	for _, run := range runDirs {
		all = append(all, socketsIn(filepath.Join(root, run), name)...)
	}
	return all
}

// socketsIn also searches the subfolders, because cephadm has one for each cluster.
func socketsIn(run, name string) []string {
	var all []string
	for _, pattern := range []string{name, "*/" + name} {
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

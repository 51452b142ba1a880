package netif

import (
	"context"
	"fmt"
	"net"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// DialInside connects to an address from within another network namespace, given as an open file of
// /proc/PID/ns/net. The address must be an IP address with a port. Neither the node's routing table
// nor its network is used.
func DialInside(ctx context.Context, namespace *os.File, network, address string) (net.Conn, error) {
	type result struct {
		conn net.Conn
		err  error
	}
	done := make(chan result, 1)
	go func() {
		conn, err := dialInside(ctx, namespace, network, address)
		done <- result{conn, err}
	}()
	r := <-done // DialContext ends with ctx
	return r.conn, r.err
}

// dialInside must run in a goroutine of its own. If its thread can't return to the node's network namespace, it
// stays locked, and the runtime terminates it with the goroutine.
func dialInside(ctx context.Context, namespace *os.File, network, address string) (conn net.Conn, err error) {
	runtime.LockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, fmt.Errorf("open the node's network namespace: %w", err)
	}
	defer func() { _ = home.Close() }()
	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return nil, fmt.Errorf("enter the container's network namespace: %w", err)
	}
	// A socket belongs to the namespace in which it is created. For an IP address, DialContext
	// creates it in the calling goroutine.
	conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
	if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
		runtime.UnlockOSThread()
	}
	return conn, err
}

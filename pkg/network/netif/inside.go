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
func DialInside(ctx context.Context, namespace *os.File, network, address string) (conn net.Conn, err error) {
	err = inside(namespace, func() (err error) {
		// A socket belongs to the namespace in which it is created. For an IP address, DialContext
		// creates it in the calling goroutine.
		conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// inside runs do in another network namespace, and waits for it.
func inside(namespace *os.File, do func() error) error {
	done := make(chan error, 1)
	go func() { done <- enter(namespace, do) }()
	return <-done
}

// enter must run in a goroutine of its own. If its thread can't return to the node's network namespace, it
// stays locked, and the runtime terminates it with the goroutine.
func enter(namespace *os.File, do func() error) error {
	runtime.LockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return fmt.Errorf("open the node's network namespace: %w", err)
	}
	defer func() { _ = home.Close() }()
	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter the container's network namespace: %w", err)
	}
	err = do()
	if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
		runtime.UnlockOSThread()
	}
	return err
}

//go:build lab

package netif

import (
	"context"
	"net"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/nstest"
)

// The tests move their threads into other namespaces. None may get the main thread, because that thread does not
// exit with its goroutine, and /proc/self would show its namespace afterwards.
func init() { runtime.LockOSThread() }

// awaitLocal waits until the kernel delivers packets for addr locally. Even on lo, a kernel worker enables a new IPv6 address
// after the command has returned. That worker waits while any other namespace changes its network.
func awaitLocal(t *testing.T, addr net.IP) {
	t.Helper()
	const timeout = 10 * time.Second
	for began := time.Now(); time.Since(began) < timeout; time.Sleep(10 * time.Millisecond) {
		routes, err := netlink.RouteGet(addr)
		if err == nil && len(routes) > 0 && routes[0].Type == unix.RTN_LOCAL {
			return
		}
	}
	t.Fatalf("%s is no local address after %s", addr, timeout)
}

// listenApart listens on addr4 and addr6 in a new network namespace, which it returns.
func listenApart(t *testing.T) (namespace *os.File, addresses []string) {
	t.Helper()
	runtime.LockOSThread() // never unlocked: the thread ends with the test's goroutine
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		t.Skipf("make network namespace: %v", err)
	}
	nstest.Command(t, "ip", "link", "set", "lo", "up")
	for _, prefix := range []string{addr4.String() + "/24", addr6.String() + "/64"} {
		nstest.Command(t, "ip", "addr", "add", prefix, "dev", "lo")
		addr, _, _ := net.ParseCIDR(prefix)
		awaitLocal(t, addr)
		l, err := net.Listen("tcp", net.JoinHostPort(addr.String(), "0")) //nolint:noctx // it ends with the test
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		addresses = append(addresses, l.Addr().String())
	}
	namespace, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = namespace.Close() })
	return namespace, addresses
}

// TestDialInside: a service is reached from within its namespace, also if the node has no address in
// its network. The threads of the process return to the namespace of the node.
func TestDialInside(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("needs root to make network namespaces")
	}
	home, err := os.Readlink("/proc/self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	namespace, addresses := listenApart(t)
	threads := make(chan string)
	for _, address := range addresses {
		for range 20 {
			conn, err := DialInside(t.Context(), namespace, "tcp", address)
			if err != nil {
				t.Fatal(err)
			}
			_ = conn.Close()
			go func() { // it may get the thread that was in the namespace
				at, _ := os.Readlink("/proc/thread-self/ns/net")
				threads <- at
			}()
			if at := <-threads; at != home {
				t.Fatalf("a thread of the process stayed in %s, not in %s", at, home)
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := DialInside(ctx, namespace, "tcp", "198.51.100.1:1"); err == nil { // the namespace has only lo
		t.Error("an address without a route was reached")
	}
}

//go:build lab

package netif

import (
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestDisconnect: a program that waits for the other end gets an error, others keep their
// connection.
func TestDisconnect(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "::1"} {
		listener, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = listener.Close() }()
		conn, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = conn.Close() }()
		at := listener.Addr().(*net.TCPAddr).AddrPort()
		from := []netip.Addr{at.Addr().Unmap()}
		if n, err := Disconnect(from, func(port uint16) bool { return false }); n != 0 || err != nil {
			t.Errorf("%s: closed %d connections of other ports, %v", host, n, err)
		}
		n, err := Disconnect(from, func(port uint16) bool { return port == at.Port() })
		if n == 0 || err != nil {
			t.Fatalf("%s: closed %d, %v", host, n, err)
		}
		_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNABORTED) && !errors.Is(err, unix.ECONNRESET) {
			t.Errorf("%s: read: %v", host, err)
		}
	}
}

package metrics

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"time"
)

// startServer runs a Server until the test ends.
func startServer(t *testing.T, address string, log *slog.Logger) {
	t.Helper()
	s, err := New(Options{Address: address, DataDir: t.TempDir(), Status: twoNodes, Log: log})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.Run(ctx)
	}()
	t.Cleanup(func() {
		stop()
		<-ended
	})
}

// TestAddressTaken: the server listens as soon as the address is free.
func TestAddressTaken(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	startServer(t, taken.Addr().String(), slog.New(slog.NewTextHandler(closesAtLog{taken}, nil)))
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		answer, err := http.Get("http://" + taken.Addr().String() + "/metrics")
		if err == nil {
			if _ = answer.Body.Close(); answer.StatusCode != http.StatusOK {
				t.Error(answer.Status)
			}
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// closesAtLog closes a listener when something is logged.
type closesAtLog struct{ net.Listener }

func (c closesAtLog) Write(p []byte) (int, error) { return len(p), c.Close() }

// TestConnectionLimits: one address can't keep the others out, all together have a limit, and a closed
// connection no longer counts.
func TestConnectionLimits(t *testing.T) {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := free.Addr().String()
	_ = free.Close()
	startServer(t, address, slog.New(slog.DiscardHandler))
	// ask opens a connection from a loopback address and reports whether it gets an answer.
	ask := func(from byte) (net.Conn, bool) {
		t.Helper()
		dialer := net.Dialer{Timeout: 10 * time.Second, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, from)}}
		conn, err := dialer.Dial("tcp", address)
		if err != nil {
			return nil, false
		}
		t.Cleanup(func() { _ = conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
		_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
		n, _ := conn.Read(make([]byte, 1024))
		return conn, n > 0
	}
	var first net.Conn
	for deadline := time.Now().Add(10 * time.Second); first == nil; time.Sleep(time.Millisecond) {
		if first, _ = ask(1); time.Now().After(deadline) {
			t.Fatal("the server does not listen")
		}
	}
	answered := 1
	for from := byte(1); from <= 20; from++ {
		here := 0
		for range maxConnectionsFrom + 2 {
			if _, ok := ask(from); ok {
				here++
			}
		}
		if answered += here; here > maxConnectionsFrom {
			t.Errorf("%d connections from one address", here)
		}
		if from == 2 && here != maxConnectionsFrom {
			t.Errorf("another address keeps this one out: it has %d connections", here)
		}
	}
	if answered != maxConnections {
		t.Errorf("%d connections, want %d", answered, maxConnections)
	}
	_ = first.Close()
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) {
		if _, ok := ask(99); ok {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("a closed connection still counts")
		}
	}
}

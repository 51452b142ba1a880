package rpc

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// quietPair has both ends of a real connection.
func quietPair(t *testing.T) (a, b net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a, err = net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	b, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { a.Close(); b.Close() })
	return withRawSyscalls(a), withRawSyscalls(b)
}

// TestQuietConn: more data than the socket's buffers hold arrives complete, and then io.EOF.
func TestQuietConn(t *testing.T) {
	a, b := quietPair(t)
	sent := bytes.Repeat([]byte("0123456789abcde\n"), 1<<20)
	wrote := make(chan error, 1)
	go func() {
		_, err := a.Write(sent)
		wrote <- errors.Join(err, a.Close())
	}()
	got, err := io.ReadAll(b)
	if err != nil || !bytes.Equal(got, sent) {
		t.Errorf("got %d of %d bytes, %v", len(got), len(sent), err)
	}
	if err := <-wrote; err != nil {
		t.Error(err)
	}
}

func TestQuietConnErrors(t *testing.T) {
	a, b := quietPair(t)
	_ = a.SetDeadline(time.Now().Add(10 * time.Millisecond))
	var timeout net.Error
	if _, err := a.Read(make([]byte, 1)); !errors.As(err, &timeout) || !timeout.Timeout() || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("past its deadline: %v", err)
	}
	_ = b.(*quietConn).Conn.(*net.TCPConn).SetLinger(0) // closes by a reset
	b.Close()
	_ = a.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := a.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNRESET) {
		t.Errorf("reset by the peer: %v", err)
	}
	a.Close()
	if _, err := a.Write([]byte("x")); !errors.Is(err, net.ErrClosed) {
		t.Errorf("closed: %v", err)
	}
}

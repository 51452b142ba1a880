package sdnotify

import (
	"errors"
	"net"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestSystemdHangs: the program does not wait, and systemd gets the state when it reads again.
func TestSystemdHangs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = systemd.Close() }()
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(fd) }()
	waiting := 0
	for ; err == nil; waiting++ {
		err = unix.Sendto(fd, []byte("x"), 0, &unix.SockaddrUnix{Name: path})
	}
	if !errors.Is(err, unix.EAGAIN) {
		t.Fatal(err)
	}
	t.Setenv("NOTIFY_SOCKET", path)
	beaten := make(chan struct{})
	go func() {
		defer close(beaten)
		beat := New("WATCHDOG=1")
		for range 10 {
			beat()
		}
	}()
	select {
	case <-beaten:
	case <-time.After(10 * time.Second):
		t.Fatal("it waits for systemd")
	}
	_ = systemd.SetReadDeadline(time.Now().Add(10 * time.Second))
	buf := make([]byte, 64)
	for range waiting {
		n, err := systemd.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		if string(buf[:n]) == "WATCHDOG=1" {
			return
		}
	}
	t.Error("systemd was told nothing")
}

package journal

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// listen opens the socket of a journal that reads only when the test does.
func listen(t *testing.T) (path string, next func() []string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "socket")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return path, func() []string {
		t.Helper()
		buf := make([]byte, 4096)
		_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		n, err := conn.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		fields := strings.Split(strings.TrimSuffix(string(buf[:n]), "\n"), "\n")
		slices.Sort(fields)
		return fields
	}
}

func TestLossyFields(t *testing.T) {
	path, next := listen(t)
	log := slog.New(newLossy("keepone-guard", path, slog.LevelInfo)).With("node", "n1")
	log.Debug("quiet")
	log.Error("can't be contained", "service", "one", "epoch", 7)
	want := []string{
		"KEEPONE_EPOCH=7", "KEEPONE_NODE=n1", "KEEPONE_SERVICE=one", "MESSAGE=can't be contained node=n1 service=one epoch=7", "PRIORITY=3",
		"SYSLOG_IDENTIFIER=keepone-guard",
	}
	if got := next(); !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	log.Warn("two", "lines", "a\nb")
	if got := strings.Join(next(), "\n"); !strings.Contains(got, "KEEPONE_LINES\n") || !strings.Contains(got, "PRIORITY=4") {
		t.Errorf("%q", got)
	}
	if got := string(appendField(nil, "A", "b\nc")); got != "A\n\x03\x00\x00\x00\x00\x00\x00\x00b\nc\n" {
		t.Errorf("%q", got)
	}
}

// I5: a journal that reads nothing delays the program never, and later gets the number of dropped
// messages.
func TestLossyNeverWaits(t *testing.T) {
	path, next := listen(t)
	l := newLossy("keepone-guard", path, slog.LevelInfo)
	taken := 0
	full := make(chan struct{})
	go func() {
		defer close(full)
		log := slog.New(l)
		for ; l.dropped.Load() == 0; taken++ { // the kernel queues a few hundred messages at most
			log.Info("line")
		}
		taken--
		log.Info("line")
		l.ReportDropped()
	}()
	select {
	case <-full:
	case <-time.After(10 * time.Second):
		t.Fatal("a line waits for the journal")
	}
	if n := l.dropped.Load(); n != 2 {
		t.Errorf("%d dropped", n)
	}
	for range taken {
		next()
	}
	l.ReportDropped()
	l.ReportDropped() // reports nothing more
	slog.New(l).Info("after")
	if got := next(); !slices.Contains(got, "KEEPONE_DROPPED=2") || !slices.Contains(got, "PRIORITY=4") {
		t.Errorf("%q", got)
	}
	if got := next(); !slices.Contains(got, "MESSAGE=after") {
		t.Errorf("%q", got)
	}
}

// After a restart of the journal, each message tries the new socket.
func TestLossyWithoutJournal(t *testing.T) {
	l := newLossy("keepone-guard", filepath.Join(t.TempDir(), "none"), slog.LevelInfo)
	slog.New(l).Info("lost")
	path, next := listen(t)
	l.socket = path
	l.ReportDropped()
	if got := next(); !slices.Contains(got, "KEEPONE_DROPPED=1") {
		t.Errorf("%q", got)
	}
}

func TestLossyFindsJournal(t *testing.T) {
	var stat unix.Stat_t
	if err := unix.Fstat(unix.Stderr, &stat); err != nil {
		t.Fatal(err)
	}
	for stream, want := range map[string]bool{"": false, "1:1": false, fmt.Sprintf("%d:%d", stat.Dev, stat.Ino): true} {
		t.Setenv("JOURNAL_STREAM", stream)
		if _, is := NewLossy("keepone-guard", io.Discard, slog.LevelInfo).Handler.(handler); is != want {
			t.Errorf("JOURNAL_STREAM=%s: to the journal %t", stream, is)
		}
	}
}

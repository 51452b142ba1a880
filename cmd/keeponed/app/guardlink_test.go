package app

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/config"
)

// TestGuardOfAnotherVersion: after an upgrade the guard restarts before or after the daemon.
func TestGuardOfAnotherVersion(t *testing.T) {
	dir := t.TempDir()
	a := &App{file: config.NodeFile{RunDir: dir}, log: slog.New(slog.DiscardHandler), reportNow: make(chan struct{}, 1)}
	g := newGuardLink(a)
	ctx, cancel := context.WithCancel(t.Context())
	poked := make(chan struct{})
	go func() {
		defer close(poked)
		g.reportHealthy(ctx)
	}()
	for _, version := range []string{"1", "2"} {
		stop := guardOf(t, dir, version)
		select {
		case <-a.reportNow:
		case <-time.After(10 * time.Second):
		}
		if got := g.version(); got != version {
			t.Errorf("the guard is of version %s, and called %q", version, got)
		}
		stop()
	}
	cancel()
	<-poked
}

// guardOf answers as a guard of that version does, until it is stopped.
func guardOf(t *testing.T, dir, version string) (stop func()) {
	t.Helper()
	path := filepath.Join(dir, "guard.sock")
	_ = os.Remove(path)
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		buf := make([]byte, 512)
		for {
			n, from, err := conn.ReadFromUnix(buf)
			if err != nil {
				return
			}
			id, verb, _ := strings.Cut(string(buf[:n]), " ")
			answer := map[string]string{"healthy": "ok", "status": `status {"version":"` + version + `"}`}[verb]
			_, _ = conn.WriteToUnix([]byte(id+" "+answer), from)
		}
	}()
	return func() {
		_ = conn.Close()
		<-ended
	}
}

package guard

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// startOnHost runs the guard of a standalone host. stop returns when it has exited.
func (h *harness) startOnHost() (stop func()) {
	p, err := NewProcess(Options{RunDir: h.dir, Log: slog.New(h.log)})
	if err != nil {
		h.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(h.t.Context())
	done := make(chan error, 1)
	go func() { done <- p.RunOnHost(ctx) }()
	return func() {
		cancel()
		select {
		case err := <-done:
			if err != nil {
				h.t.Error(err)
			}
		case <-time.After(waitLimit):
			h.t.Fatal("the guard does not exit")
		}
	}
}

func TestHostAnnouncesItsShutdown(t *testing.T) {
	h := newHarness(t)
	h.writeConf()
	stop := h.startOnHost()
	if b := h.waitHeartbeat("the host runs", func(Heartbeat) bool { return true }); b.Flags&HostShuttingDown != 0 {
		t.Error("a running host announces its shutdown")
	}
	stop()
	h.waitHeartbeat("the host announces its shutdown", func(b Heartbeat) bool { return b.Flags&HostShuttingDown != 0 })
}

// sentFlags records the flags of the last heartbeat.
type sentFlags struct {
	Links
	flags Flags
}

func (s *sentFlags) SendHeartbeat(h Heartbeat) { s.flags = h.Flags }

func TestHostAnnouncesACrashedVM(t *testing.T) {
	sent := &sentFlags{}
	links := &announcingLinks{Links: sent, crashedMark: filepath.Join(t.TempDir(), "crashed")}
	links.SendHeartbeat(Heartbeat{})
	before := sent.flags
	if err := os.WriteFile(links.crashedMark, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	links.SendHeartbeat(Heartbeat{})
	if before != 0 || sent.flags != HostHasCrash {
		t.Errorf("the flags are %b without the mark, and %b with it", before, sent.flags)
	}
}

func TestHostWithoutConfigurationExits(t *testing.T) {
	stop := newHarness(t).startOnHost()
	stop()
}

package guard

import (
	"context"
	"log/slog"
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

func TestHostWithoutConfigurationExits(t *testing.T) {
	stop := newHarness(t).startOnHost()
	stop()
}

package agent

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// TestContainedStart: the guard contains a start whose lease has ended. The volume may still be
// mounted, so that the agent stops the service before it reports it as vacated (I3).
func TestContainedStart(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, starts(5))
		b.progress, b.hangs = b.progress[:3], true // mounted
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(time.Second)
		b.change(func(h *LocalService) {
			h.Stopped, h.StoppedByGuard, h.Record.Run, h.Record.Marks = true, true, 1, release.Marks{Contained: true}
			b.helper.Kill()
		})
		time.Sleep(time.Second)
		cancel()
		<-ended
		const vacated = "vacated 5: " + core.StoppedAtLeaseEnd
		events := b.events()
		if at := slices.Index(events, vacated); at < 1 || events[at-1] != "stop 5/1" {
			t.Errorf("events %q: want a stop just before %q", events, vacated)
		}
	})
}

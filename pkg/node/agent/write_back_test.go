package agent

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

func (b *testNode) WriteBack(context.Context, release.Record) error { return nil }

// writer is a node whose write-backs are counted, and hang.
type writer struct {
	*testNode
	begun int
	hangs bool
}

func (w *writer) WriteBack(ctx context.Context, _ release.Record) error {
	w.change(func(*LocalService) { w.begun++ })
	if w.hangs {
		<-ctx.Done()
	}
	return ctx.Err()
}

// TestWriteBack: the volume of a running service is written back every few seconds, once at a time. One
// that hangs delays neither probes nor a stop (I7).
func TestWriteBack(t *testing.T) {
	for name, hangs := range map[string]bool{"answers": false, "hangs": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, in(core.PhaseRunning, 5, 1))
				b.runs(5, 1)
				w := &writer{testNode: b, hangs: hangs}
				a := b.agent()
				a.cfg.Node = w
				ctx, cancel := context.WithCancel(t.Context())
				ended := b.work(ctx, a)
				time.Sleep(10*volumeEvery + time.Second)
				want := 10
				if hangs {
					want = 1
				}
				b.change(func(*LocalService) {
					if w.begun != want {
						t.Errorf("written back %d times, want %d", w.begun, want)
					}
				})
				b.commit(core.Release{Service: one, Epoch: 5})
				time.Sleep(time.Second)
				if events := b.events(); !slices.Contains(events, "vacated 5: ") {
					t.Errorf("not released: %q", events)
				}
				cancel()
				<-ended
			})
		})
	}
}

package storagefence

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

func TestMovedVMsAreAnnounced(t *testing.T) {
	inWorld(t, "", func(w *world) {
		w.cutOff()
		w.view.Nodes = map[core.NodeName]core.NodeView{"n1": {Live: core.LiveOnline, Daemon: true}}
		var last time.Time
		holder := w.keeper("n2")
		holder.Announce = func(_ context.Context, _ core.ServiceName, vms []int) error {
			if !slices.Equal(vms, []int{1}) {
				w.t.Errorf("announced %v", vms)
			}
			return w.call("Announce", func() { last = time.Now() })
		}
		sinceLast := func() (d time.Duration) {
			_ = w.call("", func() { d = time.Since(last) })
			return d
		}
		ctx, cancel := context.WithCancel(w.t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer cancel()
		running.Go(func() { holder.Run(ctx) })

		time.Sleep(100 * time.Second)
		if sinceLast() > announceTask.every {
			w.t.Error("no announcement while the host is cut off")
		}
		w.runKeeper("n1", settleTime+restingTick+time.Second)
		if sinceLast() > restingTick+time.Second {
			w.t.Error("no announcement after the old copy was destroyed")
		}
		time.Sleep(time.Hour)
		if sinceLast() < time.Hour-announceFor {
			w.t.Error("the announcements do not stop")
		}
	})
}

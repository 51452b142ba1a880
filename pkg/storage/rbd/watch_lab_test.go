//go:build cgo && lab

package rbd

import (
	"context"
	"sync"
	"testing"
	"time"
)

// A client's watch expires if it can't reach Ceph for half a minute. librbd then renews the watch and the lock's cookie, in
// a way that depends on addresses in memory, so the test has many holders.
func TestHolderSurvivesAnExpiredWatch(t *testing.T) {
	tool(t, "ceph", "tell", "osd.*", "config", "set", "osd_client_watch_timeout", "1") // clients confirm a watch every 5 s
	defer tool(t, "ceph", "tell", "osd.*", "config", "set", "osd_client_watch_timeout", "30")
	var writers sync.WaitGroup
	defer writers.Wait()
	for range 12 {
		h := world{freshImage(t)}.Holder(t)
		if err := h.Lock(t.Context()); err != nil {
			t.Fatal(err)
		}
		writers.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
				if err := h.Write(0, "data"); err != nil {
					t.Errorf("write: %v", err)
					return
				}
			}
		})
	}
}

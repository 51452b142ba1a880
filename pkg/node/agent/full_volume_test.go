package agent

import (
	"context"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestVolumeHasSpaceAgain: a start on a full volume is repeated as soon as there is space, before
// its limit.
func TestVolumeHasSpaceAgain(t *testing.T) {
	for name, c := range map[string]struct {
		emptied time.Duration
		want    string
	}{
		"emptied after 5 s": {5 * time.Second, "run failed 1/1: " + core.VolumeHasSpaceAgain},
		"it stays full":     {time.Hour, "vacated 1: does not respond within its start limit of 20s: away"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, starts(1))
				b.health = errAway
				began := time.Now()
				a := New(Config{
					Self: self, BootID: bootID, Replica: b, Starter: b, Node: b, Net: b, Prober: b, Claims: b,
					Leased: func(core.ServiceName, core.Epoch) bool { return true }, StartFailed: func() {}, Log: slog.New(slog.DiscardHandler),
					VolumeFull: func(context.Context, core.ServiceName) bool { return time.Since(began) < c.emptied },
				})
				ctx, cancel := context.WithTimeout(t.Context(), 21*time.Second)
				defer cancel()
				if err := a.Run(ctx); err != nil {
					t.Fatal(err)
				}
				if events := b.events(); !slices.Contains(events, c.want) {
					t.Errorf("events %v", events)
				}
			})
		})
	}
}

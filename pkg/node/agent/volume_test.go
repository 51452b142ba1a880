package agent

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// TestHangingVolumeDelaysNothing: a check of a volume takes 21 s while its storage hangs. Meanwhile
// probes continue, and a release of the service starts at once.
func TestHangingVolumeDelaysNothing(t *testing.T) {
	const hang = 21 * time.Second
	for name, tt := range map[string]struct {
		grant  core.Grant
		ended  bool // the container has ended
		begins time.Duration
		want   []string
	}{
		"it runs":             {grant: in(core.PhaseRunning, 5, 1), begins: volumeEvery, want: []string{"stop 5/1", "vacated 5: "}},
		"it is to be started": {grant: in(core.PhaseStarting, 5, 2), ended: true, want: []string{"stop container 5/1", "stop 5/1", "vacated 5: "}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				b := newTestNode(t, tt.grant)
				b.runs(5, 1)
				b.hanging = hang
				if tt.ended {
					b.ends()
				}
				ctx, cancel := context.WithCancel(t.Context())
				ended := b.start(ctx)
				time.Sleep(tt.begins + time.Second)
				b.change(func(*LocalService) {
					if b.runningChecks != 1 {
						t.Errorf("%d looks are under way", b.runningChecks)
					}
				})
				b.commit(core.Release{Service: one, Epoch: 5})
				time.Sleep(time.Second)
				wantSaid(t, b.events(), tt.want...)
				cancel()
				<-ended
			})
		})
	}
}

// TestProbesDuringHangingVolumeCheck: a front-end that dies while its storage hangs is
// restarted, and the volume is checked again and again.
func TestProbesDuringHangingVolumeCheck(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := newTestNode(t, in(core.PhaseRunning, 5, 1))
		b.runs(5, 1)
		b.hanging = 3 * volumeEvery
		ctx, cancel := context.WithCancel(t.Context())
		ended := b.start(ctx)
		time.Sleep(10 * volumeEvery)
		b.change(func(*LocalService) {
			if b.checks < 2 || b.checks > 4 {
				t.Errorf("%d looks", b.checks)
			}
			b.health = errAway
		})
		time.Sleep(5 * probing)
		if events := b.events(); !slices.Contains(events, "run failed 5/1: 3 probes failed in a row: away") {
			t.Errorf("events %q", events)
		}
		cancel()
		<-ended
	})
}

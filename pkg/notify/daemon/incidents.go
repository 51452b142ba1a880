package daemon

import (
	"context"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/notify"
	"github.com/keepone-ha/keepone/pkg/status"
)

// storePause is the least time between two rounds of an IncidentKeeper. The history has room for 500 more events meanwhile.
const storePause = 5 * time.Second

// IncidentKeeper stores the incidents whose events leave the history, while its node is the leader.
type IncidentKeeper struct {
	Cluster  table.Cluster
	Leads    func() bool
	Facts    func(context.Context) api.Facts
	Features []status.Feature
	Log      *slog.Logger
}

// Run returns when ctx is cancelled.
func (k IncidentKeeper) Run(ctx context.Context) {
	var handled uint64 // State.NextID at the last round that has succeeded
	for clock.Pause(ctx, storePause) == nil {
		state, _ := k.Cluster.Watch()
		if state.NextID == handled || !k.Leads() || !notify.MustStoreIncidents(&state) {
			continue
		}
		if err := k.round(ctx); err == nil {
			handled = state.NextID
		} else if ctx.Err() == nil {
			k.Log.Warn("old incidents were not stored", "err", err)
		}
	}
}

func (k IncidentKeeper) round(ctx context.Context) error {
	ctx, cancel := clock.WithTimeout(ctx, roundTimeout)
	defer cancel()
	snapshot := api.Snapshot{Facts: k.Facts(ctx)}
	snapshot.State, _ = k.Cluster.Watch()
	commands, err := notify.StoreIncidents(snapshot, status.NewStatus(snapshot, k.Features))
	if err != nil {
		return err
	}
	for _, command := range commands {
		if _, err := k.Cluster.Propose(ctx, command); err != nil {
			return err
		}
	}
	return nil
}

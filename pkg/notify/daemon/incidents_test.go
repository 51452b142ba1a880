package daemon

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// longHistory is a cluster whose history needs a cursor for the incidents.
type longHistory struct {
	mu         sync.Mutex
	snapshot   api.Snapshot
	isLeader   bool
	refusesAll bool
	proposals  int
}

func (c *longHistory) Watch() (core.State, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.snapshot.State, nil
}

func (c *longHistory) Propose(_ context.Context, command core.Command) (core.Outcome, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.proposals++
	if c.refusesAll {
		return 0, core.ErrStale
	}
	next, err := core.Apply(c.snapshot.State, core.Entry{At: c.snapshot.Facts.Now, Command: command})
	if err == nil {
		c.snapshot.State = next
	}
	return 0, err
}

func (c *longHistory) leads() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isLeader
}

// play lets a minute pass in a role. It returns the number of proposals, and whether the cursor exists.
func (c *longHistory) play(isLeader, refusesAll bool) (int, bool) {
	c.mu.Lock()
	c.isLeader, c.refusesAll = isLeader, refusesAll
	c.proposals = 0
	c.mu.Unlock()
	time.Sleep(time.Minute + time.Millisecond)
	c.mu.Lock()
	defer c.mu.Unlock()
	_, hasCursor := c.snapshot.State.Rows(core.TableIncidents)[core.KeyIncidentsCursor]
	return c.proposals, hasCursor
}

func TestOnlyTheLeaderStoresIncidentsAndRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &longHistory{snapshot: statustest.Healthy()}
		state, facts := &c.snapshot.State, c.snapshot.Facts
		state.Level, state.History = core.Level, nil
		for state.NextID = 1; state.NextID < core.MaxEvents; state.NextID++ {
			state.History = append(state.History, core.Event{ID: state.NextID, Kind: core.EventConfig, Reason: "routine"})
		}
		keeper := IncidentKeeper{Cluster: c, Leads: c.leads, Facts: func(context.Context) api.Facts { return facts }, Log: slog.New(slog.DiscardHandler)}
		go keeper.Run(t.Context())

		if proposals, _ := c.play(false, false); proposals != 0 {
			t.Errorf("a follower has made %d proposals", proposals)
		}
		if proposals, hasCursor := c.play(true, true); proposals < 2 || hasCursor {
			t.Errorf("while commits fail: %d proposals, cursor %t", proposals, hasCursor)
		}
		if _, hasCursor := c.play(true, false); !hasCursor {
			t.Error("the leader has not stored the cursor")
		}
		if proposals, _ := c.play(true, false); proposals != 0 {
			t.Errorf("%d proposals without a new event", proposals)
		}
	})
}

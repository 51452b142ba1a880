package metrics

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/keepone-ha/keepone/pkg/base/atomicfile"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// CountersFile in the data directory preserves the counters across restarts of the daemon.
const CountersFile = "counters.json"

// counters are saved, so that they never decrease. They are counted from the history, which is bounded, so a
// new count after a restart could be lower. Prometheus would treat that as a reset, and count everything again.
type counters struct {
	path    string
	log     *slog.Logger
	changed chan struct{} // buffered; signals that there is something to save

	mu    sync.Mutex
	saved savedCounters
}

type savedCounters struct {
	Cluster   string
	Seen      uint64 // newest event that is counted
	Failovers map[core.ServiceName]uint64
}

// loadCounters reads the saved counters from the data directory.
func loadCounters(dataDir string, log *slog.Logger) *counters {
	c := &counters{path: filepath.Join(dataDir, CountersFile), log: log, changed: make(chan struct{}, 1)}
	text, err := os.ReadFile(c.path)
	if err == nil {
		err = json.Unmarshal(text, &c.saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.saved = savedCounters{}
		log.Warn("can't read the metric counters, so they restart from the failovers in the history", "err", err)
	}
	return c
}

// failovers adds the failovers since the last call, and returns the count for each service.
func (c *counters) failovers(state core.State) map[core.ServiceName]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state.Cluster != "" && state.Cluster != c.saved.Cluster {
		if c.saved.Cluster != "" { // the event IDs of another cluster start at 1 again
			c.saved = savedCounters{}
		}
		c.saved.Cluster = state.Cluster
	}
	if c.saved.Failovers == nil {
		c.saved.Failovers = map[core.ServiceName]uint64{}
	}
	for _, e := range state.History {
		if e.ID > c.saved.Seen && e.Kind == core.EventFailover {
			c.saved.Failovers[e.Service]++
			c.saveSoon()
		}
	}
	if n := len(state.History); n > 0 {
		c.saved.Seen = max(c.saved.Seen, state.History[n-1].ID)
	}
	all := map[core.ServiceName]uint64{}
	for _, name := range state.ServiceNames() {
		if state.Spec.Service(name) != nil { // a removed service stays in State
			all[name] = c.saved.Failovers[name]
		}
	}
	return all
}

func (c *counters) saveSoon() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// run saves the counters after each change until ctx is cancelled, so that a hanging disk delays no scrape.
// What is not saved when the daemon exits is counted again from the history.
func (c *counters) run(ctx context.Context) {
	for {
		if _, err := clock.Wait(ctx, clock.Ever, c.changed); err != nil {
			return
		}
		if err := c.save(); err != nil {
			c.log.Warn("can't save the metric counters", "err", err)
		}
	}
}

func (c *counters) save() error {
	c.mu.Lock()
	saved := c.saved
	saved.Failovers = maps.Clone(saved.Failovers)
	c.mu.Unlock()
	text, err := json.Marshal(saved)
	if err == nil {
		err = atomicfile.Write(c.path, text, 0o600)
	}
	if err != nil {
		return fmt.Errorf("save counters: %w", err)
	}
	return nil
}

package status

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/operate/op"
)

// EndedLeases remembers when the guard stopped a service on this node because its lease had expired. The next run
// of the service replaces the record that shows this, often before a leader has received a report. The zero value
// is ready for use.
type EndedLeases struct {
	mu   sync.Mutex
	ends map[core.ServiceName]leaseEnd
}

type leaseEnd struct {
	epoch core.Epoch
	at    time.Time
}

// Read searches the records of this boot for such stops. A stop by the guard writes the first line for its run into
// the tombstone, so that file shows the time of the stop. Most services have no tombstone, and their records then
// need not be read.
func (e *EndedLeases) Read(runDir string, now time.Time) {
	services, _ := os.ReadDir(release.ServicesDir(runDir))
	for _, entry := range services {
		name := core.ServiceName(entry.Name())
		tombstone, err := os.Stat(filepath.Join(release.Dir(runDir, name), "tombstone"))
		if err != nil {
			continue
		}
		if r, err := release.Load(runDir, name); err == nil { // the report lists records that can't be read
			e.keep(runDir, r, tombstone.ModTime(), now)
		}
	}
}

func (e *EndedLeases) keep(runDir string, r release.Record, written, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	stopped, reason, err := release.HasTombstone(runDir, r.Service, r.Epoch, r.Run)
	hasExpired := err == nil && stopped && reason == release.LeaseEnded
	if !hasExpired || e.ends[r.Service].epoch == r.Epoch {
		return
	}
	if e.ends == nil {
		e.ends = map[core.ServiceName]leaseEnd{}
	}
	at := now
	if written.Before(now) {
		at = written
	}
	e.ends[r.Service] = leaseEnd{r.Epoch, at}
}

// All returns the newest lease expiry of each service.
func (e *EndedLeases) All(now time.Time) map[core.ServiceName]op.LeaseEnding {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := map[core.ServiceName]op.LeaseEnding{}
	for name, end := range e.ends {
		all[name] = op.LeaseEnding{Epoch: end.epoch, Ago: now.Sub(end.at)}
	}
	return all
}

// guardTimeout is the timeout of the call to this node's guard.
const guardTimeout = time.Second

// Guarded returns the services that this node's guard knows, or nil if the guard does not respond.
func Guarded(ctx context.Context, runDir string) map[core.ServiceName]op.Guarded {
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	client, err := guard.Dial(runDir)
	if err != nil {
		return nil
	}
	defer func() { _ = client.Close() }()
	status, err := client.Status(ctx)
	if err != nil {
		return nil
	}
	all := map[core.ServiceName]op.Guarded{}
	for _, s := range status.Services {
		all[s.Service] = op.Guarded{Epoch: s.Epoch, Attempt: s.Run, Stopped: s.State == guard.ServiceContained.String(), Lease: s.Lease}
	}
	return all
}

package collect

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// EndedLeases remembers when the guard stopped or paused a service on this node because its lease had expired. The next run
// of the service replaces the record that shows this, often before a leader has received a report. The zero value
// is ready for use.
type EndedLeases struct {
	mu   sync.Mutex
	ends map[core.ServiceName]leaseEnd
}

type leaseEnd struct {
	epoch     core.Epoch
	at        time.Time
	pausedFor time.Duration // 0 unless the run has continued
}

// Read searches the records of this boot for such stops and pauses.
func (e *EndedLeases) Read(runDir string, now time.Time) {
	records, _ := release.List(runDir) // the report lists records that can't be read
	for _, r := range records {
		if end, hasEnded := readLeaseEnd(runDir, r, now); hasEnded {
			e.keep(r.Service, end)
		}
	}
}

// readLeaseEnd returns when a run last lost its lease. A pause counts once the run has continued or was stopped.
func readLeaseEnd(runDir string, r release.Record, now time.Time) (leaseEnd, bool) {
	stopped, reason, err := release.HasTombstone(runDir, r.Service, r.Epoch, r.Run)
	if err != nil {
		return leaseEnd{}, false
	}
	end := leaseEnd{epoch: r.Epoch, at: now.Add(r.Marks.PausedAt - time.Duration(boottime.Now()))}
	switch {
	case r.Marks.Paused:
		return end, stopped
	case stopped && reason == release.LeaseEnded:
		// The guard has written the first line for this run into the tombstone, so that file shows the time of the stop.
		end.at = now
		tombstone, err := os.Stat(filepath.Join(release.Dir(runDir, r.Service), "tombstone"))
		if err == nil && tombstone.ModTime().Before(now) {
			end.at = tombstone.ModTime()
		}
		return end, true
	}
	end.pausedFor = r.Marks.ResumedAt - r.Marks.PausedAt
	return end, end.pausedFor > 0
}

func (e *EndedLeases) keep(service core.ServiceName, end leaseEnd) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if known := e.ends[service]; known.epoch == end.epoch && known.pausedFor == end.pausedFor {
		return
	}
	if e.ends == nil {
		e.ends = map[core.ServiceName]leaseEnd{}
	}
	e.ends[service] = end
}

// All returns the newest lease expiry of each service.
func (e *EndedLeases) All(now time.Time) map[core.ServiceName]api.LeaseEnding {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := map[core.ServiceName]api.LeaseEnding{}
	for name, end := range e.ends {
		all[name] = api.LeaseEnding{Epoch: end.epoch, Ago: now.Sub(end.at), PausedFor: end.pausedFor}
	}
	return all
}

// guardTimeout is the timeout of the call to this node's guard.
const guardTimeout = time.Second

// Guarded returns the services that this node's guard knows, or nil if the guard does not respond.
func Guarded(ctx context.Context, runDir string) map[core.ServiceName]api.Guarded {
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
	all := map[core.ServiceName]api.Guarded{}
	for _, s := range status.Services {
		all[s.Service] = api.Guarded{
			Epoch: s.Epoch, Attempt: s.Run, Lease: s.Lease,
			Stopped: s.State == guard.ServiceContained.String(), Paused: s.State == guard.ServicePaused.String(),
		}
	}
	return all
}

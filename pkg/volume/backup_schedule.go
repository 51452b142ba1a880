package volume

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

const (
	// workBackup makes a node run a scheduled backup of a volume.
	workBackup = "backup"
	// backupCheck is the interval at which the schedule is checked.
	backupCheck = 10 * time.Second
	// backupRetry is how long a failed backup is not repeated.
	backupRetry = 15 * time.Minute
)

// scheduler is the caller of scheduled backups.
var scheduler = requests.Caller{Name: "the schedule", Access: rpc.AccessChange}

// backupAttempts is what a leader remembers of the scheduled backups of one service.
type backupAttempts struct {
	isRunning bool
	ended     time.Time // of the last attempt
	// succeeded is when the last complete backup began, by the leader's wall clock. The stored time is that of the node
	// that made the backup. If that clock is wrong, a backup would always be due, and many of them would displace the history.
	succeeded time.Time
}

// isDue reports whether to start a backup now. last is the stored time of the newest backup.
func (a *backupAttempts) isDue(schedule core.BackupSpec, last, now time.Time) bool {
	if a.isRunning || now.Sub(a.ended).Abs() < backupRetry {
		return false
	}
	return schedule.Due(last, now) && schedule.Due(a.succeeded, now)
}

// KeepBackups orders the backups that are due while this node leads, until ctx is done.
func (s *Server) KeepBackups(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	var mu sync.Mutex
	all := map[core.ServiceName]*backupAttempts{}
	for clock.Pause(ctx, backupCheck) == nil {
		if s.Cluster.Leader() != s.Node {
			continue
		}
		state, now := s.Cluster.State(), clock.Now(ctx)
		results := backupTable.All(&state)
		for _, spec := range state.Spec.Services {
			if !hasRun(state.Services[spec.Name]) || s.IsExcluded(spec.Name, core.OperationBackup) {
				continue
			}
			if all[spec.Name] == nil {
				all[spec.Name] = &backupAttempts{}
			}
			attempts := all[spec.Name]
			mu.Lock()
			if attempts.isDue(spec.Backup, results[string(spec.Name)].Value.Time, now) {
				attempts.isRunning = true
				running.Go(func() {
					isMade := s.backUpBySchedule(ctx, spec)
					mu.Lock()
					defer mu.Unlock()
					attempts.isRunning = false
					attempts.ended = clock.Now(ctx)
					if isMade {
						attempts.succeeded = now
					}
				})
			}
			mu.Unlock()
		}
	}
}

// backUpBySchedule tries one node after the other, and reports whether one has made the backup. A refusal means that the
// node has not begun, for example because the share is not mounted there.
func (s *Server) backUpBySchedule(ctx context.Context, spec core.ServiceSpec) bool {
	request := BackupRequest{Service: spec.Name, Place: spec.Backup.Place, FullAfter: spec.Backup.FullAfter, Keep: spec.Backup.Keep}
	var failures nodeFailures
	for _, node := range backupNodes(s.Cluster.State(), s.Facts(ctx).View, spec) {
		done, err := requests.Ask[BackupDone](ctx, s.Server, scheduler, node, workBackup, request, func(string) {})
		if err == nil {
			if done.Busy {
				return false
			}
			s.Log.Info("scheduled backup finished", "service", string(spec.Name), "node", string(node), "file", done.File, "bytes", done.Bytes)
			return true
		}
		if ctx.Err() != nil {
			return false
		}
		failures.add(node, err.Error())
		if !rpc.IsRefused(err) {
			break
		}
	}
	text := failures.text()
	s.Log.Warn("scheduled backup failed", "service", string(spec.Name), "retry", backupRetry, "err", text)
	s.noteBackup(ctx, spec.Name, backupResult{Failure: text})
	return false
}

// nodeFailures lists the nodes with each failure.
type nodeFailures []struct {
	text  string
	nodes []string
}

func (f *nodeFailures) add(node core.NodeName, text string) {
	for i := range *f {
		if one := &(*f)[i]; one.text == text {
			one.nodes = append(one.nodes, string(node))
			return
		}
	}
	*f = append(*f, struct {
		text  string
		nodes []string
	}{text, []string{string(node)}})
}

func (f nodeFailures) text() string {
	if len(f) == 0 {
		return "no node is online"
	}
	var texts []string
	for _, one := range f {
		texts = append(texts, strings.Join(one.nodes, ", ")+": "+one.text)
	}
	return strings.Join(texts, "; ")
}

// backupNodes returns the nodes that can back a service up, the holder last.
func backupNodes(state core.State, view core.View, spec core.ServiceSpec) []core.NodeName {
	holder := core.NodeName("")
	if g := state.Services[spec.Name].Grant; g != nil {
		holder = g.Node
	}
	var nodes []core.NodeName
	needsHolder := holder != "" && spec.Volume.Thin // only one node at a time can use a thin pool
	for _, name := range state.NodeNames() {
		if needsHolder || name == holder {
			continue
		}
		node := state.Spec.Node(name)
		if node != nil && !node.Witness && view.Nodes[name].Live == core.LiveOnline {
			nodes = append(nodes, name)
		}
	}
	if holder != "" && !slices.Contains(nodes, holder) && view.Nodes[holder].Live == core.LiveOnline {
		nodes = append(nodes, holder)
	}
	return nodes
}

// backupHere makes a scheduled backup on this node.
func (s *Server) backupHere(ctx context.Context, _ string, request BackupRequest, say func(string)) (BackupDone, error) {
	b, err := s.newBackup(scheduler, request)
	if err != nil {
		return BackupDone{}, err
	}
	done, err := b.run(ctx, say)
	if b.busy {
		return BackupDone{Busy: true}, nil
	}
	return done, err
}

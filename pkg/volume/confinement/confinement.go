// Package confinement keeps the AppArmor profile of each service compiled on each node that may run it, so that
// a failover does not wait for the compiler. `keepone doctor` shows the result for every node.
//
// A node stays a candidate whatever the result is. Only the config on the volume says whether the container needs
// a generated profile, and a start without a prepared one compiles it.
package confinement

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/plugin"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/apparmor"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

// Helper is the name of the helper process that executes a Job.
const Helper = "apparmor"

const (
	pollEvery = 2 * time.Second // for new services
	// renewEvery is how long an upgrade of LXC or AppArmor goes unnoticed. A new kernel needs a reboot, and each
	// start of the daemon prepares too.
	renewEvery = 5 * time.Minute
	retryEvery = 30 * time.Second
	// JobTimeout is for a compiler with the lowest priority on a busy node.
	JobTimeout = 10 * time.Minute
)

// Job is the request for the Helper.
type Job struct {
	Dirs []string // the mount points of the services' volumes
	// Prune removes the profiles of all other containers. It is false while the node's State may lack a service.
	Prune bool
}

// Result is the Helper's only line.
type Result struct {
	Unsupported bool           `json:",omitempty"` // LXC was built without AppArmor
	Compiled    []string       `json:",omitempty"` // those of Job.Dirs whose profile was missing or outdated
	Failure     *fault.Failure `json:",omitempty"`
}

// Register adds the preparation and its check to a daemon.
func Register(d *plugin.Daemon) {
	state := func() core.State { return d.Requests.Cluster.State() }
	k := &keeper{
		enabled: apparmor.Local().Enabled, findParser: apparmor.FindParser, log: d.Log,
		dirs: func() []string { return mountPoints(state().Spec, d.File.Name, d.File.VolumesDir) },
		run: func(ctx context.Context, job Job) (Result, error) {
			select {
			case <-d.Requests.Current:
				job.Prune = true
			default:
			}
			return runHelper(ctx, d.Helpers, job)
		},
	}
	// Not WhenCurrent: after a power outage the time until a quorum exists is time to compile.
	d.Loops = append(d.Loops, k.keep)
	d.Peers.Handle(methodStatus, k.serve)
	d.Checks = append(d.Checks, collector{state: state, call: d.Peers.Call}.checks)
}

// mountPoints returns where a node would mount the volumes of the services that it may run.
func mountPoints(spec core.Spec, node core.NodeName, volumes string) []string {
	var dirs []string
	for _, service := range spec.Services {
		if spec.MayHold(node, service.Name) {
			dirs = append(dirs, filepath.Join(volumes, string(service.Name)))
		}
	}
	return dirs
}

func runHelper(ctx context.Context, helpers helper.Helpers, request Job) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, JobTimeout+time.Minute)
	defer cancel()
	job, err := helper.StartJob[Result](ctx, helpers, Helper, request)
	if err != nil {
		return Result{}, fmt.Errorf("start helper: %w", err)
	}
	defer job.Leave() // the end of its input stops the helper and its compiler
	return job.Next(ctx, func(r Result) helper.Outcome { return helper.Outcome{Done: true, Failure: r.Failure} })
}

// keeper prepares the profiles on this node.
type keeper struct {
	enabled    func() bool
	findParser func() error
	dirs       func() []string
	run        func(context.Context, Job) (Result, error)
	log        *slog.Logger

	mu   sync.Mutex
	last attempt
}

// attempt is a finished Job.
type attempt struct {
	dirs   []string
	next   time.Time // when to repeat it
	status status
}

// keep prepares the profiles until ctx is cancelled.
func (k *keeper) keep(ctx context.Context) {
	if !k.enabled() { // only a reboot changes that
		return
	}
	for {
		dirs, last := k.dirs(), k.lastAttempt()
		isDue := !slices.Equal(dirs, last.dirs) || !clock.Now(ctx).Before(last.next)
		if len(dirs) > 0 && isDue {
			k.prepare(ctx, dirs)
		}
		if clock.Pause(ctx, pollEvery) != nil {
			return
		}
	}
}

func (k *keeper) prepare(ctx context.Context, dirs []string) {
	began := clock.Now(ctx)
	var result Result
	err := k.findParser()
	if err == nil {
		result, err = k.run(ctx, Job{Dirs: dirs})
	}
	if ctx.Err() != nil {
		return
	}
	found, pause := status{State: stateReady}, renewEvery
	switch {
	case errors.Is(err, apparmor.ErrNoParser):
		found, pause = status{State: stateNoParser}, pollEvery
	case err != nil:
		found, pause = status{State: stateFailed, Error: err.Error()}, retryEvery
	case result.Unsupported:
		found = status{State: stateUnused}
	}
	if err != nil && found.State != k.lastAttempt().status.State {
		k.log.Warn("can't compile AppArmor profiles ahead of a start", "error", err)
	}
	if len(result.Compiled) > 0 {
		k.log.Info("compiled AppArmor profiles", "containers", result.Compiled, "took", clock.Since(ctx, began).Round(time.Millisecond))
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.last = attempt{dirs: dirs, next: clock.Now(ctx).Add(pause), status: found}
}

func (k *keeper) lastAttempt() attempt {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.last
}

// status returns the current state of this node.
func (k *keeper) status() status {
	dirs, last := k.dirs(), k.lastAttempt()
	switch {
	case !k.enabled() || len(dirs) == 0:
		return status{State: stateUnused}
	case k.findParser() != nil:
		return status{State: stateNoParser}
	case !slices.Equal(dirs, last.dirs) || last.status.State == stateNoParser:
		return status{State: stateCompiling}
	}
	return last.status
}

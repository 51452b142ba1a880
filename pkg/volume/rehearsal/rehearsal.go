// Package rehearsal runs a command in a clone of a service on this node, without access to any
// network, and removes the clone. The clone has nothing that belongs to the service: it has its own
// image, cgroup and directories, no address and no grant.
package rehearsal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
)

// Snapshots takes and removes a service's snapshots. Remove returns nil if there is no such
// snapshot.
type Snapshots interface {
	Take(ctx context.Context, service core.ServiceName, name string) error
	Remove(ctx context.Context, service core.ServiceName, name string) error
}

// Clone is a running clone of a service.
type Clone interface {
	Started(ctx context.Context) (CloneRun, error)
	Restart(ctx context.Context) (CloneRun, error)
	End() error
}

// Config contains the settings and dependencies of a Runner.
type Config struct {
	Node       core.NodeName
	Ceph       storage.Ceph
	DataDir    string
	RunDir     string
	CgroupRoot string // of the services
	Scope      func(core.ServiceName) string

	Snapshots Snapshots
	Start     func(ctx context.Context, order Job, say func(string)) (Clone, error)
	// Exec runs a command in the clone's container and returns its exit code.
	Exec func(ctx context.Context, clone CloneRun, argv []string, out io.Writer) (int, error)
	// Boot returns nil if the clone's init has started everything, and ErrBooting before that.
	Boot func(ctx context.Context, clone CloneRun) error
	// Probe runs the service's probes in the clone's network once, without those that only warn.
	Probe func(ctx context.Context, service core.ServiceSpec, clone CloneRun) error
	// Faults returns the faults of the clone that its probes may not detect. Broken returns why a change has
	// failed, if after contains a fault that before does not. See plugin.Inspector.
	Broken func(before, after []string) string
	Faults func(ctx context.Context, clone CloneRun) ([]string, error)
	Log    *slog.Logger
}

// Runner runs the rehearsals of a node, one at a time for each service.
type Runner struct {
	Config

	mu   sync.Mutex
	busy []core.ServiceName
}

// ErrBusy is returned while another rehearsal of the service runs on this node.
var ErrBusy = errors.New("another rehearsal of the service is running on this node")

// ErrBooting is returned while the clone's init still starts units.
var ErrBooting = errors.New("the clone is still booting")

// Order describes what to rehearse.
type Order struct {
	Service  core.ServiceSpec
	Snapshot string // empty: a new one, which is removed afterwards
	Command  []string
}

// Result of a rehearsal that was executed.
type Result struct {
	Failure string // empty if command and probes succeeded
	Exit    int
	NoProbe bool // the service has no probe that a clone has to pass
}

const (
	// probeEvery is the interval of the clone's probes, and bootEvery the interval at which its boot is polled.
	probeEvery   = 500 * time.Millisecond
	bootEvery    = time.Second
	longestPause = 20 * time.Second // after a probe or poll that took long
	// removeTimeout is the timeout for a clean-up. The helper takes a part of it.
	removeTimeout = 3 * time.Minute
)

// Run executes a rehearsal. An error means that it did not take place. Canceling ctx stops the rehearsal.
// Canceling daemon also stops the clean-up, which the next start of the daemon completes. left describes what
// could not be removed.
func (r *Runner) Run(ctx, daemon context.Context, o Order, say func(string), out io.Writer) (result Result, left, err error) {
	left, err = r.withSnapshot(ctx, daemon, o.Service, o.Snapshot, say, func(snapshot string) (left, err error) {
		o.Snapshot = snapshot
		result, left, err = r.inClone(ctx, daemon, o, say, out)
		return left, err
	})
	return result, left, err
}

// withSnapshot calls use, which may clone the snapshot. Without a name it takes a new snapshot, and removes it afterwards.
func (r *Runner) withSnapshot(
	ctx, daemon context.Context, spec core.ServiceSpec, snapshot string, say func(string), use func(snapshot string) (left, err error),
) (left, err error) {
	service := spec.Name
	if !r.begin(service) {
		return nil, ErrBusy
	}
	defer r.end(service)
	if err := r.cleanUp(ctx, service); err != nil { // of an earlier rehearsal
		return nil, fmt.Errorf("remove what an earlier rehearsal left: %w", err)
	}
	n := note{Volume: spec.Volume}
	if snapshot == "" {
		snapshot = "rehearsal-" + core.TimeInName(time.Now())
		n.Snapshot = snapshot
	}
	if err := r.write(service, n); err != nil {
		return nil, err
	}
	if n.Snapshot != "" {
		say("take a snapshot")
		err = r.Snapshots.Take(daemon, service, n.Snapshot) // an interrupted one might be taken later, and stay
	}
	if err == nil {
		left, err = use(snapshot)
	}
	if daemon.Err() == nil && left == nil {
		left = r.forget(daemon, service, n)
	}
	return left, err
}

func (r *Runner) begin(service core.ServiceName) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.busy, service) {
		return false
	}
	r.busy = append(r.busy, service)
	return true
}

func (r *Runner) end(service core.ServiceName) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.busy = slices.DeleteFunc(r.busy, func(s core.ServiceName) bool { return s == service })
}

// inClone starts the clone, and runs command and probes in it.
func (r *Runner) inClone(ctx, daemon context.Context, o Order, say func(string), out io.Writer) (result Result, left, err error) {
	clone, err := r.Start(ctx, r.order(o.Service, o.Snapshot), say)
	if err != nil {
		return result, nil, err
	}
	defer func() {
		say("remove the clone")
		left = end(daemon, clone)
	}()
	run, err := clone.Started(ctx)
	if err != nil {
		return result, nil, err
	}
	result.NoProbe = noProbe(o.Service)
	say("the clone has started; waiting until it has booted" + andProbes(o.Service))
	if failure, err := r.awaitHealthy(ctx, o.Service, run, say); err != nil || failure != nil {
		if failure != nil {
			result.Failure = fmt.Sprintf("the command was not run, because the clone does not work without a network: %v", failure)
		}
		return result, nil, err
	}
	before, err := r.Faults(ctx, run)
	if err != nil {
		return result, nil, fmt.Errorf("check OpenNebula's drivers: %w", err)
	}
	say("run the command")
	if result.Exit, err = r.Exec(ctx, run, o.Command, out); err != nil {
		return result, nil, err
	}
	if result.Exit != 0 {
		result.Failure = fmt.Sprintf("the command failed with exit code %d", result.Exit)
		return result, nil, nil
	}
	say("restart the clone, and wait until it has booted" + andProbes(o.Service))
	if run, err = clone.Restart(ctx); err != nil {
		return result, nil, err
	}
	failure, err := r.awaitHealthy(ctx, o.Service, run, say)
	if failure == nil && err == nil {
		failure, err = r.newFault(ctx, run, before)
	}
	if failure != nil {
		result.Failure = fmt.Sprintf("after the command the clone does not work: %v", failure)
	}
	return result, nil, err
}

// newFault returns a failure if the clone has a fault that is not in before.
func (r *Runner) newFault(ctx context.Context, run CloneRun, before []string) (failure, err error) {
	after, err := r.Faults(ctx, run)
	if err != nil {
		return nil, fmt.Errorf("check OpenNebula's drivers: %w", err)
	}
	if why := r.Broken(before, after); why != "" {
		return errors.New(why), nil
	}
	return nil, nil
}

// end removes the clone.
func end(daemon context.Context, clone Clone) error {
	ended := make(chan error, 1)
	go func() { ended <- clone.End() }()
	select {
	case left := <-ended:
		return left
	case <-daemon.Done(): // the helper continues by itself
		return nil
	}
}

// noProbe reports whether all probes of the service only warn. Nothing shows then whether a clone
// works, apart from its boot.
func noProbe(service core.ServiceSpec) bool { return len(service.WithProbes(false).Probes) == 0 }

func andProbes(service core.ServiceSpec) string {
	if noProbe(service) {
		return ". Its service has no probe to check"
	}
	return " and passes its probes"
}

// awaitHealthy waits until the clone has booted and passes its probes, each as long as the service may take to
// start. failure is why it does not work. A boot that does not finish is not a failure, because units that wait
// for a network can't start in a clone.
func (r *Runner) awaitHealthy(ctx context.Context, service core.ServiceSpec, run CloneRun, say func(string)) (failure, err error) {
	failure, err = await(ctx, service.StartLimit, bootEvery, func() error { return r.Boot(ctx, run) })
	switch {
	case errors.Is(failure, ErrBooting):
		say(fmt.Sprintf("the clone is still booting after %s, maybe because a unit waits for a network. Continuing", service.StartLimit))
	case err != nil || failure != nil:
		return failure, err
	}
	failure, err = await(ctx, service.StartLimit, probeEvery, func() error { return r.Probe(ctx, service, run) })
	if failure != nil {
		failure = fmt.Errorf("it does not pass its probes: %w", failure)
	}
	return failure, err
}

// await repeats a check until it passes, limit has passed or ctx is done. failure is that of the last check.
func await(ctx context.Context, limit, every time.Duration, check func() error) (failure, err error) {
	for end := time.Now().Add(limit); ; {
		began := time.Now()
		failure = check()
		// The clone has a low priority. On a slow node the checks would leave it no time to boot.
		pause := min(max(every, 4*time.Since(began)), longestPause)
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case failure == nil, time.Now().After(end):
			return failure, nil
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		}
	}
}

// order returns the request for a helper. Its paths are outside of those of the services, so that nothing takes
// the clone for a service.
func (r *Runner) order(service core.ServiceSpec, snapshot string) Job {
	name := string(service.Name)
	order := Job{
		Volume:   storage.Volume{Ceph: r.Ceph, Spec: service.Volume, RunDir: filepath.Join(r.RunDir, "rehearsals", name)},
		Snapshot: snapshot, Clone: service.Volume.Image + ".rehearsal-" + string(r.Node), HostName: name,
		Cgroup: filepath.Join(r.CgroupRoot+"-rehearsals", name), StopLimit: service.StopLimit,
	}
	if r.Scope != nil {
		order.Scope = r.Scope(service.Name)
	}
	return order
}

// KeepClean removes what the rehearsals of an earlier daemon left, and later what could not
// be removed at the end of one.
func (r *Runner) KeepClean(ctx context.Context) {
	const retryEvery, lookEvery = time.Minute, 10 * time.Minute
	for ctx.Err() == nil {
		r.CleanUp(ctx, func(ctx context.Context) error { return clock.Pause(ctx, retryEvery) })
		_ = clock.Pause(ctx, lookEvery)
	}
}

package app

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/config"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/systemd"
	"github.com/keepone-ha/keepone/pkg/node/agent"
	"github.com/keepone-ha/keepone/pkg/node/container"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// errLeaving refuses a start on a node that is being shut down.
var errLeaving = errors.New("this node is shutting down")

// starter implements agent.Starter with helper processes.
type starter struct {
	helpers helper.Helpers
	// cephTimeout returns how long one request to Ceph may take on this cluster.
	cephTimeout func() time.Duration
}

func (s starter) Start(ctx context.Context, plan helper.Plan) (agent.Activation, error) {
	if release.ShuttingDown(plan.Run) { // the leader did not know that yet
		return nil, errLeaving
	}
	plan.Volume.Ceph.Timeout = s.cephTimeout()
	a, err := s.helpers.Start(ctx, plan)
	if err != nil {
		return nil, err
	}
	return a, nil
}

// kernel implements agent.Node with pkg/node/release.
type kernel struct {
	runDir string
	// stopped is called after a stop, because the last report still lists the service on this node.
	stopped func()
}

// Node returns the agent.Node of this machine, whose records are below runDir.
func Node(runDir string, stopped func()) agent.Node { return kernel{runDir, stopped} }

func (k kernel) Inspect(name core.ServiceName) (agent.LocalService, error) {
	r, err := release.Load(k.runDir, name)
	if errors.Is(err, fs.ErrNotExist) {
		return agent.LocalService{}, nil
	}
	if err != nil {
		return agent.LocalService{}, err
	}
	facts, err := release.ReadFacts(k.runDir, r)
	if err != nil {
		return agent.LocalService{}, fmt.Errorf("read facts of %s: %w", name, err)
	}
	buried, why, err := release.HasTombstone(k.runDir, name, r.Epoch, r.Run)
	return agent.LocalService{
		Record: &r, Facts: facts, VolumeError: release.FileSystemError(r),
		Stopped: buried, StoppedByGuard: buried && why == release.LeaseEnded, StoppedByAgent: buried && why == agent.RestartInPlace,
	}, err
}

func (k kernel) Stop(ctx context.Context, r release.Record, graceful time.Duration) release.Result {
	defer k.stopped()
	result := release.Stop(ctx, k.runDir, r, stopOptions(r, graceful))
	if result.Contained {
		_ = container.RemovePorts(ctx, r) // the next start removes them too
	}
	return result
}

// stopOptions gives a slow volume more time, unless the guard has stopped or paused its service: then the lease has expired,
// and another node may wait for the volume (I5).
func stopOptions(r release.Record, graceful time.Duration) release.Options {
	o := release.Options{ShutdownTimeout: graceful, Reason: "stopped by keeponed"}
	if !r.Marks.Contained && !r.Marks.Paused {
		o = o.Patient(r)
	}
	return o
}

func (k kernel) StopContainer(ctx context.Context, r release.Record, graceful time.Duration) release.Result {
	return release.StopContainer(ctx, k.runDir, r, release.Options{ShutdownTimeout: graceful, Reason: agent.RestartInPlace})
}

func (k kernel) MarkContested(name core.ServiceName, epoch core.Epoch, run int) error {
	return release.Mark(k.runDir, name, epoch, run, release.MarkAddressConflict, "an old holder's kernel answers for its addresses")
}

// AllowPause implements agent.Pauses.
func (k kernel) AllowPause(r release.Record) error {
	return release.Mark(k.runDir, r.Service, r.Epoch, r.Run, release.MarkPausable, "")
}

// Marks implements agent.Pauses.
func (k kernel) Marks(r release.Record) (release.Marks, error) {
	return release.ReadMarks(k.runDir, r.Service, r.Epoch, r.Run)
}

func (kernel) VolumeFailure(ctx context.Context, r release.Record) string {
	return release.VolumeFailure(ctx, r)
}

// Exited watches the container's init through a pidfd. The kernel reports its exit immediately.
func (k kernel) Exited(ctx context.Context, r release.Record) (<-chan struct{}, error) {
	fd, err := unix.PidfdOpen(r.Init.PID, 0)
	if errors.Is(err, unix.ESRCH) {
		gone := make(chan struct{})
		close(gone)
		return gone, nil
	}
	if err != nil {
		return nil, fmt.Errorf("watch init %d: %w", r.Init.PID, err)
	}
	if alive, err := r.Init.Alive(); err == nil && !alive { // another process has the PID now
		_ = unix.Close(fd)
		exited := make(chan struct{})
		close(exited)
		return exited, nil
	}
	exited, err := watchPidfd(ctx, fd)
	if err != nil {
		return nil, fmt.Errorf("watch init %d: %w", r.Init.PID, err)
	}
	return exited, nil
}

// watchPidfd returns a channel that is closed when the process has exited. It closes fd, at the latest when ctx is
// done. Go's poller waits for the process: a thread would cost CPU time.
func watchPidfd(ctx context.Context, fd int) (<-chan struct{}, error) {
	if err := unix.SetNonblock(fd, true); err != nil {
		_ = unix.Close(fd)
		return nil, err
	}
	file := os.NewFile(uintptr(fd), "pidfd")
	raw, err := file.SyscallConn()
	if err != nil {
		_ = file.Close()
		return nil, err
	}
	exited := make(chan struct{})
	go func() {
		defer context.AfterFunc(ctx, func() { _ = file.Close() })()
		defer func() { _ = file.Close() }()
		if raw.Read(hasEnded) == nil {
			close(exited)
		}
	}()
	return exited, nil
}

// hasEnded reports whether the process of a pidfd has exited.
func hasEnded(fd uintptr) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
	return n > 0
}

func (k kernel) Services() ([]core.ServiceName, error) {
	return (&container.Containers{RunDir: k.runDir}).Services()
}

// WriteBack implements agent.Node.
func (k kernel) WriteBack(ctx context.Context, r release.Record) error {
	return release.WriteBack(ctx, k.runDir, r)
}

// scopeTimeout is the timeout for systemd's part in a start. systemd normally responds within milliseconds. A
// booting or slow node may exceed any fixed timeout, so each further attempt gets twice the time.
const (
	scopeTimeout    = 5 * time.Second
	maxScopeTimeout = 40 * time.Second
)

// scopes returns the function that puts each container into a systemd scope. It returns nil if systemd is not the
// init or services have another cgroup root. If systemd refuses, the container stays in the service's own cgroup
// and runs without limits of its own.
func scopes(file config.NodeFile, log *slog.Logger) func(context.Context, core.ServiceName, int) (string, error) {
	if !systemd.Running() || file.CgroupRoot != release.DefaultCgroupRoot {
		return nil
	}
	limit := clock.NewPace(scopeTimeout, maxScopeTimeout)
	return func(ctx context.Context, service core.ServiceName, pid int) (string, error) {
		scope := systemd.Scope{
			Path: release.Scope(file.CgroupRoot, service), Description: "keepone: container of " + string(service),
			// At shutdown these units stop or move the service. systemd would kill it with the scope.
			StopAfter: []string{"keepone-shutdown.service", "pacemaker.service"},
		}
		err := limit.Run(ctx, func(ctx context.Context, _ time.Duration) error { return scope.Adopt(ctx, pid) })
		if errors.Is(err, systemd.ErrRefused) {
			log.Warn("systemd refused a scope for the container: it may not start if its config has limits", "service", string(service), "err", err)
			return "", nil
		}
		return scope.Path, err
	}
}

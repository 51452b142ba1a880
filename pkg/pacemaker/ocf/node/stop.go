package node

import (
	"context"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
)

// Stop stops a service on this node and releases its volume. It needs no daemon, quorum or Ceph. It fails if a
// process of the service may still run (I7). A volume that can't be released is not a failure, because nothing
// writes to it any more, and the next holder cuts off this node's client first (I6).
func (n Node) Stop(ctx context.Context, c ocf.Call, service core.ServiceName) error {
	r, known, err := n.record(service)
	if err != nil || !known {
		return err
	}
	if facts, err := n.Kernel.Running(n.RunDir, r); err == nil && r.Marks.Vacated && facts.Gone() {
		return nil
	}
	res := n.Kernel.Stop(ctx, n.RunDir, r, options(ctx, c, r, release.Options{}))
	return n.stopped(ctx, c, service, n.retryStop(ctx, c, r, res), res.Vacated)
}

// StopContainer stops the container. The volume stays mapped and can be unmounted by its own
// resource. Like Stop, it needs no daemon, quorum or Ceph (I7).
func (n Node) StopContainer(ctx context.Context, c ocf.Call, service core.ServiceName) error {
	r, known, err := n.record(service)
	if err != nil || !known {
		return err
	}
	// I7: the mark of an earlier stop counts only if the kernel confirms that no process is left.
	facts, err := n.Kernel.Running(n.RunDir, r)
	hasNoProcess := err == nil && !facts.InitAlive && !facts.HasProcesses
	if r.Marks.Contained && hasNoProcess {
		return nil
	}
	res := n.Kernel.StopContainer(ctx, n.RunDir, r, options(ctx, c, r, release.Options{UnmountFollows: true}))
	return n.stopped(ctx, c, service, n.retryStop(ctx, c, r, res), true)
}

// stopRetryEvery is the time between two attempts to stop a container that hangs.
const stopRetryEvery = time.Second

// retryStop repeats the stop of a container that hangs on a kernel mapping, until the action's
// timeout. Nothing can interrupt these requests, and they fail within a minute. If the stop fails,
// Pacemaker fences the node, with everything that runs there.
func (n Node) retryStop(ctx context.Context, c ocf.Call, r release.Record, res release.Result) release.Result {
	for !res.Contained && r.Storage.Kind.ByKernel() && clock.Pause(ctx, stopRetryEvery) == nil {
		again := n.Kernel.StopContainer(ctx, n.RunDir, r, release.Options{Reason: reason(c)})
		res.Contained = again.Contained
		if !res.Contained {
			res.Reasons = again.Reasons
		}
	}
	return res
}

func (n Node) stopped(ctx context.Context, c ocf.Call, service core.ServiceName, res release.Result, whole bool) error {
	why := strings.Join(res.Reasons, "; ")
	if !res.Contained {
		return ocf.Fail(ocf.ErrGeneric, "a process of %s may still run here: %s", service, why)
	}
	switch {
	case !whole:
		c.Note("%s is stopped, but its volume was not released cleanly: the next holder cuts off this node's storage client (%s)", service, why)
	case why != "":
		c.Note("%s is stopped: %s", service, why)
	}
	n.Wake(ctx, service)
	return nil
}

// options sets how long the container may take to shut down. That is the service's own timeout, if the action's
// timeout leaves enough for the other steps of the stop. Otherwise the container gets a third of the remaining
// time.
func options(ctx context.Context, c ocf.Call, r release.Record, o release.Options) release.Options {
	rest := o.MaxStopTime()
	if o.UnmountFollows {
		rest = o.MaxStopContainerTime()
	}
	o.ShutdownTimeout, o.Reason = r.ShutdownTimeout, reason(c)
	if deadline, bounded := ctx.Deadline(); bounded {
		left := deadline.Sub(clock.Now(ctx))
		o.ShutdownTimeout = max(0, min(o.ShutdownTimeout, max(left-rest, left/3)))
	}
	return o
}

func reason(c ocf.Call) string { return "its resource agent was asked to " + string(c.Verb) }

// wakeTimeout applies to Wake. A healthy daemon responds within milliseconds.
const wakeTimeout = time.Second

// Wake tells the daemon that the service has changed here. An error does not matter: the daemon
// finds out later.
func (n Node) Wake(ctx context.Context, service core.ServiceName) {
	ctx, cancel := clock.WithTimeout(ctx, wakeTimeout)
	defer cancel()
	_ = n.Daemon.Call(ctx, pacemaker.MethodWake, pacemaker.Wake{Service: service}, nil, nil)
}

// Package container is the resource agent ocf:keepone:container. It runs a service's container,
// alone or with its lock and mount. A start needs a grant, a stop needs only the kernel.
package container

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf/node"
)

func (a *agent) node() node.Node        { return a.open(string(a.runDir), string(a.socket)) }
func (a *agent) name() core.ServiceName { return core.ServiceName(a.service) }

// start asks keepone to start the container under its grant (I4). A running container needs no request: it has its
// grant, or its lease is about to expire.
func (a *agent) start(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	n := a.node()
	seen, err := n.Look(a.name())
	if err != nil {
		return ocf.ErrGeneric, err
	}
	if seen.Facts.InitAlive && !seen.Record.Marks.ShutdownRequested && !seen.Record.Marks.Contained {
		return ocf.Success, nil
	}
	if a.mode.Word == modeContainer {
		if err := a.mounted(seen); err != nil {
			return ocf.ErrGeneric, err
		}
		n.Wake(ctx, a.name()) // of the mount
	}
	return ocf.Success, a.claim(ctx, c, n)
}

// shortestPause is the minimum between two starts. It is as long as Pacemaker's own.
const shortestPause = time.Second

// attemptsFor is the time after which no further attempt begins. Pacemaker's timeout is longer, to allow for a
// rollback, and Pacemaker does nothing else meanwhile.
const attemptsFor = 3 * time.Minute

// claim tries a start as often as the resource's parameter says. After a failure it stops the
// service first, as Pacemaker would.
func (a *agent) claim(ctx context.Context, c ocf.Call, n node.Node) error {
	began := clock.Now(ctx)
	for tried := 1; ; tried++ {
		_, err := n.Claim(ctx, pacemaker.Claim{Service: a.name(), Stage: core.StageRunning})
		var refusal node.Refusal
		isRetryable := errors.As(err, &refusal) && refusal.Code == ocf.ErrGeneric
		hasAttemptsLeft := tried < int(a.attempts) && clock.Since(ctx, began) < attemptsFor
		if !isRetryable || !hasAttemptsLeft {
			return err
		}
		if a.hasBrokenVolume(ctx, n) {
			return err
		}
		c.Note("attempt %d of %d to start %s: %v", tried, a.attempts, a.name(), err)
		if _, err := a.stop(ctx, c); err != nil {
			return err
		}
		if clock.Pause(ctx, max(n.Backoff(ctx, a.name()), shortestPause)) != nil {
			return err
		}
	}
}

// hasBrokenVolume reports whether the next attempt would use a mapping that has failed. Pacemaker recovers the volume's
// own resource only after this start has finished.
func (a *agent) hasBrokenVolume(ctx context.Context, n node.Node) bool {
	if a.mode.Word != modeContainer {
		return false // each attempt maps the volume again
	}
	result, responded := n.Probe(ctx, a.name(), pacemaker.DepthVolume)
	return responded && !result.OK
}

// mounted checks the results of the resources before this one.
func (a *agent) mounted(seen node.Seen) error {
	switch {
	case !seen.Mapped():
		return ocf.Fail(ocf.ErrGeneric, "the volume of %s is not mapped here: order this resource after the promoted ocf:keepone:rbd, and on its node", a.name())
	case !seen.Facts.Mounted:
		return ocf.Fail(ocf.ErrGeneric, "the volume of %s is not mounted at %s: have ocf:heartbeat:Filesystem mount it there, before this resource", a.name(), seen.Record.Storage.Mount)
	}
	return nil
}

// stop needs only the kernel. It never reports stopped while something may run (I7).
func (a *agent) stop(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	if a.mode.Word == modeContainer {
		return ocf.Success, a.node().StopContainer(ctx, c, a.name())
	}
	return ocf.Success, a.node().Stop(ctx, c, a.name())
}

func (a *agent) monitor(ctx context.Context, c ocf.Call) (ocf.Code, error) {
	n := a.node()
	seen, err := n.Look(a.name())
	if err != nil {
		return ocf.ErrGeneric, err
	}
	switch {
	case seen.Facts.InitAlive:
	case a.gone(seen):
		return ocf.NotRunning, nil
	default:
		return ocf.ErrGeneric, ocf.Fail(ocf.ErrGeneric, "the container of %s is neither running nor completely stopped: %s", a.name(), seen.Words())
	}
	if seen.Record.Marks.Paused && a.mustGiveUp(ctx, c, n, seen) {
		return ocf.ErrGeneric, ocf.Fail(ocf.ErrGeneric, "%s is paused while another node could run it, and keeponed is dead: see `systemctl status keeponed`", a.name())
	}
	if c.Depth < pacemaker.DepthVolume {
		return ocf.Success, nil
	}
	return a.deep(ctx, n, seen, c.Depth)
}

// gone reports whether nothing of this resource is left on this node. Depending on the mode, the volume belongs to
// another resource.
func (a *agent) gone(seen node.Seen) bool {
	if a.mode.Word == modeContainer {
		return !seen.Facts.InitAlive && !seen.Facts.HasProcesses
	}
	return seen.Facts.Gone()
}

// deep queries the daemon. Without a daemon the kernel's facts are enough, because a restart of the daemon is not
// a failure of the service.
func (a *agent) deep(ctx context.Context, n node.Node, seen node.Seen, depth int) (ocf.Code, error) {
	p, answered := n.Probe(ctx, a.name(), min(depth, pacemaker.DepthProbes))
	switch {
	case answered && !p.OK:
		return ocf.ErrGeneric, ocf.Fail(ocf.ErrGeneric, "%s is unhealthy: %s", a.name(), p.Reason)
	case !answered && (!seen.Facts.MapperAlive || !seen.Facts.Mounted):
		return ocf.ErrGeneric, ocf.Fail(ocf.ErrGeneric, "the volume of %s disappeared while the container was running: %s", a.name(), seen.Words())
	}
	return ocf.Success, nil
}

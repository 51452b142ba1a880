package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
	"github.com/keepone-ha/keepone/pkg/pacemaker/ocf"
)

// The pauses between attempts to reach a daemon that restarts, or a cluster that elects a leader.
// Both take about a second.
const (
	firstPause = 100 * time.Millisecond
	mostPause  = time.Second
)

// pause waits before the next attempt. It returns false if ctx was cancelled.
func pause(ctx context.Context, d *time.Duration) bool {
	*d = min(max(2**d, firstPause), mostPause)
	return clock.Pause(ctx, *d) == nil && ctx.Err() == nil
}

// callTimeout applies to each of several calls. The daemon itself waits up to 1.5 s for its leader.
const callTimeout = 3 * time.Second

// Health asks the daemon for its state, within callTimeout.
func (n Node) Health(ctx context.Context) (pacemaker.Health, error) {
	ctx, cancel := clock.WithTimeout(ctx, callTimeout)
	defer cancel()
	var h pacemaker.Health
	return h, noAccess(n.Daemon.Call(ctx, pacemaker.MethodHealth, struct{}{}, nil, &h))
}

// maxBackoff races the timeout of a start: after two such pauses, half of its three minutes remain.
const maxBackoff = 45 * time.Second

// Backoff returns the pause after a failed start or promotion, as restart.backoff of the cluster document defines it.
// keepone counts the failures on all nodes. Without the pause, a cause that lasts for a few seconds would use up the
// attempts of every node, and Pacemaker would wait for failure-timeout.
func (n Node) Backoff(ctx context.Context, service core.ServiceName) time.Duration {
	health, err := n.Health(ctx)
	if err != nil {
		return 0 // the next claim waits for the daemon
	}
	return min(health.Backoff[service], maxBackoff)
}

// Awake is like Health, but waits up to patience for a daemon that restarts.
func (n Node) Awake(ctx context.Context, patience time.Duration) (pacemaker.Health, error) {
	ctx, cancel := clock.WithTimeout(ctx, patience)
	defer cancel()
	for d := time.Duration(0); ; {
		h, err := n.Health(ctx)
		if err == nil || final(err) {
			return h, err
		}
		if !pause(ctx, &d) {
			return h, err
		}
	}
}

// noAccess adds the exit code to a permission error, which only an operator can correct.
func noAccess(err error) error {
	if errors.Is(err, rpc.ErrNoAccess) {
		return ocf.Fail(ocf.ErrPerm, "%v", err)
	}
	return err
}

// Probe asks the daemon whether the service works here. answered is false if no daemon responded, which says
// nothing about the service.
func (n Node) Probe(ctx context.Context, service core.ServiceName, depth int) (p pacemaker.Probed, answered bool) {
	err := n.Daemon.Call(ctx, pacemaker.MethodProbe, pacemaker.Probe{Service: service, Depth: depth}, nil, &p)
	return p, err == nil
}

// Publish makes the daemon set node attributes, within callTimeout.
func (n Node) Publish(ctx context.Context, p pacemaker.Publish) error {
	ctx, cancel := clock.WithTimeout(ctx, callTimeout)
	defer cancel()
	return n.Daemon.Call(ctx, pacemaker.MethodPublish, p, nil, nil)
}

// Ready waits until the daemon is healthy, its leader has a quorum, and done returns true. done may
// be nil. It fails at once if waiting can't help.
func (n Node) Ready(ctx context.Context, done func(pacemaker.Health) (bool, error)) (pacemaker.Health, error) {
	why := "the timeout was too short to query keeponed even once"
	for d := time.Duration(0); ; {
		h, err := n.Health(ctx)
		if err == nil {
			err = state(h)
		}
		if err == nil && done != nil {
			err = doneOrWhy(h, done)
		}
		switch {
		case err == nil:
			return h, nil
		case final(err):
			return h, err
		case ctx.Err() == nil: // once ctx has expired, the error would only say so
			why = err.Error()
		}
		if !pause(ctx, &d) {
			return pacemaker.Health{}, ocf.Fail(ocf.ErrGeneric, "not ready in time: %s", why)
		}
	}
}

var errNotDone = errors.New("not finished yet")

func doneOrWhy(h pacemaker.Health, done func(pacemaker.Health) (bool, error)) error {
	ok, err := done(h)
	if err == nil && !ok {
		err = errNotDone
	}
	return err
}

// state returns what is wrong with a daemon that responds.
func state(h pacemaker.Health) error {
	switch {
	case h.Manager == core.ManagerKeepone:
		return ocf.Fail(ocf.ErrConfigured, `the cluster document has manager = "keepone", so Pacemaker must not run keepone's services: see keepone config show`)
	case !h.Healthy:
		return fmt.Errorf("keeponed can't run services: %s", h.Reason)
	case h.Leader == "":
		return fmt.Errorf("no keepone leader is known: %s", h.Reason)
	case !h.Quorum:
		return fmt.Errorf("leader %s has no quorum", h.Leader)
	}
	return nil
}

// Able reports whether the node may start the service. The error is final if waiting can't help.
func Able(h pacemaker.Health, service core.ServiceName) (bool, error) {
	able, known := h.Services[service]
	switch {
	case !known:
		return false, ocf.Fail(ocf.ErrArgs, "the cluster document has no service %q", service)
	case able.Excluded:
		return false, ocf.Fail(ocf.ErrInstalled, "this node is not permitted to run %s: %s", service, able.Reason)
	case !able.OK:
		return false, fmt.Errorf("this node can't run %s now: %s", service, able.Reason)
	}
	return true, nil
}

// final reports whether another attempt can't help, by the error's exit code.
func final(err error) bool {
	var f *ocf.Failure
	return errors.As(err, &f)
}

// deadAfter is how long a claim waits for a daemon that does not respond. A restart takes a few seconds. Pacemaker
// tries no other node until the start or promotion has finished, which may take three minutes.
const deadAfter = 10 * time.Second

// Claim starts the service up to a stage. It repeats the call while the daemon restarts, until ctx expires. The
// daemon undoes an unfinished start when the agent disconnects. A refusal is final, and so is a daemon that does
// not come back.
func (n Node) Claim(ctx context.Context, claim pacemaker.Claim) (pacemaker.Claimed, error) {
	last := ""
	heard := func(line json.RawMessage) {
		var p api.Progress
		if json.Unmarshal(line, &p) == nil && p.Text != "" {
			last = p.Text
		}
	}
	lastReached := clock.Now(ctx) // when the daemon was last reached
	for d := time.Duration(0); ; {
		var claimed pacemaker.Claimed
		err := noAccess(n.Daemon.Call(ctx, pacemaker.MethodClaim, claim, heard, &claimed))
		if !errors.Is(err, rpc.ErrNoDaemon) {
			lastReached = clock.Now(ctx)
		}
		switch {
		case err == nil:
			return claimed, nil
		case final(err):
			return claimed, err
		case rpc.CodeOf(err) == rpc.CodeRefused:
			return claimed, n.refused(ctx, claim.Service, err)
		case rpc.CodeOf(err) == rpc.CodeTimeout:
			return claimed, ocf.Fail(ocf.ErrGeneric, "%s was not started in time: %v", claim.Service, err)
		case clock.Now(ctx).Sub(lastReached) >= deadAfter:
			return claimed, ocf.Fail(ocf.ErrGeneric, "%s was not started, because keeponed is dead: %v", claim.Service, err)
		case ctx.Err() == nil:
			last = err.Error()
		}
		if !pause(ctx, &d) {
			return pacemaker.Claimed{}, ocf.Fail(ocf.ErrGeneric, "%s was not started in time; last progress: %s", claim.Service, orNothing(last))
		}
	}
}

func orNothing(text string) string {
	if text == "" {
		return "nothing"
	}
	return text
}

// Refusal is the error of Claim if keeponed refused the claim or the start failed. Another attempt
// may succeed.
type Refusal struct{ *ocf.Failure }

// Unwrap returns the failure with its exit code.
func (r Refusal) Unwrap() error { return r.Failure }

// refused returns a refusal with its exit code. Pacemaker must treat a permanent reason, from the cluster
// document, differently from a temporary one.
func (n Node) refused(ctx context.Context, service core.ServiceName, refusal error) error {
	h, err := n.Health(ctx)
	if err == nil {
		err = state(h)
	}
	if err == nil {
		_, err = Able(h, service)
	}
	code := ocf.ErrGeneric
	var f *ocf.Failure
	if errors.As(err, &f) {
		code = f.Code
	}
	return Refusal{&ocf.Failure{Code: code, Reason: fmt.Sprintf("refused: %v", refusal)}}
}

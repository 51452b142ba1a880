// Package relay implements how the fence agent fences a node: through the cluster while any daemon knows a leader,
// and otherwise by itself, under strict conditions. The caller supplies the access to daemons and BMCs.
package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/pacemaker"
)

const (
	// Elections is the number of election timeouts that an election can take: up to two to notice the loss, up to
	// two to win, and one for a split vote.
	Elections = 5
	// retryPause is the pause after a round in which no leader was found.
	retryPause = 200 * time.Millisecond
)

// Errors of a relay.
var (
	ErrNoLeader   = errors.New("no keepone leader was found through any node")
	ErrWrongScope = errors.New("the response is not a proof")
	ErrDeaf       = errors.New("keeponed on this node does not respond within shell_timeout")
	// ErrNotAlone is returned when the agent must not power off a node without the cluster.
	ErrNotAlone = errors.New("not powering it off without a keepone leader")
)

// Relay is one request to fence a node.
type Relay struct {
	Target, Self core.NodeName
	Election     time.Duration // Raft's timeout
	AloneDelay   time.Duration
	ShellTimeout time.Duration // of one query to corosync
	PowerTimeout time.Duration // of the whole request, for messages
	NoSettings   error         // why the agent can't act alone
	// Ask requests the fence from whichever daemon responds. led reports whether any daemon knew a leader.
	Ask      func(ctx context.Context) (fenced pacemaker.Fenced, led bool, err error)
	Quorate  func(ctx context.Context) error // nil: this node's corosync has a majority
	PowerOff func(ctx context.Context) (pacemaker.Fenced, error)
	Say      func(format string, args ...any)
}

// Off fences the node through this node's daemon, or else through another node's. It acts alone only if no daemon
// knows a leader for two election timeouts. It repeats a lost request, and the cluster merges the repetitions into
// one power-off.
func (r Relay) Off(ctx context.Context) (pacemaker.Fenced, error) {
	patience := 2 * Elections * r.Election
	last := clock.Now(ctx) // since when no leader is known
	for {
		fenced, led, err := r.Ask(ctx)
		switch {
		case !NoAnswer(err):
			return fenced, err
		case ctx.Err() != nil:
			return pacemaker.Fenced{}, fmt.Errorf("%s is not proven off within power_timeout (%s): %w", r.Target, r.PowerTimeout, err)
		case led:
			last = clock.Now(ctx)
		case r.NoSettings != nil:
			return pacemaker.Fenced{}, fmt.Errorf("%w; and this node can't fence without a leader: %w", err, r.NoSettings)
		case clock.Now(ctx).Sub(last) >= patience:
			return r.alone(ctx)
		}
		_ = clock.Pause(ctx, retryPause) // the next round notices that ctx has expired
	}
}

// alone powers off the node without the cluster. The conditions: corosync is quorate here, no
// daemon knew a leader for two election timeouts (the caller waited for that), and both are still
// true after alone_delay. Success means two readings of off. keepone learns of it when the leader
// reads the BMC, or when the node reboots.
func (r Relay) alone(ctx context.Context) (pacemaker.Fenced, error) {
	if r.Target == r.Self {
		return pacemaker.Fenced{}, fmt.Errorf("%w: it is this node", ErrNotAlone)
	}
	if err := r.mayPowerOff(ctx); err != nil {
		return pacemaker.Fenced{}, err
	}
	r.Say("no leader for %s, corosync is quorate: powering %s off without a leader in %s", 2*Elections*r.Election, r.Target, r.AloneDelay)
	if err := clock.Pause(ctx, r.AloneDelay); err != nil {
		return pacemaker.Fenced{}, fmt.Errorf("%w: power_timeout (%s) expired before alone_delay: %w", ErrNotAlone, r.PowerTimeout, err)
	}
	// During the delay another partition may have lost the race, or keepone may have elected a leader.
	if fenced, led, err := r.Ask(ctx); led || !NoAnswer(err) {
		return fenced, err
	}
	if err := r.mayPowerOff(ctx); err != nil {
		return pacemaker.Fenced{}, err
	}
	return r.PowerOff(ctx)
}

// mayPowerOff returns an error unless corosync is quorate on this node.
func (r Relay) mayPowerOff(ctx context.Context) error {
	ctx, cancel := clock.WithTimeout(ctx, r.ShellTimeout)
	defer cancel()
	if err := r.Quorate(ctx); err != nil {
		return fmt.Errorf("%w: %w; and %w", ErrNotAlone, err, ErrNoLeader)
	}
	return nil
}

// Daemons gives access to the daemons that can fence a node.
type Daemons struct {
	Local   func(ctx context.Context) (pacemaker.Fenced, error)                     // this node's
	Led     func(ctx context.Context) []core.NodeName                               // others that follow a leader, the target last
	Through func(ctx context.Context, name core.NodeName) (pacemaker.Fenced, error) // sends the request to one of them
	Say     func(format string, args ...any)
}

// Ask tries this node's daemon, then those of the others that follow a leader. led reports whether any knew one.
func (d Daemons) Ask(ctx context.Context) (fenced pacemaker.Fenced, led bool, err error) {
	fenced, err = d.Local(ctx)
	if !NoAnswer(err) {
		return checked(fenced, err)
	}
	d.Say("%v", err)
	led = rpc.CodeOf(err) == rpc.CodeUnknown // the request was sent, so a leader may have accepted it
	for _, name := range d.Led(ctx) {
		led = true
		d.Say("sending the request through %s", name)
		var answer pacemaker.Fenced
		if answer, err = d.Through(ctx, name); !NoAnswer(err) {
			return checked(answer, err)
		}
		d.Say("%v", err)
	}
	if !led {
		err = fmt.Errorf("%w (%w)", ErrNoLeader, err)
	}
	return pacemaker.Fenced{}, led, err
}

// checked rejects a response without a known scope. It accepts client scope, because the daemon responds with an
// error if that is not enough.
func checked(fenced pacemaker.Fenced, err error) (pacemaker.Fenced, bool, error) {
	if err == nil && fenced.Scope != core.ScopeNode && fenced.Scope != core.ScopeClient {
		err = fmt.Errorf("%w: its scope is %q", ErrWrongScope, fenced.Scope)
	}
	return fenced, true, err
}

// NoAnswer reports whether a daemon is unreachable, has no leader, or stopped responding. Another daemon may then
// succeed.
func NoAnswer(err error) bool {
	if err == nil {
		return false
	}
	var unreachable *rpc.UnreachableError
	if errors.Is(err, rpc.ErrNoDaemon) || errors.Is(err, ErrDeaf) || errors.As(err, &unreachable) {
		return true
	}
	code := rpc.CodeOf(err)
	return code == rpc.CodeNoQuorum || code == rpc.CodeUnknown
}

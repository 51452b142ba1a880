package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/cluster/wire"
	"github.com/keepone-ha/keepone/pkg/cluster/wire/format1"
	"github.com/keepone-ha/keepone/pkg/core"
)

// MethodPropose is the method of the node protocol that HandlePropose serves.
const MethodPropose = "propose"

const (
	firstRetryDelay = 20 * time.Millisecond // between two attempts to find the leader
	maxRetryDelay   = 200 * time.Millisecond
	// proposeTimeout limits a proposal whose context has no deadline. It is longer than ten
	// elections.
	proposeTimeout = 10 * time.Second
	// applyTimeout limits how long a forwarded proposal waits until it is applied here.
	applyTimeout = time.Second
)

// Propose commits the command, through the leader if this node does not lead. ctx limits it, or
// proposeTimeout if ctx has no deadline. It returns one of these outcomes:
//
// Done: the command is applied, usually here too.
//
// Refused: it had no effect. The error wraps ErrNoLeader or ErrRefused. If core refused the command, it also wraps a
// *core.ApplyError. For a forwarded command, errors.Is finds only the errors of core that refusalCauses lists.
//
// Unknown: it may still be applied. The error wraps ErrUnknown.
func (r *Replica) Propose(ctx context.Context, c core.Command) (core.Outcome, error) {
	c = core.WithFacts(core.TruncateTexts(c))
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
	}
	pause := firstRetryDelay
	for {
		outcome, _, err := r.proposeOnce(ctx, c)
		if !errors.Is(err, ErrNotLeader) && !errors.Is(err, rpc.ErrNoLeader) {
			return outcome, err
		}
		select {
		case <-time.After(pause):
			pause = min(2*pause, maxRetryDelay)
		case <-ctx.Done():
			return core.Refused, fmt.Errorf("propose %s: %w", c.Kind(), rpc.ErrNoLeader)
		case <-r.failed:
			return core.Refused, fmt.Errorf("propose %s: %w", c.Kind(), ErrStopped)
		case <-r.stopping:
			return core.Refused, fmt.Errorf("propose %s: %w", c.Kind(), ErrStopped)
		}
	}
}

// proposeOnce tries once, here or through the leader. After ErrNotLeader and ErrNoLeader the
// command certainly had no effect and may be retried.
func (r *Replica) proposeOnce(ctx context.Context, c core.Command) (core.Outcome, uint64, error) {
	if err := ctx.Err(); err != nil {
		return core.Refused, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), rpc.ErrNoLeader, err)
	}
	switch leader := r.Leader(); leader {
	case "":
		return core.Refused, 0, rpc.ErrNoLeader
	case r.opts.Self:
		return r.commit(ctx, r.opts.Self, c)
	default:
		if err := r.checkTooOld(c); err != nil {
			return core.Refused, 0, err
		}
		return r.forward(ctx, leader, c)
	}
}

// checkTooOld returns an error if the cluster is too old for a command. The leader of such a cluster may run a version
// that does not check that.
func (r *Replica) checkTooOld(c core.Command) error {
	committed := r.raft.CommitIndex()
	isCurrent := committed > 0 && r.raft.AppliedIndex() >= committed
	state := r.State()
	err := core.CheckProposal(&state, c)
	switch {
	case !errors.Is(err, core.ErrTooOld):
		return nil
	case !isCurrent: // State may be that of an old snapshot
		return rpc.ErrNoLeader
	}
	return fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrRefused, err)
}

// commit proposes the command on the leader.
func (r *Replica) commit(ctx context.Context, by core.NodeName, c core.Command) (core.Outcome, uint64, error) {
	if err := r.awaitTerm(ctx); err != nil {
		return core.Refused, 0, ErrNotLeader // it did not reach the log
	}
	r.prepareWrite(ctx)
	data, err := wire.EncodeEntry(core.Entry{At: r.Now(), Wall: time.Now(), By: by, Command: c})
	if err != nil {
		return core.Refused, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrRefused, err)
	}
	if r.opts.CheckOnLeader != nil {
		if err := r.opts.CheckOnLeader(c); err != nil {
			return core.Refused, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrRefused, err)
		}
	}
	limit := proposeTimeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = max(time.Until(deadline), time.Millisecond)
	}
	future := r.raft.Apply(data, limit)
	done := make(chan error, 1)
	go func() { done <- future.Error() }()
	select {
	case err = <-done:
	case <-r.failed:
		return core.Unknown, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrUnknown, ErrStopped)
	case <-ctx.Done():
		return core.Unknown, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrUnknown, context.Cause(ctx))
	}
	switch {
	case err == nil:
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return core.Refused, 0, ErrNotLeader // it did not reach the log
	default:
		return core.Unknown, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrUnknown, err)
	}
	if refusal, ok := future.Response().(error); ok {
		if errors.Is(refusal, ErrHalt) {
			return core.Unknown, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrUnknown, refusal)
		}
		return core.Refused, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrRefused, refusal)
	}
	r.notifyCommitted()
	return core.Done, future.Index(), nil
}

// notifyCommitted makes notifyFollowers work, also for a follower that was not reached and responds
// again. Raft itself would send what it missed after CommitTimeout.
func (r *Replica) notifyCommitted() {
	select {
	case r.committed <- struct{}{}:
	default: // a notification is already pending
	}
}

// notifyFollowers sends committed commands to the followers at once. Otherwise Raft would send them
// with its next message, after CommitTimeout, and the next holder would wait for its grant. A
// barrier causes such a message. It costs one small log entry for a burst of commands. A shorter
// CommitTimeout would cost CPU time all the time.
func (r *Replica) notifyFollowers() {
	defer r.wait.Done()
	for {
		select {
		case <-r.committed:
			r.prepareWrite(context.Background()) // bounded by itself
			// an error means that another node leads and notifies the followers
			r.raft.Barrier(r.electionTimeout())
		case <-r.stopping:
			return
		}
	}
}

type proposal struct {
	Command json.RawMessage `json:"command"`
}

// proposalAnswer is the leader's response. If it is lost, the transport returns an error.
type proposalAnswer struct {
	Outcome   core.Outcome `json:"outcome"`
	Index     uint64       `json:"index,omitempty"`
	NotLeader bool         `json:"notLeader,omitempty"`
	Reason    string       `json:"reason,omitempty"` // the text of the leader's error
	// Refusal is set if Outcome is Refused and NotLeader is false.
	Refusal refusal `json:"refusal"`
}

// forward proposes the command through the leader.
func (r *Replica) forward(ctx context.Context, leader core.NodeName, c core.Command) (core.Outcome, uint64, error) {
	body, err := wire.EncodeCommand(c)
	if err != nil {
		return core.Refused, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrRefused, err)
	}
	var answer proposalAnswer
	if err := r.opts.Caller.Call(ctx, leader, MethodPropose, proposal{body}, &answer); err != nil {
		var sure interface{ NotSent() bool }
		if errors.As(err, &sure) && sure.NotSent() {
			return core.Refused, 0, ErrNotLeader
		}
		return core.Unknown, 0, fmt.Errorf("propose %s: %w: %w", c.Kind(), ErrUnknown, err)
	}
	switch {
	case answer.NotLeader:
		return core.Refused, 0, ErrNotLeader
	case answer.Outcome == core.Done:
		r.await(ctx, answer.Index)
		return core.Done, answer.Index, nil
	case answer.Outcome == core.Refused:
		return core.Refused, 0, refusedBy(leader, c, answer)
	default:
		return core.Unknown, 0, fmt.Errorf("propose %s: %w: %s", c.Kind(), ErrUnknown, answer.Reason)
	}
}

// await waits until this node has applied the entry, at most for applyTimeout.
func (r *Replica) await(ctx context.Context, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	for {
		v := r.fsm.view.Load()
		if v.index >= index || r.Applied() >= index {
			return
		}
		select {
		case <-v.changed:
		case <-ctx.Done():
			return
		case <-r.stopping:
			return
		}
	}
}

// HandlePropose serves MethodPropose in the node protocol. peer is the name in the certificate.
// Options.Authorize decides what it may propose. The command is not forwarded again.
func (r *Replica) HandlePropose(ctx context.Context, peer core.NodeName, body json.RawMessage) (any, error) {
	var p proposal
	if err := format1.Unmarshal(body, &p); err != nil {
		return refusedAnswer(err), nil
	}
	c, err := wire.DecodeCommand(p.Command)
	if err != nil {
		return refusedAnswer(err), nil
	}
	if r.opts.Authorize != nil {
		if err := r.opts.Authorize(peer, c); err != nil {
			return refusedAnswer(err), nil
		}
	}
	if !r.Leads() {
		return proposalAnswer{Outcome: core.Refused, NotLeader: true}, nil
	}
	outcome, index, err := r.commit(ctx, peer, c)
	answer := proposalAnswer{Outcome: outcome, Index: index, NotLeader: errors.Is(err, ErrNotLeader)}
	if outcome == core.Refused && !answer.NotLeader {
		return refusedAnswer(err), nil
	}
	if err != nil {
		answer.Reason = err.Error()
	}
	return answer, nil
}

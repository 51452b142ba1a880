package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
)

// barrierTimeout limits the wait for a new leader's first commit. Without a quorum its leadership
// ends earlier.
const barrierTimeout = 10 * time.Second

var errLeadershipLost = errors.New("leadership was lost")

// Leadership describes one period in which this node leads.
type Leadership struct {
	Term uint64
	// BarrierPassed is when this node had applied everything that was committed before. No lease
	// that an earlier leader acknowledged begins after it. The leader therefore waits one full
	// lease from here before it considers any lease ended (I5).
	BarrierPassed boottime.Time
}

// leadership provides a context for each period in which this node leads.
type leadership struct {
	mu      sync.Mutex
	stopped bool
	ctx     context.Context // nil: not the leader
	cancel  context.CancelCauseFunc
	changed chan struct{}
}

func (l *leadership) set(leads bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancel != nil {
		l.cancel(errLeadershipLost)
		l.ctx, l.cancel = nil, nil
	}
	if leads && !l.stopped {
		l.ctx, l.cancel = context.WithCancelCause(context.Background())
	}
	if l.changed != nil {
		close(l.changed)
		l.changed = nil
	}
}

func (l *leadership) stop() {
	l.mu.Lock()
	l.stopped = true
	l.mu.Unlock()
	l.set(false)
}

// isActive reports whether a period is in progress.
func (l *leadership) isActive() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ctx != nil
}

// wait waits until this node leads, and returns the context of that period.
func (l *leadership) wait(ctx context.Context) (context.Context, error) {
	for {
		l.mu.Lock()
		if l.ctx != nil {
			defer l.mu.Unlock()
			return l.ctx, nil
		}
		if l.stopped {
			defer l.mu.Unlock()
			return nil, ErrStopped
		}
		if l.changed == nil {
			l.changed = make(chan struct{})
		}
		changed := l.changed
		l.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// watchLeadership handles each change of leadership in order. Raft blocks until a change is
// received.
func (r *Replica) watchLeadership(notify <-chan bool) {
	defer r.wait.Done()
	led := false
	for {
		select {
		case leads := <-notify:
			if !leads {
				r.disk.clearYielded()
			}
			r.lead.set(leads && !r.disk.yielded.Load())
			r.expectsWrites.Store(true)
			r.writesOver.Reset(r.lease)
			r.setHeartbeatInterval()
			led = leads
		case <-r.disk.yieldedChanged:
			// Raft can't report it while it waits for the disk, and another node may lead
			if !led {
				r.disk.clearYielded()
			}
			r.lead.set(led && !r.disk.yielded.Load())
		case <-r.timeoutChanged:
			r.setHeartbeatInterval()
		case <-r.writesOver.C:
			r.checkWritesOver()
		case <-r.stopping:
			return
		}
	}
}

// SetElectionTimeout changes the heartbeat and election timeout of a running replica. The leader's
// lease stays as it was at the start. Raft accepts no timeout below it.
func (r *Replica) SetElectionTimeout(timeout time.Duration) {
	if r.election.Swap(int64(timeout)) == int64(timeout) {
		return
	}
	select {
	case r.timeoutChanged <- struct{}{}:
	default:
	}
}

func (r *Replica) electionTimeout() time.Duration {
	return max(time.Duration(r.election.Load()), r.lease)
}

// RunWhileLeading calls f each time that this node becomes the leader, after everything that was
// committed before is applied here. The context of f is cancelled when the leadership ends. f must then return
// soon, because the next call waits for it. RunWhileLeading returns the cause of ctx when ctx is done,
// or ErrStopped when the replica stops.
func (r *Replica) RunWhileLeading(ctx context.Context, f func(context.Context, Leadership)) error {
	for {
		leading, err := r.lead.wait(ctx)
		if err != nil {
			return err
		}
		if l, err := r.barrier(leading); err == nil {
			fctx, cancel := context.WithCancelCause(ctx)
			stop := context.AfterFunc(leading, func() { cancel(context.Cause(leading)) })
			f(fctx, l)
			stop()
			cancel(nil)
		} else {
			r.opts.Logger.Warn("leader could not pass its barrier", "node", string(r.opts.Self), "err", err)
		}
		select {
		case <-leading.Done():
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(maxRetryDelay):
			// f returned early, or the barrier failed: retry while this node leads
		}
	}
}

// barrier waits until everything that was committed before is applied. It returns an error if the
// term changed meanwhile.
func (r *Replica) barrier(leading context.Context) (Leadership, error) {
	term := r.raft.CurrentTerm()
	if err := r.waitForWrite(leading, func() raft.Future { return r.raft.Barrier(barrierTimeout) }); err != nil {
		return Leadership{}, fmt.Errorf("pass barrier: %w", err)
	}
	l := Leadership{Term: term, BarrierPassed: r.opts.Clock()}
	if err := leading.Err(); err != nil || r.raft.CurrentTerm() != term || !r.Leads() {
		return Leadership{}, fmt.Errorf("pass barrier: %w", errLeadershipLost)
	}
	r.passed.Store(term)
	r.notifyCommitted() // also of what an earlier leader proposed
	return l, nil
}

// awaitTerm waits until a new leader has applied everything that was committed before its term.
// Until then its State may lack, for example, the level of the cluster, and CheckOnLeader would
// refuse what is allowed.
func (r *Replica) awaitTerm(ctx context.Context) error {
	term := r.raft.CurrentTerm()
	if r.passed.Load() == term {
		return nil
	}
	if err := r.waitForWrite(ctx, func() raft.Future { return r.raft.Barrier(barrierTimeout) }); err != nil {
		return fmt.Errorf("pass barrier: %w", err)
	}
	r.passed.Store(term)
	return nil
}

// waitForWrite is waitFor for a request that adds an entry to the log.
func (r *Replica) waitForWrite(ctx context.Context, request func() raft.Future) error {
	r.prepareWrite(ctx)
	return r.waitFor(ctx, request)
}

// waitFor starts a request to Raft and waits for its result, or until ctx is done. It does not ask a
// Raft that has stopped, because that leaves some requests without a response.
func (r *Replica) waitFor(ctx context.Context, question func() raft.Future) error {
	select {
	case <-r.failed:
		return ErrStopped
	case <-r.stopping:
		return ErrStopped
	default:
	}
	f := question()
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		if errors.Is(err, raft.ErrNotLeader) {
			return ErrNotLeader
		}
		return err
	case <-r.failed:
		return ErrStopped
	case <-r.stopping:
		return ErrStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// TransferLeadership transfers leadership to another voter and waits until it leads. It returns
// ErrNotLeader if this node does not lead. Nothing can be proposed meanwhile.
func (r *Replica) TransferLeadership(ctx context.Context, to core.NodeName) error {
	for _, m := range r.Members() {
		if m.Name != to || !m.Voter {
			continue
		}
		err := r.waitFor(ctx, func() raft.Future {
			return r.raft.LeadershipTransferToServer(m.id(), raft.ServerAddress(m.Name))
		})
		if err != nil {
			return fmt.Errorf("transfer leadership to %s: %w", to, err)
		}
		return nil
	}
	return fmt.Errorf("transfer leadership to %s: not a voter", to)
}

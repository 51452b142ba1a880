package notify

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

const (
	// minPollInterval is the minimum time between two polls of State, so that a burst of events costs little.
	minPollInterval = time.Second
	// idlePollInterval is the time between two polls if State does not change.
	idlePollInterval = 10 * time.Second

	minRetryDelay      = 10 * time.Second // doubles with each failure
	maxRetryDelay      = 15 * time.Minute
	minMessageInterval = 10 * time.Second // between two messages to one target
	// sendTimeout is longer than Send takes.
	sendTimeout   = 40 * time.Second
	commitTimeout = 10 * time.Second
	// maxSends is how many messages are sent at the same time. Failing targets leave one slot free, so
	// that they do not delay the others.
	maxSends = 4

	// maxSkipped is how many unwanted events may accumulate before the target's cursor is committed. A quiet
	// cluster therefore commits nothing.
	maxSkipped = 128
)

// Cluster is the replicated State, and the way to change it.
type Cluster interface {
	Watch() (core.State, <-chan struct{}) // the channel is closed when there is a newer State
	Now() core.Time
	Leads() bool // whether this node is the leader
	Propose(ctx context.Context, c core.Command) (core.Outcome, error)
}

// Config connects a Notifier with its daemon.
type Config struct {
	Cluster Cluster
	View    func(core.State) core.View // what the leader sees now
	// Send returns once the target has accepted the message. Its error must not contain secrets, because it is
	// replicated and shown.
	Send func(ctx context.Context, target core.NotifySpec, m Message) error
	// Healthy reports whether a majority responds and every service runs. Call calls the URL of
	// heartbeat_url. Its error must not contain secrets.
	Healthy func(context.Context) bool
	Call    func(ctx context.Context, url string) error
	Log     *slog.Logger
	// Features are those of the status, whose advice the messages repeat.
	Features []status.Feature
}

// Notifier sends the messages while this node is the leader.
type Notifier struct {
	Config
	sends clock.Group
	wake  chan struct{} // buffered, with capacity 1
	mu    sync.Mutex
	// by the name of the target, see forget
	targets map[string]*progress
	called  time.Time // newest call of heartbeat_url by this node that worked
}

// progress is what the leader knows about one target. What the next leader needs is in State.
type progress struct {
	sending  bool
	failures int       // in a row
	next     time.Time // no attempt before
	accepted uint64    // newest event that the target has received, perhaps not committed
	checked  uint64    // State.NextID at which there was nothing to send
}

// New returns a Notifier. It does nothing before Run.
func New(c Config) *Notifier {
	return &Notifier{Config: c, wake: make(chan struct{}, 1), targets: map[string]*progress{}}
}

// Run sends messages and heartbeats until ctx is cancelled.
func (n *Notifier) Run(ctx context.Context) {
	defer n.sends.Wait()
	n.sends.Go(ctx, n.keepHeartbeats)
	for {
		state, changed := n.Cluster.Watch()
		wait := idlePollInterval
		if n.Cluster.Leads() {
			wait = n.poll(ctx, state)
		} else {
			n.forget()
		}
		if _, err := clock.Wait(ctx, wait, changed, n.wake); err != nil {
			return
		}
		if clock.Pause(ctx, minPollInterval) != nil {
			return
		}
	}
}

// Retry cancels the back-off of a failing target, so that the next attempt follows at once.
func (n *Notifier) Retry(target string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if p := n.targets[target]; p != nil && p.failures > 0 {
		p.next = time.Time{}
		n.wakeUp()
	}
}

func (n *Notifier) wakeUp() {
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// forget drops the progress of all targets when this node is not the leader. The delivery of a message
// that is being sent is still committed.
func (n *Notifier) forget() {
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, p := range n.targets {
		if !p.sending {
			delete(n.targets, name)
		}
	}
}

// poll starts the deliveries that are due. It returns the time until the next poll.
func (n *Notifier) poll(ctx context.Context, state core.State) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	view := sync.OnceValue(func() core.View { return n.View(state) })
	wait, sending := idlePollInterval, 0
	for _, p := range n.targets {
		if p.sending {
			sending++
		}
	}
	deliveries := Deliveries(&state)
	for _, target := range state.Spec.Notify {
		d, known := deliveries[target.Name]
		free := maxSends - sending
		if d.Failure != "" {
			free--
		}
		if !known || free <= 0 {
			continue
		}
		p := n.targets[target.Name]
		if p == nil {
			p = &progress{}
			n.targets[target.Name] = p
		}
		due, work := n.due(ctx, state, view, target, d, p)
		if work == nil {
			wait = min(wait, max(due, 0))
			continue
		}
		p.sending = true
		sending++
		n.sends.Go(ctx, func(ctx context.Context) {
			work(ctx)
			n.mu.Lock()
			defer n.mu.Unlock()
			p.sending = false
			n.wakeUp()
		})
	}
	return wait
}

// due returns the work for a target. Without work it returns the time until there may be some.
func (n *Notifier) due(ctx context.Context, state core.State, view func() core.View, target core.NotifySpec, d Delivery, p *progress) (time.Duration, func(context.Context)) {
	if p.sending || p.checked == state.NextID {
		return idlePollInterval, nil
	}
	left := p.next.Sub(clock.Now(ctx))
	if left > 0 && (p.failures > 0 || p.accepted > d.Event) {
		return left, nil
	}
	if p.accepted > d.Event { // it was not committed
		accepted := attempt{target: target.Name, event: p.accepted}
		return 0, func(ctx context.Context) { n.commit(ctx, p, accepted) }
	}
	now := n.Cluster.Now()
	m, at := NextWithFeatures(n.Features, state, view, now, target, d)
	switch {
	case m.Event != 0 && at > now:
		return at.Sub(now), nil
	case left > 0 && !m.Ends:
		return left, nil
	case m.Event != 0:
		return 0, func(ctx context.Context) { n.deliver(ctx, target, d, m, p) }
	case unsentEvents(state, d.Event) > maxSkipped:
		return 0, func(ctx context.Context) {
			n.commit(ctx, p, attempt{target: target.Name, event: state.NextID, skipped: true})
		}
	}
	p.checked = state.NextID
	return idlePollInterval, nil
}

func unsentEvents(s core.State, since uint64) int {
	unsent := 0
	for i := len(s.History) - 1; i >= 0 && s.History[i].ID > since; i-- {
		unsent++
	}
	return unsent
}

// deliver sends one message. It is committed only after the target has accepted it. If this node is
// lost in between, the next leader sends it again.
func (n *Notifier) deliver(ctx context.Context, target core.NotifySpec, d Delivery, m Message, p *progress) {
	limited, cancel := clock.WithTimeout(ctx, sendTimeout)
	defer cancel()
	err := n.Send(limited, target, m)
	if ctx.Err() != nil && err != nil {
		return // this daemon is stopping
	}
	if err == nil {
		n.locked(func() {
			p.accepted = m.Event
			p.failures = 0
			p.next = clock.Now(ctx).Add(minMessageInterval)
		})
		n.commit(ctx, p, sent(target.Name, m))
		return
	}
	retry := retryAfter(p.failures)
	n.locked(func() {
		p.failures++
		p.next = clock.Now(ctx).Add(retry)
	})
	n.Log.Warn("notification failed", "target", target.Name, "retry", retry, "err", err)
	if d.Failure != err.Error() {
		n.commit(ctx, p, attempt{target: target.Name, failure: err.Error()})
	}
}

// locked calls change with the mutex held.
func (n *Notifier) locked(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

// retryAfter returns the delay after a failure, given the number of earlier failures in a row.
func retryAfter(failures int) time.Duration {
	return min(minRetryDelay<<min(failures, 10), maxRetryDelay)
}

// commit records a delivery. If that fails, what the target has accepted is committed later.
func (n *Notifier) commit(ctx context.Context, p *progress, a attempt) {
	err := n.record(ctx, a)
	switch {
	case err == nil:
		return
	case errors.Is(err, errOutdated): // another leader has sent it too, or the target was removed
		n.locked(func() { p.accepted = 0 })
	default:
		n.locked(func() { p.next = clock.Now(ctx).Add(minMessageInterval) })
	}
	n.Log.Warn("delivery of a notification was not recorded", "target", a.target, "err", err)
}

package fence

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
)

// ProposeTimeout is the timeout for committing a proof, or a power-off before it is ordered.
const ProposeTimeout = 3 * time.Second

// ErrCosts is returned instead of a power-off that would make Ceph lose data or its quorum.
var ErrCosts = errors.New("powering it off would interrupt Ceph")

// Replica is the replicated state as the executor's node knows it.
type Replica interface {
	State() core.State
	// Watch returns State, and a channel that is closed when there is a newer one.
	Watch() (core.State, <-chan struct{})
	// Now returns the cluster time.
	Now() core.Time
	// Propose commits c. After the outcome Unknown, c may still be committed later.
	Propose(ctx context.Context, c core.Command) (core.Outcome, error)
}

// BMCs provides the BMCs of the cluster document. *Reader implements it.
type BMCs interface {
	Update(nodes []core.NodeSpec)
	// BMC returns a node's BMC, and the GUID that it must report. Empty: any.
	BMC(node core.NodeName) (BMC, string, error)
}

// ExecutorConfig contains the dependencies of an Executor.
type ExecutorConfig struct {
	Self    core.NodeName
	Replica Replica
	BMCs    BMCs
	Storage Storage
	// Costs returns what Ceph would lose if the node were powered off. Empty: nothing, or not
	// known.
	Costs func(ctx context.Context, node core.NodeName) string
	// PowerOn switches a node on in the background. It returns false if it can't now.
	PowerOn func(node core.NodeName) bool
	Log     *slog.Logger
	// Current is closed once State has everything that was committed before this daemon started. nil: it always has.
	Current <-chan struct{}
}

// Executor carries out the fences that the leader orders from this node, each attempt once. The
// simulator runs it too: it waits through pkg/base/clock only.
type Executor struct {
	cfg        ExecutorConfig
	attempts   clock.Group
	begun      map[uint64]int // newest attempt, by fence
	switchedOn map[uint64]int // newest order of power-on, by fence
}

// NewExecutor returns an executor. Run starts it.
func NewExecutor(cfg ExecutorConfig) *Executor {
	return &Executor{cfg: cfg, begun: map[uint64]int{}, switchedOn: map[uint64]int{}}
}

// Run follows the committed orders until ctx is done.
func (x *Executor) Run(ctx context.Context) {
	defer x.attempts.Wait()
	x.awaitCurrent(ctx)
	for ctx.Err() == nil {
		state, changed := x.cfg.Replica.Watch()
		x.cfg.BMCs.Update(state.Spec.Machines())
		for _, order := range state.Fences {
			if order.State == core.FenceRequested && order.Executor == x.cfg.Self && x.begin(order) {
				x.attempts.Go(ctx, func(ctx context.Context) { x.attempt(ctx, order) })
			}
			if x.isNewPowerOn(state, order) && x.cfg.PowerOn(order.Node) {
				x.switchedOn[order.ID] = order.PowerOn.Attempt
			}
		}
		_, _ = clock.Wait(ctx, clock.Ever, changed)
	}
}

// awaitCurrent waits until State is up to date. The stored one may contain an order that was finished just before this node
// lost power, and its target may run again by now. The devices are needed meanwhile, to power nodes on without a quorum.
func (x *Executor) awaitCurrent(ctx context.Context) {
	for x.cfg.Current != nil && ctx.Err() == nil {
		state, changed := x.cfg.Replica.Watch()
		x.cfg.BMCs.Update(state.Spec.Machines())
		const isCurrent = 0
		if which, _ := clock.Wait(ctx, clock.Ever, x.cfg.Current, changed); which == isCurrent {
			return
		}
	}
}

// isNewPowerOn reports whether this node has to power on the fence's node, and has not sent that command yet.
func (x *Executor) isNewPowerOn(state core.State, order core.Fence) bool {
	return state.ShouldPowerOn(x.cfg.Self, order, x.cfg.Replica.Now()) && x.switchedOn[order.ID] < order.PowerOn.Attempt
}

// begin records the attempt as started. It returns false if this node has started it before.
func (x *Executor) begin(order core.Fence) bool {
	if x.begun[order.ID] >= order.Attempt {
		return false
	}
	x.begun[order.ID] = order.Attempt
	return true
}

// attempt makes one attempt and commits what it proved. If the outcome of a commit is unknown, the
// leader's next attempt reads the proof again.
func (x *Executor) attempt(ctx context.Context, order core.Fence) {
	state := x.cfg.Replica.State()
	targets := Targets(state, order)
	if len(targets) == 0 && !order.WholeNode {
		return // its grants have ended otherwise: an attempt without a target would fence the whole node
	}
	log := x.cfg.Log.With("fence", order.ID, "node", string(order.Node), "attempt", order.Attempt)
	log.Info("fencing", "reason", order.Reason, "may_power_off", order.MayPowerOff)
	ctx, cancel := clock.WithCancel(ctx)
	over := make(chan struct{})
	if LeasesOver(state, order.ID) {
		close(over)
	}
	defer clock.Go(ctx, func(ctx context.Context) { x.follow(ctx, cancel, order, over) })()
	defer cancel()
	parts := Parts{Storage: x.cfg.Storage, Now: x.cfg.Replica.Now, Proved: func(p core.Proof) {
		log.Info("proof", "proof", string(p.Kind), "reading", p.Reading)
		x.propose(ctx, core.AddProof{Fence: order.ID, Proof: p})
	}}
	var guid string
	if bmc, expected, err := x.cfg.BMCs.BMC(order.Node); err == nil {
		check := powerOffCheck{
			costs:  func(ctx context.Context) string { return x.cfg.Costs(ctx, order.Node) },
			commit: func(ctx context.Context) error { return x.commitPowerOff(ctx, order) },
		}
		parts.BMC = WithPowerOffCheck(bmc, check.pass)
		guid = expected
	}
	result := Attempt(ctx, Order{
		Node: order.Node, BootID: order.BootID, By: string(x.cfg.Self), Targets: targets,
		MayPowerOff: order.MayPowerOff, WholeNode: order.WholeNode, GUID: guid, Proofs: order.Proofs, LeaseEnded: over,
		Patience: patienceOf(order), Gap: state.Spec.Timing.OffReadings, Limit: state.AttemptLimit(order), SlowLimit: state.SlowAttemptLimit(order),
	}, parts)
	log.Info("fencing finished", "confirmed", result.Confirmed, "note", result.Note)
	if c, ok := Ended(x.cfg.Replica.State(), order, result); ok && ctx.Err() == nil {
		x.reportEnd(ctx, c, 2*state.SlowAttemptLimit(order))
	}
}

// patienceOf returns how long an attempt waits for a cut-off before it powers the node off.
func patienceOf(order core.Fence) time.Duration {
	if order.CephWaits {
		return time.Millisecond // 0 would select the default
	}
	return DefaultPatience
}

// reportRetry is the pause between two proposals of the end of an attempt.
const reportRetry = 500 * time.Millisecond

// reportEnd repeats the proposal until State has the end of the attempt. If it were lost with the quorum, the leader would
// wait for the whole timeout before the next attempt.
func (x *Executor) reportEnd(ctx context.Context, end core.EndAttempt, timeout time.Duration) {
	ctx, cancel := clock.WithTimeout(ctx, timeout)
	defer cancel()
	for !x.propose(ctx, end) && clock.Pause(ctx, reportRetry) == nil {
		order, _ := find(x.cfg.Replica.State(), end.Fence)
		if order.State != core.FenceRequested {
			return
		}
	}
}

// follow cancels an attempt when its fence is closed or reassigned, because no power-off may come after that
// (I3). It closes over once the leases of all targets have expired.
func (x *Executor) follow(ctx context.Context, cancel func(), order core.Fence, over chan struct{}) {
	for ctx.Err() == nil {
		state, changed := x.cfg.Replica.Watch()
		if !Stands(state, order) {
			cancel()
			return
		}
		if LeasesOver(state, order.ID) && !isClosed(over) {
			close(over)
		}
		_, _ = clock.Wait(ctx, clock.Ever, changed)
	}
}

// commitPowerOff commits StartPowerOff. It returns an error unless the commit is certain, and the node must then not
// be powered off.
func (x *Executor) commitPowerOff(ctx context.Context, order core.Fence) error {
	if !order.RecordsPowerOff {
		return nil // a member's version does not know the command
	}
	ctx, cancel := clock.WithTimeout(ctx, ProposeTimeout)
	defer cancel()
	outcome, err := x.cfg.Replica.Propose(ctx, core.StartPowerOff{Fence: order.ID, Attempt: order.Attempt})
	if outcome == core.Done {
		return nil
	}
	state := x.cfg.Replica.State()
	if refused := state.MayPowerOff(order, x.cfg.Replica.Now()); refused != nil {
		return refused // a forwarded refusal does not wrap these errors
	}
	return fmt.Errorf("commit power-off: %s: %w", outcome, err)
}

// propose reports whether the command is known to be committed.
func (x *Executor) propose(ctx context.Context, c core.Command) bool {
	ctx, cancel := clock.WithTimeout(ctx, ProposeTimeout)
	defer cancel()
	outcome, err := x.cfg.Replica.Propose(ctx, c)
	if outcome != core.Done {
		x.cfg.Log.Warn("result of a fence was not committed", "command", c.Kind(), "outcome", outcome.String(), "err", err)
	}
	return outcome == core.Done
}

// powerOffCheck runs before each power-off command. It queries Ceph only until the first power-off
// was committed, because the node is going down after that.
type powerOffCheck struct {
	costs     func(context.Context) string // what Ceph would lose; empty: nothing, or not known
	commit    func(context.Context) error
	committed bool
}

// pass returns an error if the node must not be powered off.
func (c *powerOffCheck) pass(ctx context.Context) error {
	if !c.committed {
		if loss := c.costs(ctx); loss != "" {
			return fmt.Errorf("%w: %s", ErrCosts, loss)
		}
	}
	err := c.commit(ctx)
	c.committed = c.committed || err == nil
	return err
}

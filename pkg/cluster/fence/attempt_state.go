package fence

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// AttemptState is the state of one attempt: the result of each fence method, the proofs, and whether a power-off
// is due. It is pure: time is an argument.
type AttemptState struct {
	order             Order
	proofs            []core.Proof
	methods           []method  // the BMC, then each target's storage
	powerOffPermitted bool      // Permit has returned true
	refused           time.Time // when a storage method last finished without a proof
	began             time.Time
	end               time.Time // deadline of the attempt
}

// bmcMethod is the index of the BMC in AttemptState.methods. The storage of target i has the index i+1.
const bmcMethod = 0

// method is the state of one fence method.
type method struct {
	stage stage
	since time.Time // when it entered the stage
	note  string
}

// stage is the progress of a fence method.
type stage uint8

const (
	idle    stage = iota // never started
	trying               // may still deliver a proof
	waiting              // can't continue until the lease has expired
	ended                // has nothing left to try
)

// Event is a progress report of a fence method. The last event of a method contains its proof, if there is one.
type Event struct {
	method int // index in AttemptState.methods
	stage  stage
	note   string
	proof  *core.Proof
	taken  bool // the BMC has accepted its first power-off command
	// slowCall is how long a response of the BMC took. An event with this field reports nothing else.
	slowCall time.Duration
}

// NewAttemptState returns the state of an attempt that begins now. bmc and storage say which methods are available.
func NewAttemptState(order Order, bmc, storage bool, now time.Time) *AttemptState {
	if order.Patience <= 0 {
		order.Patience = DefaultPatience
	}
	if order.Limit <= 0 {
		order.Limit = DefaultTimeout
	}
	c := &AttemptState{
		order:   order,
		proofs:  slices.Clone(order.Proofs),
		methods: make([]method, 1+len(order.Targets)),
		began:   now,
		end:     now.Add(order.Limit),
	}
	c.methods[bmcMethod] = method{stage: trying, since: now, note: "no response yet"}
	if !bmc {
		c.methods[bmcMethod] = method{stage: ended, since: now, note: "the node has none"}
	}
	for i, target := range order.Targets {
		switch {
		case !target.Policy.Uses(core.ProofStorage):
			c.methods[i+1] = method{stage: ended, since: now, note: "the policy does not use it"}
		case !storage:
			c.methods[i+1] = method{stage: ended, since: now, note: "not available on this node"}
		default:
			c.methods[i+1] = method{stage: trying, since: now, note: "no response yet"}
		}
	}
	return c
}

// TriesPower reports whether the BMC may still deliver a proof.
func (c *AttemptState) TriesPower() bool { return c.methods[bmcMethod].stage == trying }

// TriesStorage reports whether the cut-off of target i may still deliver a proof.
func (c *AttemptState) TriesStorage(i int) bool { return c.methods[i+1].stage == trying }

// Take records a method's event, and returns its proof if it has one.
func (c *AttemptState) Take(e Event, now time.Time) (core.Proof, bool) {
	if e.slowCall > 0 {
		c.allowFor(e.slowCall)
		return core.Proof{}, false
	}
	m := &c.methods[e.method]
	if m.stage != e.stage {
		m.stage, m.since = e.stage, now
	}
	m.note = e.note
	if e.method != bmcMethod && e.stage == ended && e.proof == nil {
		c.refused = now
	}
	if e.method == bmcMethod && e.stage == trying && c.shouldStopWatching(now) {
		m.stage = ended
	}
	if shown := now.Add(c.order.Limit * powerOffThirds / 3); e.taken && shown.After(c.end) {
		c.end = shown
	}
	if e.proof == nil {
		return core.Proof{}, false
	}
	proof := *e.proof
	proof.BootID, proof.By = c.order.BootID, c.order.By
	c.proofs = append(c.proofs, proof)
	return proof, true
}

// allowFor extends the attempt for a BMC that needs this long for one call.
func (c *AttemptState) allowFor(call time.Duration) {
	c.order.Limit = max(c.order.Limit, min(callsPerAttempt*call, c.order.SlowLimit))
	if end := c.began.Add(c.order.Limit); end.After(c.end) {
		c.end = end
	}
}

// watchTimeout is how long an attempt keeps reading the BMC after storage has refused. The next attempt tries storage again.
const watchTimeout = 16 * time.Second

// shouldStopWatching reports whether the attempt should give up: it may not power the node off, every cut-off has finished, and
// it has waited long enough for the node to lose power by itself.
func (c *AttemptState) shouldStopWatching(now time.Time) bool {
	if c.order.MayPowerOff || c.refused.IsZero() {
		return false
	}
	storageIsActive := slices.ContainsFunc(c.methods[bmcMethod+1:], func(m method) bool { return m.stage != ended })
	return !storageIsActive && now.Sub(c.refused) > watchTimeout
}

// Live reports whether any method may still deliver a proof.
func (c *AttemptState) Live() bool {
	return slices.ContainsFunc(c.methods, func(m method) bool { return m.stage == trying || m.stage == waiting })
}

// Confirmed reports whether the proofs satisfy every target's policy (I3).
func (c *AttemptState) Confirmed() bool {
	node := slices.ContainsFunc(c.proofs, func(p core.Proof) bool {
		return p.BootID == c.order.BootID && p.Kind.Scope() == core.ScopeNode
	})
	if !node && c.needsNodeProof() {
		return false
	}
	return !slices.ContainsFunc(c.order.Targets, func(t Target) bool { return !c.accepted(t) })
}

// needsNodeProof reports whether the attempt needs a proof of node scope.
func (c *AttemptState) needsNodeProof() bool { return c.order.WholeNode || len(c.order.Targets) == 0 }

func (c *AttemptState) accepted(t Target) bool {
	return t.Policy.Accepts(c.proofs, c.order.BootID, t.Service, t.Epoch)
}

// Permit returns true once, when a power-off is allowed and has become the last resort for some target.
func (c *AttemptState) Permit(now time.Time) bool {
	if c.order.MayPowerOff && !c.powerOffPermitted && c.untilPowerOff(now) <= 0 {
		c.powerOffPermitted = true
		return true
	}
	return false
}

// NextPermit returns how long to wait before the next call of Permit. The time is very long if only an event can
// change the result.
func (c *AttemptState) NextPermit(now time.Time) time.Duration {
	return max(c.untilPowerOff(now), time.Millisecond)
}

const never = 24 * time.Hour

// untilPowerOff returns the time until a power-off is the last resort for some target.
func (c *AttemptState) untilPowerOff(now time.Time) time.Duration {
	if c.needsNodeProof() {
		return 0
	}
	left := never
	for i, t := range c.order.Targets {
		if !c.accepted(t) && slices.Contains(t.Policy.Proofs, core.ProofBMCOff) {
			left = min(left, c.storagePatience(i, now))
		}
	}
	return left
}

// storagePatience returns how long to keep waiting for a cut-off that would make the power-off of target i's holder unnecessary.
func (c *AttemptState) storagePatience(i int, now time.Time) time.Duration {
	m := c.methods[i+1]
	policy := c.order.Targets[i].Policy
	switch {
	case policy.Require == core.RequireAll, !slices.Contains(policy.Proofs, core.ProofStorage):
		return 0 // the policy needs power-off in any case; with a watchdog's proof it saves time
	case m.stage == waiting:
		return never // the proof comes with the lease's end
	case m.stage == trying:
		return c.order.Patience - now.Sub(m.since)
	}
	return 0
}

// Note returns each method's result for operators, followed by the given reasons why the attempt was not confirmed.
func (c *AttemptState) Note(end ...string) string {
	words := []string{"bmc: " + c.methods[bmcMethod].note}
	for i, t := range c.order.Targets {
		words = append(words, fmt.Sprintf("storage of %s: %s", t.Service, c.methods[i+1].note))
	}
	return strings.Join(append(words, end...), "; ")
}

// End returns the deadline of the attempt. The deadline moves if the BMC is slow to accept its first power-off
// command, so that there is time to read the result.
func (c *AttemptState) End() time.Time { return c.end }

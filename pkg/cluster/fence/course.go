package fence

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// Course is the state of one attempt: the result of each level, the proofs, and whether power-off
// is due. It is pure: time is an argument.
type Course struct {
	refused    time.Time // when a storage level has last ended without a proof
	order      Order
	proofs     []core.Proof
	poweredOff bool      // power-off may be ordered
	began      time.Time // of the attempt
	end        time.Time // of the attempt
	levels     []level   // the BMC, then each target's storage
}

// bmcLevel is the BMC's place in levels; target i has i+1.
const bmcLevel = 0

// level is the state of one level.
type level struct {
	stage stage
	since time.Time // of stage
	note  string
}

type stage uint8

const (
	idle    stage = iota // never started
	trying               // may yet bring a proof
	waiting              // did all it can until the lease has ended
	ended                // has nothing left to try
)

// Event is a report of a level. The last one has the proof, if there is one.
type Event struct {
	level int
	stage stage
	note  string
	proof *core.Proof
	taken bool // the BMC took its first order of power-off
	// slowCall is how long a response of the BMC took. An event that has it reports nothing else.
	slowCall time.Duration
}

// NewCourse starts an attempt. bmc and storage say which levels it has.
func NewCourse(order Order, bmc, storage bool, now time.Time) *Course {
	if order.Patience <= 0 {
		order.Patience = DefaultPatience
	}
	if order.Limit <= 0 {
		order.Limit = DefaultLimit
	}
	c := &Course{order: order, proofs: slices.Clone(order.Proofs), levels: make([]level, 1+len(order.Targets)), began: now, end: now.Add(order.Limit)}
	c.levels[bmcLevel] = level{stage: trying, since: now, note: "no answer yet"}
	if !bmc {
		c.levels[bmcLevel] = level{stage: ended, since: now, note: "the node has none"}
	}
	for i, target := range order.Targets {
		switch {
		case !target.Policy.Uses(core.ProofStorage):
			c.levels[i+1] = level{stage: ended, since: now, note: "the policy does not ask for it"}
		case !storage:
			c.levels[i+1] = level{stage: ended, since: now, note: "not to be had here"}
		default:
			c.levels[i+1] = level{stage: trying, since: now, note: "no answer yet"}
		}
	}
	return c
}

// TriesPower reports whether the BMC's level may yet bring a proof.
func (c *Course) TriesPower() bool { return c.levels[bmcLevel].stage == trying }

// TriesStorage reports whether the storage level of target i may yet bring a proof.
func (c *Course) TriesStorage(i int) bool { return c.levels[i+1].stage == trying }

// Take records a level's report, and returns its proof, if it has one.
func (c *Course) Take(e Event, now time.Time) (core.Proof, bool) {
	if e.slowCall > 0 {
		c.allowFor(e.slowCall)
		return core.Proof{}, false
	}
	l := &c.levels[e.level]
	if l.stage != e.stage {
		l.stage, l.since = e.stage, now
	}
	l.note = e.note
	if e.level != bmcLevel && e.stage == ended && e.proof == nil {
		c.refused = now
	}
	if e.level == bmcLevel && e.stage == trying && c.onlyWatches(now) {
		l.stage = ended
	}
	if shown := now.Add(c.order.Limit * offShows / 3); e.taken && shown.After(c.end) {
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
func (c *Course) allowFor(call time.Duration) {
	c.order.Limit = max(c.order.Limit, min(callsPerAttempt*call, c.order.SlowLimit))
	if end := c.began.Add(c.order.Limit); end.After(c.end) {
		c.end = end
	}
}

// watchLimit is how long an attempt only reads the BMC after storage has refused. The next one asks storage again.
const watchLimit = 16 * time.Second

// onlyWatches reports whether the attempt has waited long enough for a power loss that it may not cause.
func (c *Course) onlyWatches(now time.Time) bool {
	return !c.order.MayPowerOff && !c.refused.IsZero() && now.Sub(c.refused) > watchLimit &&
		!slices.ContainsFunc(c.levels[bmcLevel+1:], func(l level) bool { return l.stage != ended })
}

// Live reports whether some level may still bring a proof.
func (c *Course) Live() bool {
	return slices.ContainsFunc(c.levels, func(l level) bool { return l.stage == trying || l.stage == waiting })
}

// Confirmed reports whether the proofs satisfy every target's policy (I3).
func (c *Course) Confirmed() bool {
	node := slices.ContainsFunc(c.proofs, func(p core.Proof) bool {
		return p.BootID == c.order.BootID && p.Kind.Scope() == core.ScopeNode
	})
	if !node && c.whole() {
		return false
	}
	return !slices.ContainsFunc(c.order.Targets, func(t Target) bool { return !c.accepted(t) })
}

// whole reports whether only a proof of node scope will do.
func (c *Course) whole() bool { return c.order.WholeNode || len(c.order.Targets) == 0 }

func (c *Course) accepted(t Target) bool {
	return t.Policy.Accepts(c.proofs, c.order.BootID, t.Service, t.Epoch)
}

// Permit reports whether power-off is the last thing left for some target and may be ordered from now on: once.
func (c *Course) Permit(now time.Time) bool {
	if c.order.MayPowerOff && !c.poweredOff && c.untilPowerOff(now) <= 0 {
		c.poweredOff = true
		return true
	}
	return false
}

// NextPermit is when to look again, far away if only an event can change the answer.
func (c *Course) NextPermit(now time.Time) time.Duration {
	return max(c.untilPowerOff(now), time.Millisecond)
}

const never = 24 * time.Hour

// untilPowerOff is how long until power-off is the last thing left for some target.
func (c *Course) untilPowerOff(now time.Time) time.Duration {
	if c.whole() {
		return 0
	}
	left := never
	for i, t := range c.order.Targets {
		if !c.accepted(t) && slices.Contains(t.Policy.Proofs, core.ProofBMCOff) {
			left = min(left, c.storageMay(i, now))
		}
	}
	return left
}

// storageMay is how long storage may still make power-off of target i's holder needless.
func (c *Course) storageMay(i int, now time.Time) time.Duration {
	l := c.levels[i+1]
	switch {
	case c.order.Targets[i].Policy.Require == core.RequireAll, !slices.Contains(c.order.Targets[i].Policy.Proofs, core.ProofStorage):
		return 0 // the policy needs power-off in any case; with a watchdog's proof it saves time
	case l.stage == waiting:
		return never // the proof comes with the lease's end
	case l.stage == trying:
		return c.order.Patience - now.Sub(l.since)
	}
	return 0
}

// Note describes each level's result, and why the attempt was not confirmed.
func (c *Course) Note(end ...string) string {
	words := []string{"bmc: " + c.levels[bmcLevel].note}
	for i, t := range c.order.Targets {
		words = append(words, fmt.Sprintf("storage of %s: %s", t.Service, c.levels[i+1].note))
	}
	return strings.Join(append(words, end...), "; ")
}

// End is when the attempt ends at the latest. A BMC that took long to take its first order of power-off has time to show
// its effect.
func (c *Course) End() time.Time { return c.end }

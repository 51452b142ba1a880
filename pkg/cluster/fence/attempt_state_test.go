package fence

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/ipmi"
)

var (
	attemptBegan = time.Unix(1000, 0)

	eitherProof = core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofStorage}}
	bothProofs  = core.Policy{Require: core.RequireAll, Proofs: eitherProof.Proofs}
	onlyBMC     = core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff}}
	onlyStorage = core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofStorage}}
	watchdogToo = core.Policy{Require: core.RequireAny, Proofs: []core.ProofKind{core.ProofBMCOff, core.ProofWatchdog}}
)

// orderWith has a target for each policy. Their epochs are 1, 2 and so on.
func orderWith(policies ...core.Policy) Order {
	order := Order{BootID: "b1"}
	for i, policy := range policies {
		order.Targets = append(order.Targets, Target{Target: core.Target{Service: "one", Epoch: core.Epoch(i + 1)}, Policy: policy})
	}
	return order
}

func storageProof(epoch core.Epoch) *core.Proof {
	return &core.Proof{Kind: core.ProofStorage, BootID: "b1", Service: "one", Epoch: epoch}
}

func TestStorageIsTriedIfItIsUsedAndAvailable(t *testing.T) {
	for name, c := range map[string]struct {
		policy           core.Policy
		available, tries bool
	}{
		"used":        {eitherProof, true, true},
		"not used":    {onlyBMC, true, false},
		"unavailable": {eitherProof, false, false},
	} {
		state := NewAttemptState(orderWith(c.policy), false, c.available, attemptBegan)
		if state.TriesStorage(0) != c.tries || state.TriesPower() || state.Live() != c.tries {
			t.Errorf("%s: %s", name, state.Note())
		}
	}
}

func TestPowerOffIsTheLastResort(t *testing.T) {
	for name, c := range map[string]struct {
		order   Order
		reports []Event // after one second
		due     time.Duration
	}{
		"storage has its time":               {orderWith(eitherProof), nil, DefaultPatience},
		"a retry gives it no more":           {orderWith(eitherProof), []Event{{method: 1, stage: trying}}, DefaultPatience},
		"its time counts from the lease end": {orderWith(eitherProof), []Event{{method: 1, stage: waiting}, {method: 1, stage: trying}}, time.Second + DefaultPatience},
		"storage waits for the lease":        {orderWith(eitherProof), []Event{{method: 1, stage: waiting}}, never},
		"storage has refused":                {orderWith(eitherProof), []Event{{method: 1, stage: ended}}, time.Second},
		"both proofs are needed":             {orderWith(bothProofs), nil, time.Second},
		"the watchdog would take longer":     {orderWith(watchdogToo), nil, time.Second},
		"the policy does not accept it":      {orderWith(onlyStorage), []Event{{method: 1, stage: ended}}, never},
		"one is proven, the other one waits": {orderWith(eitherProof, eitherProof), []Event{{method: 1, stage: ended, proof: storageProof(1)}, {method: 2, stage: waiting}}, never},
		"no target":                          {orderWith(), nil, time.Second},
	} {
		c.order.MayPowerOff = true
		state := NewAttemptState(c.order, true, true, attemptBegan)
		now := attemptBegan.Add(time.Second)
		for _, e := range c.reports {
			state.Take(e, now)
		}
		if c.due > time.Second && state.Permit(attemptBegan.Add(c.due-time.Millisecond)) {
			t.Errorf("%s: permitted before %s", name, c.due)
		}
		if due := attemptBegan.Add(c.due); c.due != never && (!state.Permit(due) || state.Permit(due)) {
			t.Errorf("%s: not permitted exactly once after %s", name, c.due)
		}
	}
}

// An attempt that may only read the BMC ends early after storage has refused, so that the next one asks storage again.
func TestAttemptStopsWatchingTheBMC(t *testing.T) {
	refuses := func(method int) Event { return Event{method: method, stage: ended} }
	both := []Event{refuses(1), refuses(2)}
	for name, c := range map[string]struct {
		reports     []Event
		after       time.Duration
		mayPowerOff bool
		watches     bool
	}{
		"storage has refused":      {both, watchTimeout + 1, false, false},
		"only just":                {both, watchTimeout, false, true},
		"it may power off":         {both, time.Minute, true, true},
		"one target is still open": {both[:1], time.Minute, false, true},
		"storage has worked": {[]Event{
			{method: 1, stage: trying}, {method: 1, stage: ended, proof: storageProof(1)}, {method: 2, stage: ended, proof: storageProof(2)},
		}, time.Minute, false, true},
	} {
		order := orderWith(bothProofs, bothProofs)
		order.MayPowerOff = c.mayPowerOff
		state := NewAttemptState(order, true, true, attemptBegan)
		for _, e := range c.reports {
			state.Take(e, attemptBegan)
		}
		state.Take(Event{method: bmcMethod, stage: trying}, attemptBegan.Add(c.after))
		if state.TriesPower() != c.watches {
			t.Errorf("%s: it watches: %t", name, state.TriesPower())
		}
	}
}

func TestLateOrderExtendsTheAttempt(t *testing.T) {
	const limit = 30 * time.Second
	for name, c := range map[string]struct {
		taken      bool
		after, end time.Duration
	}{
		"an early order": {true, time.Second, limit},
		"a late order":   {true, 20 * time.Second, 40 * time.Second},
		"a late reading": {false, 20 * time.Second, limit},
	} {
		state := NewAttemptState(Order{Limit: limit}, true, false, attemptBegan)
		state.Take(Event{method: bmcMethod, stage: trying, taken: c.taken}, attemptBegan.Add(c.after))
		if got := state.End().Sub(attemptBegan); got != c.end {
			t.Errorf("%s: ends after %s, want %s", name, got, c.end)
		}
	}
}

// I3: a whole node is fenced only by a proof of node scope about that boot.
func TestWholeNodeNeedsAProofOfItsBoot(t *testing.T) {
	for name, c := range map[string]struct {
		proof core.Proof
		want  bool
	}{
		"off":          {core.Proof{Kind: core.ProofBMCOff, BootID: "b1"}, true},
		"another boot": {core.Proof{Kind: core.ProofBMCOff, BootID: "b0"}, false},
		"only storage": {*storageProof(1), false},
	} {
		state := NewAttemptState(Order{BootID: "b1", Proofs: []core.Proof{c.proof}}, true, true, attemptBegan)
		if state.Confirmed() != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}

func TestAttemptSaysWhyItEnded(t *testing.T) {
	off := core.Proof{Kind: core.ProofBMCOff, BootID: "b1"}
	for want, c := range map[string]struct {
		order Order
		bmc   plainBMC
		lasts time.Duration
	}{
		"already proven":         {Order{BootID: "b1", Proofs: []core.Proof{off}}, plainBMC{state: ipmi.On}, time.Minute},
		"given up":               {Order{}, plainBMC{state: ipmi.On}, time.Second / 2},
		"not confirmed in 1s":    {Order{}, plainBMC{state: ipmi.On}, time.Minute},
		"nothing is left to try": {Order{}, plainBMC{readErr: ipmi.ErrPassword}, time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.order.Limit = time.Second
			result := Attempt(within(t, c.lasts), c.order, Parts{BMC: &c.bmc})
			if !strings.Contains(result.Note, want) || c.bmc.orders > 0 {
				t.Errorf("%+v after %d orders, want %q and none", result, c.bmc.orders, want)
			}
		})
	}
}

func TestStorageDoesNotConfirmAWholeNode(t *testing.T) {
	order := orderWith(eitherProof)
	order.WholeNode = true
	state := NewAttemptState(order, false, true, attemptBegan)
	state.Take(Event{method: 1, stage: waiting}, attemptBegan)
	if !state.Live() {
		t.Error("the attempt ends before the lease")
	}
	state.Take(Event{method: 1, stage: ended, proof: storageProof(1)}, attemptBegan)
	if state.Confirmed() {
		t.Error("a storage proof is enough")
	}
}

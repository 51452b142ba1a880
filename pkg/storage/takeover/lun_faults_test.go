package takeover_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/storage/takeover/takeovertest"
)

var (
	errPathDown = errors.New("the path is down")
	keyOfA      = takeover.NewKey("", "a", 5, true)
)

const strangersKey takeover.Key = 0xbeef_0000_ffff // its last bits look like a later epoch

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func codeOf(err error) fault.Code {
	if failure, ok := errors.AsType[*fault.Failure](err); ok {
		return failure.Code
	}
	return ""
}

// interruption runs an action before one command of a node.
type interruption struct {
	at, commands int
	action       func() error
}

func (i *interruption) before(context.Context) error {
	i.commands++
	if i.commands == i.at {
		return i.action()
	}
	return nil
}

func (i *interruption) happened() bool { return i.commands >= i.at }

func register(t *testing.T, target *takeovertest.Target, node string, key takeover.Key) {
	t.Helper()
	must(t, nodeAt(target, node, proceed, 0).Unit.Register(t.Context(), key))
}

func takeAs(t *testing.T, target *takeovertest.Target, node string, epoch core.Epoch) {
	t.Helper()
	must(t, nodeAt(target, node, proceed, 0, 1).Take(t.Context(), storage.CutOff{Epoch: epoch}, proceed))
}

// Each operation reports the failure of any of its commands, and sends no further one.
func TestLUNStopsAtAFailedCommand(t *testing.T) {
	ctx, next := t.Context(), storage.CutOff{Epoch: 6}
	take := func(l takeover.LUN) error { return l.Take(ctx, next, proceed) }
	rejoin := func(l takeover.LUN) error { return l.Rejoin(ctx, keyOfA) }
	unchanged := func(*takeovertest.Target) {}
	for name, c := range map[string]struct {
		prepare func(*takeovertest.Target)
		run     func(takeover.LUN) error
	}{
		"take":                      {unchanged, take},
		"take without keys":         {(*takeovertest.Target).Forget, take},
		"take without reservations": {func(target *takeovertest.Target) { target.Bare = true }, take},
		"borrow":                    {unchanged, func(l takeover.LUN) error { return l.Borrow(ctx, next) }},
		"rejoin":                    {unchanged, rejoin},
		"rejoin after a takeover":   {func(target *takeovertest.Target) { takeAs(t, target, "c", 7) }, rejoin},
		"remove old keys": {
			func(target *takeovertest.Target) { register(t, target, "b", takeover.NewKey("", "b", 4, true)) },
			func(l takeover.LUN) error { return l.RemoveOldKeys(ctx, keyOfA) },
		},
		"fence": {func(target *takeovertest.Target) { takeAs(t, target, "c", 6) }, func(l takeover.LUN) error {
			_, err := l.CutOff(ctx, storage.CutOff{Epoch: 7})
			return err
		}},
	} {
		for at := 1; ; at++ {
			target := heldByA(t)
			c.prepare(target)
			fault := interruption{at: at, action: func() error { return errPathDown }}
			err := c.run(nodeAt(target, "a", fault.before, 0, 1))
			if !fault.happened() {
				must(t, err)
				break
			}
			if !errors.Is(err, errPathDown) || fault.commands != at {
				t.Errorf("%s: command %d of %d fails, and the result is %v", name, at, fault.commands, err)
			}
		}
	}
}

// I6: c takes the LUN while a registers its key again. Then the second path of a fails, and a tries once more with
// the first one. After nil the device of a is resumed, and the second path can come back.
func TestLUNRejoinLeavesNoKey(t *testing.T) {
	waited := false
	for replaced := 1; replaced < 10; replaced++ {
		for fails := replaced + 1; fails < 24; fails++ {
			target := heldByA(t)
			takeover7 := interruption{at: replaced, action: func() error { takeAs(t, target, "c", 7); return nil }}
			flapping := func(ctx context.Context) error {
				must(t, takeover7.before(ctx))
				if takeover7.commands >= fails {
					return errPathDown
				}
				return nil
			}
			onFirstPath := nodeAt(target, "a", proceed, 0)
			err := nodeAt(target, "a", flapping, 0, 1).Rejoin(t.Context(), keyOfA)
			if err != nil {
				err = onFirstPath.Rejoin(t.Context(), keyOfA)
			}
			if err != nil { // a waits until the new holder has removed its key
				waited = true
				must(t, nodeAt(target, "c", proceed, 0, 1).RemoveOldKeys(t.Context(), takeover.NewKey("", "c", 7, true)))
				must(t, onFirstPath.Rejoin(t.Context(), keyOfA))
			}
			if writes(target, "a") == writes(target, "c") {
				t.Fatalf("c takes the LUN before command %d, and command %d fails: the target is %+v", replaced, fails, *target)
			}
		}
	}
	if !waited {
		t.Error("no key was ever left on the second path")
	}
}

// A holder that was replaced removes its key from the paths that respond, and does not wait for the new holder.
func TestLUNRejoinRemovesItsKey(t *testing.T) {
	target := heldByA(t)
	takeAs(t, target, "c", 7)
	register(t, target, "a", keyOfA)
	if err := nodeAt(target, "a", proceed, 0, 1).Rejoin(t.Context(), keyOfA); err != nil || writes(target, "a") {
		t.Errorf("%v, and the target is %+v", err, *target)
	}
}

// I6: without a reservation every node can write, so a holder that was replaced stays suspended.
func TestLUNRejoinAfterLostKeys(t *testing.T) {
	for name, c := range map[string]struct {
		then    func(*takeovertest.Target)
		resumes bool
	}{
		"a later epoch": {func(target *takeovertest.Target) { *target.Epoch = 6 }, false},
		"a later key":   {func(target *takeovertest.Target) { register(t, target, "b", takeover.NewKey("", "b", 6, false)) }, false},
		"a stranger":    {func(target *takeovertest.Target) { register(t, target, "x", strangersKey) }, true},
		"a stranger and a late fence": {func(target *takeovertest.Target) {
			register(t, target, "x", strangersKey)
			register(t, target, "b", takeover.NewKey("", "b", 5, false))
		}, true},
		"a later epoch, and its own reservation": {func(target *takeovertest.Target) {
			takeAs(t, target, "a", 5)
			*target.Epoch = 6
		}, false},
	} {
		target := heldByA(t)
		target.Forget()
		c.then(target)
		if err := nodeAt(target, "a", proceed, 0, 1).Rejoin(t.Context(), keyOfA); (err == nil) != c.resumes {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A failure of the storage is no refusal: the holder keeps its key, and tries again.
func TestLUNRejoinKeepsKeyAfterFailure(t *testing.T) {
	target := heldByA(t)
	away := interruption{at: 1, action: func() error { return &fault.Failure{Code: fault.CodeCephAway} }}
	if err := nodeAt(target, "a", away.before, 0, 1).Rejoin(t.Context(), keyOfA); codeOf(err) != fault.CodeCephAway || !writes(target, "a") {
		t.Errorf("%v, and the target is %+v", err, *target)
	}
}

func TestLUNRemoveOldKeys(t *testing.T) {
	for name, c := range map[string]struct {
		key   takeover.Key
		stays bool
	}{
		"an earlier holder":       {takeover.NewKey("", "b", 4, true), false},
		"a late fence":            {takeover.NewKey("", "b", 5, false), false},
		"the fence of the holder": {takeover.NewKey("", "b", 6, false), true},
		"a later holder":          {takeover.NewKey("", "b", 6, true), true},
		"another service":         {takeover.NewKey("another/service", "b", 4, true), true},
	} {
		target := heldByA(t)
		register(t, target, "b", c.key)
		must(t, nodeAt(target, "a", proceed, 0).RemoveOldKeys(t.Context(), keyOfA))
		if writes(target, "b") != c.stays || !writes(target, "a") {
			t.Errorf("%s: the target is %+v", name, *target)
		}
	}
	if fence := takeover.NewKey("", "b", 5, false); fence.Supersedes(fence) {
		t.Error("a key supersedes itself")
	}

	target := heldByA(t)
	register(t, target, "b", takeover.NewKey("", "b", 4, true))
	leaves := interruption{at: 2, action: func() error { register(t, target, "b", 0); return nil }}
	if err := nodeAt(target, "a", leaves.before, 0).RemoveOldKeys(t.Context(), keyOfA); err != nil {
		t.Errorf("a key that has gone meanwhile: %v", err)
	}
}

func borrow(t *testing.T, target *takeovertest.Target, machine string, number int, before func(context.Context) error) error {
	t.Helper()
	l := nodeAt(target, machine, before, 0, 1)
	l.Node, l.NodeNumber = "debian", number
	return l.Borrow(t.Context(), storage.CutOff{Epoch: 6})
}

// I1: two jobs on a stopped service have the same epoch, and their nodes may have the same host name. At most one can
// write afterwards, whenever the second one begins.
func TestLUNJobsOfTwoNodes(t *testing.T) {
	for second := 2; second < 16; second++ {
		for at, interrupted := 1, true; interrupted; at++ {
			target := heldByA(t)
			other := interruption{at: at, action: func() error { must(t, borrow(t, target, "c", second, proceed)); return nil }}
			err := borrow(t, target, "b", 1, other.before)
			interrupted = other.happened()
			if !interrupted {
				must(t, other.action())
			}
			if err == nil && writes(target, "b") == writes(target, "c") {
				t.Fatalf("node %d begins before command %d, and the target is %+v", second, at, *target)
			}
		}
	}
}

// Level 15 takes the 7 bits from the host name, so its key can be any that this version would choose.
func TestLUNJobCutsOffAnOlderVersion(t *testing.T) {
	tried := map[takeover.Key]bool{}
	for i := 0; len(tried) < 128; i++ {
		old := takeover.NewKey("", fmt.Sprint("kvm", i), 6, false)
		tried[old] = true
		target := takeovertest.NewTarget(new(core.Epoch))
		register(t, target, "old", old)
		must(t, borrow(t, target, "new", 3, proceed))
		if writes(target, "old") || !writes(target, "new") {
			t.Fatalf("with the key %s the target is %+v", old, *target)
		}
	}
}

// The keys are stored on LUNs, and nodes of level 15 read them.
func TestLUNKeyFormat(t *testing.T) {
	const holder, job = "0x4b182dd600000001", "0x4b182d0f00000002"
	if got := takeover.NewKey("sim/one", "n2", 1, true).String(); got != holder {
		t.Errorf("a holder has the key %s, want %s", got, holder)
	}
	target := takeovertest.NewTarget(new(core.Epoch))
	l := nodeAt(target, "a", proceed, 0)
	l.NodeNumber = 15
	must(t, l.Borrow(t.Context(), storage.CutOff{Volume: core.VolumeSpec{Owner: "sim/one"}, Epoch: 2}))
	if got := target.Keys()[0].String(); got != job {
		t.Errorf("a job has the key %s, want %s", got, job)
	}
}

// plainUnit hides that a Unit is an AbortTester.
type plainUnit struct{ takeover.Unit }

// I6: only a target that aborts commands and keeps its reservations gives a proof. Any target lets the next holder start.
func TestLUNProofDependsOnTarget(t *testing.T) {
	for reason, change := range map[error]func(*takeovertest.Target){
		takeover.ErrNoAbort:        func(target *takeovertest.Target) { target.NoAbort = true },
		takeover.ErrNotLasting:     func(target *takeovertest.Target) { target.Volatile = true },
		takeover.ErrNoReservations: func(target *takeovertest.Target) { target.Forget(); target.Bare = true },
	} {
		target := heldByA(t)
		change(target)
		_, err := nodeAt(target, "b", proceed, 0).CutOff(t.Context(), storage.CutOff{Epoch: 6})
		if codeOf(err) != fault.CodeNoCap || !strings.Contains(err.Error(), reason.Error()) {
			t.Errorf("%v: the fence ends with %v", reason, err)
		}
		if !writes(target, "a") || len(target.Keys()) > 1 || *target.Epoch != 5 {
			t.Errorf("%v: a fence without a proof has changed the target to %+v", reason, *target)
		}
		must(t, borrow(t, target, "b", 1, proceed))
		takeAs(t, target, "c", 7)
		if *target.Epoch != 7 {
			t.Errorf("%v: the LUN has the epoch %d", reason, *target.Epoch)
		}
	}

	b := nodeAt(heldByA(t), "b", proceed, 0, 1)
	b.Unit = plainUnit{b.Unit}
	did, err := b.CutOff(t.Context(), storage.CutOff{Epoch: 6})
	if err != nil || !slices.Equal(did.Preempted, []string{keyOfA.String()}) || did.Reserved != takeover.NewKey("", "b", 6, false).String() {
		t.Errorf("a complete target: %+v, %v", did, err)
	}
}

// secretive reports a conflict for each command of a node without a key, so that it seems to have PREEMPT AND ABORT.
type secretive struct{ takeovertest.Unit }

func (s secretive) CanAbort(_ context.Context, own takeover.Key) (bool, error) {
	return !slices.Contains(s.Keys(), own), nil
}

// I6: some targets show what they lack only after the registration.
func TestLUNProofIsTestedWithTheKey(t *testing.T) {
	b := takeover.LUN{Unit: secretive{takeovertest.Unit{Target: heldByA(t), Node: "b", Paths: []int{0}, Before: proceed}}}
	if _, err := b.CutOff(t.Context(), storage.CutOff{Epoch: 6}); codeOf(err) != fault.CodeNoCap {
		t.Errorf("without PREEMPT AND ABORT: %v", err)
	}

	for _, getsAPTPL := range []bool{true, false} { // a target without keys does not report APTPL as active
		target := takeovertest.NewTarget(new(core.Epoch))
		target.Volatile = true
		activate := func(context.Context) error {
			target.Volatile = !getsAPTPL || len(target.Keys()) == 0
			return nil
		}
		if _, err := nodeAt(target, "b", activate, 0).CutOff(t.Context(), storage.CutOff{Epoch: 6}); (err == nil) != getsAPTPL {
			t.Errorf("APTPL after the registration: %t; %v", getsAPTPL, err)
		}
	}
}

// Without reservations, a start still needs its lease and the newest epoch (I2, I4).
func TestLUNWithoutReservations(t *testing.T) {
	target := heldByA(t)
	target.Forget()
	target.Bare = true
	b := nodeAt(target, "b", proceed, 0)
	stopped := errors.New("stopped")
	if err := b.Take(t.Context(), storage.CutOff{Epoch: 6}, func(context.Context) error { return stopped }); !errors.Is(err, stopped) || *target.Epoch != 5 {
		t.Errorf("without a lease: %v, epoch %d", err, *target.Epoch)
	}
	if err := b.Take(t.Context(), storage.CutOff{Epoch: 4}, proceed); codeOf(err) != fault.CodeEpochAhead || *target.Epoch != 5 {
		t.Errorf("with an older epoch: %v, epoch %d", err, *target.Epoch)
	}
}

// readOnly fails each write of the first block.
type readOnly struct{ takeover.Unit }

func (readOnly) SetEpoch(context.Context, core.Epoch) error { return errPathDown }

// A rejoin leaves the first block alone, because a job of the holder may be changing it.
func TestLUNRejoinWritesNothing(t *testing.T) {
	a := nodeAt(heldByA(t), "a", proceed, 0, 1)
	a.Unit = readOnly{a.Unit}
	must(t, a.Rejoin(t.Context(), keyOfA))
}

// A key that disappears between the check and its preemption is no error, and is not reported as preempted.
func TestLUNKeyDisappears(t *testing.T) {
	const preemption = 9 // after three checks of two commands each, the registration and a test for the abort
	target := heldByA(t)
	leaves := interruption{at: preemption, action: func() error { register(t, target, "a", 0); return nil }}
	did, err := nodeAt(target, "b", leaves.before, 0).CutOff(t.Context(), storage.CutOff{Epoch: 6})
	if err != nil || len(did.Preempted) > 0 || writes(target, "a") {
		t.Errorf("%+v, %v, and the target is %+v", did, err, *target)
	}
}

// A node whose key was removed gives up at once. One that finds other keys again and again gives up in the end.
func TestLUNGivesUp(t *testing.T) {
	const afterRegistration = 4
	target := heldByA(t)
	removal := interruption{at: afterRegistration, action: func() error { register(t, target, "b", 0); return nil }}
	err := nodeAt(target, "b", removal.before, 0).Take(t.Context(), storage.CutOff{Epoch: 6}, proceed)
	if err == nil || !strings.Contains(err.Error(), "has removed the key") {
		t.Errorf("after the removal of its key: %v", err)
	}

	stubborn := func(context.Context) error { register(t, target, "a", keyOfA); return nil }
	if _, err := nodeAt(target, "b", stubborn, 0).CutOff(t.Context(), storage.CutOff{Epoch: 6}); err == nil {
		t.Error("the old holder has its key again, and the fence counts as a proof")
	}
}

// A claim removes the keys of strangers, whatever they look like, but no later key of its own service (I2).
func TestLUNClaim(t *testing.T) {
	target := heldByA(t)
	register(t, target, "x", strangersKey)
	b := nodeAt(target, "b", proceed, 0)
	if err := b.Borrow(t.Context(), storage.CutOff{Epoch: 6}); codeOf(err) != fault.CodeImageStranger {
		t.Errorf("without a claim: %v", err)
	}
	b.Claim = true
	if err := b.Borrow(t.Context(), storage.CutOff{Epoch: 5}); codeOf(err) != fault.CodeEpochAhead || !writes(target, "a") {
		t.Errorf("a claim at the holder's epoch: %v", err)
	}
	must(t, b.Borrow(t.Context(), storage.CutOff{Epoch: 6}))
	if writes(target, "x") || writes(target, "a") {
		t.Errorf("after the claim the target is %+v", *target)
	}
}

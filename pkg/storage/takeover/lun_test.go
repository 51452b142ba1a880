package takeover_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage"
	"github.com/keepone-ha/keepone/pkg/storage/takeover"
	"github.com/keepone-ha/keepone/pkg/storage/takeover/takeovertest"
)

func proceed(context.Context) error { return nil }

func nodeAt(target *takeovertest.Target, name string, before func(context.Context) error, paths ...int) takeover.LUN {
	return takeover.LUN{Unit: takeovertest.Unit{Target: target, Node: name, Paths: paths, Before: before}, Node: name}
}

func writes(target *takeovertest.Target, name string) bool {
	return target.Takes(name, 0) || target.Takes(name, 1)
}

// heldByA returns a target that a holds at epoch 5, by its first path.
func heldByA(t *testing.T) *takeovertest.Target {
	t.Helper()
	target := takeovertest.NewTarget(new(core.Epoch))
	if err := nodeAt(target, "a", proceed, 0).Take(t.Context(), storage.CutOff{Epoch: 5}, proceed); err != nil {
		t.Fatal(err)
	}
	return target
}

func TestLUNIsAStorage(t *testing.T) {
	takeovertest.RunStorage(t, func(*testing.T) func() takeovertest.Member {
		target, nodes := takeovertest.NewTarget(new(core.Epoch)), 0
		return func() takeovertest.Member {
			nodes++
			name := fmt.Sprint("n", nodes)
			return takeovertest.Member{Storage: nodeAt(target, name, proceed, 0, 1), Write: func() error {
				return map[bool]error{false: takeover.ErrConflict}[writes(target, name)]
			}}
		}
	})
}

// TestLUNInterrupted lets c take the LUN at epoch 7 before each command of a slower node in turn.
func TestLUNInterrupted(t *testing.T) {
	for name, slow := range map[string]func(takeover.LUN) error{
		"b starts":  func(l takeover.LUN) error { return l.Take(t.Context(), storage.CutOff{Epoch: 6}, proceed) },
		"b fences":  func(l takeover.LUN) error { _, err := l.CutOff(t.Context(), storage.CutOff{Epoch: 7}); return err },
		"a rejoins": func(l takeover.LUN) error { return l.Rejoin(t.Context(), takeover.NewKey("", "a", 5, true)) },
	} {
		for at, reached := 0, true; reached; at++ {
			target, commands, node := heldByA(t), 0, name[:1]
			err := slow(nodeAt(target, node, func(ctx context.Context) error {
				if commands++; commands == at+1 {
					if err := nodeAt(target, "c", proceed, 0, 1).Take(ctx, storage.CutOff{Epoch: 7}, proceed); err != nil {
						t.Fatalf("%s, command %d: %v", name, at, err)
					}
				}
				return nil
			}, 0, 1))
			// After an error the slow node has no device that could write.
			if reached = commands > at; reached && (!writes(target, "c") || *target.Epoch != 7 || writes(target, "x") || err == nil && writes(target, node)) {
				t.Errorf("%s, command %d: %v, and the target is %+v at epoch %d", name, at, err, *target, *target.Epoch)
			}
		}
	}
}

func TestLUNRejoin(t *testing.T) {
	own := takeover.NewKey("", "a", 5, true)
	stranger := func(target *takeovertest.Target) {
		_ = nodeAt(target, "x", proceed, 0).Unit.Register(t.Context(), 0xbeef)
	}
	for name, c := range map[string]struct {
		before func(*takeovertest.Target)
		paths  [2]bool
	}{
		"a path is back":            {func(*takeovertest.Target) {}, [2]bool{true, true}},
		"the target has lost keys":  {(*takeovertest.Target).Forget, [2]bool{true, true}},
		"a stranger has registered": {stranger, [2]bool{true, false}},
		"it was cut off": {func(target *takeovertest.Target) {
			_, _ = nodeAt(target, "b", proceed, 0).CutOff(t.Context(), storage.CutOff{Epoch: 6})
		}, [2]bool{}},
	} {
		target := heldByA(t)
		c.before(target)
		if err := nodeAt(target, "a", proceed, 0, 1).Rejoin(t.Context(), own); err != nil || c.paths != [2]bool{target.Takes("a", 0), target.Takes("a", 1)} || writes(target, "y") {
			t.Errorf("%s: %v, %+v", name, err, *target)
		}
	}
}

// A cluster that has lost its newest grant fences the previous holder with the epoch of that grant.
func TestLUNFenceSparesAHolderOfItsOwnEpoch(t *testing.T) {
	target := heldByA(t)
	_, err := nodeAt(target, "b", proceed, 0).CutOff(t.Context(), storage.CutOff{Epoch: 5})
	failure, isFailure := errors.AsType[*fault.Failure](err)
	if !isFailure || failure.Code != fault.CodeEpochAhead || !strings.Contains(failure.Message, "of a later holder, with epoch 5") {
		t.Errorf("the fence returned %v", err)
	}
	if !writes(target, "a") {
		t.Error("the holder was cut off")
	}
}

func TestLUNRefusals(t *testing.T) {
	target := heldByA(t)
	b := nodeAt(target, "b", proceed, 0)
	foreign := storage.CutOff{Epoch: 9, Volume: core.VolumeSpec{Owner: "another/service"}}
	if err := b.Take(t.Context(), foreign, proceed); err == nil || writes(target, "b") {
		t.Errorf("the LUN of another service was taken: %v", err)
	}
	if err := nodeAt(target, "a", proceed, 0).Take(t.Context(), storage.CutOff{Epoch: 4}, proceed); err == nil || b.Take(t.Context(), storage.CutOff{Epoch: 5}, proceed) == nil {
		t.Errorf("a late start has replaced the key of its own node: %v", err)
	}
	if target.Forget(); b.Take(t.Context(), storage.CutOff{Epoch: 4}, proceed) == nil || !writes(target, "a") {
		t.Error("without keys, a lower epoch than that of the first block gets the reservation")
	}
	target.Volatile = true
	if _, err := b.CutOff(t.Context(), storage.CutOff{Epoch: 6}); err == nil {
		t.Error("a reservation that a power cut ends is a proof")
	}
	c := nodeAt(target, "c", proceed, 0)
	if c.Claim = true; c.Borrow(t.Context(), foreign) != nil || writes(target, "b") {
		t.Error("a claim leaves a stranger's key")
	}
}

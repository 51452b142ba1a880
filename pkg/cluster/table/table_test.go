package table

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/keepone-ha/keepone/pkg/core"
)

var counters = Table[int]{Name: "counters"}

// follower is a member that gets refusals as text. before runs once before each proposal.
type follower struct {
	state     core.State
	before    func()
	lost      bool // the answer
	proposals int
}

func (f *follower) Watch() (core.State, <-chan struct{}) { return f.state, nil }

func (f *follower) Propose(_ context.Context, c core.Command) (core.Outcome, error) {
	if f.proposals++; f.before != nil {
		f.before()
	}
	var err error
	switch f.state, err = core.Apply(f.state, core.Entry{Command: c}); {
	case f.lost:
		return core.Unknown, errors.New("the leader was lost")
	case err != nil:
		return core.Refused, fmt.Errorf("refused by n1: %w", err)
	}
	return core.Done, nil
}

func count(s *core.State) (core.Command, error) {
	row, _ := counters.Get(s, "k")
	return counters.Put(s, "k", row.Value+1)
}

func TestCommit(t *testing.T) {
	for name, c := range map[string]struct {
		level, rivals    int // rivals is how often another member comes first
		lost             bool
		outcome          core.Outcome
		proposals, value int
	}{
		"alone":              {core.Level, 0, false, core.Done, 1, 1},
		"no change is lost":  {core.Level, 2, false, core.Done, 3, 3},
		"it gives up":        {core.Level, 100, false, core.Refused, maxAttempts, maxAttempts},
		"an unknown outcome": {core.Level, 0, true, core.Unknown, 1, 1},
		"any other refusal":  {14, 0, false, core.Refused, 1, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &follower{state: core.State{Level: c.level}, lost: c.lost}
			f.before = func() {
				if f.proposals <= c.rivals {
					rival, _ := count(&f.state)
					f.state, _ = core.Apply(f.state, core.Entry{Command: rival})
				}
			}
			outcome, err := Commit(t.Context(), f, count)
			if row, _ := counters.Get(&f.state, "k"); outcome != c.outcome || f.proposals != c.proposals || row.Value != c.value {
				t.Errorf("%s: %v after %d proposals, value %d: %v", name, outcome, f.proposals, row.Value, err)
			}
		})
	}
}

// TestValueOfAnotherType: such a row is not shown, and can be replaced.
func TestValueOfAnotherType(t *testing.T) {
	f := &follower{state: core.State{Level: core.Level}}
	if _, err := f.Propose(t.Context(), core.SetRow{Table: counters.Name, Key: "k", Value: `"one"`}); err != nil {
		t.Fatal(err)
	}
	if _, has := counters.Get(&f.state, "k"); has || len(counters.All(&f.state)) != 0 {
		t.Error("it is shown")
	}
	if _, err := Commit(t.Context(), f, count); err != nil || counters.All(&f.state)["k"].Value != 1 {
		t.Errorf("%v: %+v", err, f.state.Tables)
	}
}

package agent

import (
	"context"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
)

// pausingNode is a testNode whose guard can pause the service.
type pausingNode struct {
	*testNode
	marks release.Marks
}

func (n *pausingNode) AllowPause(release.Record) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.marks.Pausable = true
	return nil
}

func (n *pausingNode) Marks(release.Record) (release.Marks, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.marks, nil
}

func (n *pausingNode) set(marks release.Marks, health error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.marks, n.health = marks, health
}

// adoptOnPausingNode starts an agent for a run that does not respond.
func adoptOnPausingNode(t *testing.T, phase core.Phase, level int, marks release.Marks) (*pausingNode, *Agent) {
	n := &pausingNode{testNode: newTestNode(t, in(phase, 5, 1))}
	n.state.Level = level
	n.runs(5, 1)
	n.set(marks, errAway)
	a := n.agent()
	a.cfg.Node = n
	ctx, cancel := context.WithCancel(t.Context())
	ended := n.work(ctx, a)
	t.Cleanup(func() { cancel(); <-ended })
	time.Sleep(probing / 2)
	return n, a
}

func TestWhichRunsMayBePaused(t *testing.T) {
	for _, c := range []struct {
		phase core.Phase
		level int
		want  bool
	}{
		{core.PhaseRunning, core.OldestLevel, true},
		{core.PhaseRunning, core.OldestLevel - 1, false},
		{core.PhaseStarting, core.OldestLevel, false},
	} {
		bubble(t, func(t *testing.T) {
			n, _ := adoptOnPausingNode(t, c.phase, c.level, release.Marks{})
			if marks, _ := n.Marks(release.Record{}); marks.Pausable != c.want {
				t.Errorf("%+v: pausable is %t", c, marks.Pausable)
			}
		})
	}
}

func TestPauseFailsNoProbe(t *testing.T) {
	bubble(t, func(t *testing.T) {
		n, a := adoptOnPausingNode(t, core.PhaseRunning, core.OldestLevel, release.Marks{Paused: true})
		for _, wait := range []time.Duration{0, core.MaxPause} {
			time.Sleep(wait)
			if why, isKnown := a.ProbeFailure(one); why != "" || !isKnown {
				t.Errorf("Pacemaker's monitor gets %q, %t", why, isKnown)
			}
		}
		absent(t, n.events(), "announce")
		n.set(release.Marks{ResumedAt: time.Hour}, nil)
		time.Sleep(2 * pausePoll)
		wantSaid(t, n.events(), "announce")
		absent(t, n.events(), "run failed")
	})
}

func TestPauseWithoutAGuardEnds(t *testing.T) {
	bubble(t, func(t *testing.T) {
		n, _ := adoptOnPausingNode(t, core.PhaseRunning, core.OldestLevel, release.Marks{Paused: true})
		time.Sleep(pauseTimeout + pausePoll + 3*probing)
		if g := n.grant(); g.Phase != core.PhaseFailed {
			t.Errorf("the grant is %s", g.Phase)
		}
	})
}

package agent

import (
	"context"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

var dpkg = core.Work{Kind: core.WorkProgram, Name: "dpkg"}

// attendedNode is a node with a front-end that does not respond.
type attendedNode struct {
	*testNode
	found core.Work // in the container
	agent *Agent
}

// attend starts the agent of the node, which runs until the test ends.
func attend(b *testNode, level int, found core.Work) (n *attendedNode, stop func()) {
	b.state.Level, b.health = level, errAway
	b.state.Spec.Services[0].Probes[0].Kind = "opennebula"
	n = &attendedNode{testNode: b, found: found, agent: b.agent()}
	n.agent.cfg.FindWork = func(context.Context, core.ServiceName) core.Work {
		b.mu.Lock()
		defer b.mu.Unlock()
		return n.found
	}
	ctx, cancel := context.WithCancel(b.t.Context())
	ended := b.work(ctx, n.agent)
	return n, func() {
		cancel()
		<-ended
	}
}

func (n *attendedNode) locked(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
}

func (n *attendedNode) wantAfter(d time.Duration, phase core.Phase, wait core.RepairWait) {
	n.t.Helper()
	time.Sleep(d)
	if g := n.grant(); g == nil || g.Phase != phase || g.Wait != wait {
		n.t.Errorf("got the grant %+v, want %s with %+v", g, phase, wait)
	}
}

func runningNode(t *testing.T) *testNode {
	b := newTestNode(t, in(core.PhaseRunning, 5, 1))
	b.runs(5, 1)
	return b
}

func TestWorkIsReportedUntilAStartTimeoutAfterItsEnd(t *testing.T) {
	bubble(t, func(t *testing.T) {
		n, stop := attend(runningNode(t), core.Level, dpkg)
		defer stop()
		n.wantAfter(time.Minute, core.PhaseFailed, core.RepairWait{Work: dpkg})
		n.locked(func() { n.found = core.Work{Kind: core.WorkStoppedUnit} }) // between two commands
		n.wantAfter(starting/2, core.PhaseFailed, core.RepairWait{Work: dpkg})
		n.locked(func() { n.found = core.Work{} })
		n.wantAfter(starting, core.PhaseFailed, core.RepairWait{})
	})
}

func TestStartTimeoutKeepsTheContainer(t *testing.T) {
	bubble(t, func(t *testing.T) {
		n, stop := attend(newTestNode(t, starts(5)), core.Level, core.Work{})
		defer stop()
		n.wantAfter(2*starting, core.PhaseFailed, core.RepairWait{StartTimedOut: true})
		absent(t, n.events(), "stop")
		n.locked(func() { n.health = nil })
		n.wantAfter(2*probing, core.PhaseRunning, core.RepairWait{})
	})
}

func TestExitEndsTheWait(t *testing.T) {
	bubble(t, func(t *testing.T) {
		n, stop := attend(runningNode(t), core.Level, dpkg)
		defer stop()
		n.wantAfter(time.Minute, core.PhaseFailed, core.RepairWait{Work: dpkg})
		n.change(func(h *LocalService) { h.Facts.InitAlive = false })
		n.agent.Recheck(one)
		n.wantAfter(10*time.Second, core.PhaseFailed, core.RepairWait{})
	})
}

func TestNewDaemonContinuesTheWait(t *testing.T) {
	bubble(t, func(t *testing.T) {
		g := in(core.PhaseFailed, 5, 1)
		g.Wait.Work = dpkg
		b := newTestNode(t, g)
		b.runs(5, 1)
		n, stop := attend(b, core.Level, core.Work{})
		defer stop()
		n.wantAfter(starting/2, core.PhaseFailed, g.Wait)
		n.wantAfter(starting, core.PhaseFailed, core.RepairWait{})
	})
}

func TestHolderWaitsForWorkUnderPacemaker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		b := runningNode(t)
		b.state.Spec.Manager = core.ManagerPacemaker
		work := core.Work{Kind: core.WorkStoppedUnit, Name: "opennebula.service"}
		n, stop := attend(b, core.Level, work)
		defer stop()
		n.wantAfter(work.Timeout()+probing/2, core.PhaseRunning, core.RepairWait{})
		failing := n.agent.Probes()[one]
		if why, _ := n.agent.ProbeFailure(one); why != "" || len(failing) != 1 || failing[0].WaitsForWork != work {
			t.Errorf("during the work the failure is %q, and the probes are %+v", why, failing)
		}
		time.Sleep(4 * probing)
		if why, _ := n.agent.ProbeFailure(one); why == "" && n.grant().Phase == core.PhaseRunning {
			t.Error("the wait does not end")
		}
	})
}

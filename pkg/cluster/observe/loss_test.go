package observe

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/boottime"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// withLostNode returns a State with a third node c, which has a proof of that kind.
func withLostNode(kind core.ProofKind) core.State {
	s := state()
	s.Nodes["c"] = core.Node{Name: "c", BootID: "c1", State: core.NodeFenced}
	s.Fences = []core.Fence{{Node: "c", BootID: "c1", Proofs: []core.Proof{{Kind: kind, BootID: "c1", At: 1}}}}
	return s
}

func TestSettledSoonerAfterALoss(t *testing.T) {
	const long, short = 60_000 * ms, 5_000 * ms // since this node began to listen
	both := []core.NodeName{"a", "b"}
	for name, c := range map[string]struct {
		state           core.State
		now             boottime.Time
		heard, reported []core.NodeName
		want            bool
	}{
		"all others have reported":     {withLostNode(core.ProofBMCOff), long, both, both, true},
		"a report is missing":          {withLostNode(core.ProofBMCOff), long, both, both[:1], false},
		"another node is silent":       {withLostNode(core.ProofBMCOff), long, both[:1], both, false},
		"the lost node is heard":       {withLostNode(core.ProofBMCOff), long, []core.NodeName{"a", "b", "c"}, both, false},
		"it is only cut off":           {withLostNode(core.ProofStorage), long, both, both, false},
		"the cluster has just started": {withLostNode(core.ProofBMCOff), short, both, both, false},
		"nothing is lost":              {state(), long, both, both, false},
	} {
		o, _ := listening()
		for at := 200 * ms; at <= c.now; at += 200 * ms {
			for _, node := range c.heard {
				o.Heard(guard.Arrival{At: at, Heartbeat: guard.Heartbeat{Node: node, BootID: core.BootID(node + "1")}}, timing)
			}
		}
		o.BeginTerm(1, c.now, timing)
		for _, node := range c.reported {
			o.Reported(node, c.now, core.Report{BootID: core.BootID(node + "1")})
		}
		if got := o.View(c.state, c.now+ms, nil).Settled; got != c.want {
			t.Errorf("%s: settled is %t", name, got)
		}
		o.BeginTerm(2, c.now+reportValidMS, timing)
		if o.View(c.state, c.now+reportValidMS+ms, nil).Settled {
			t.Errorf("%s: the next term is settled without reports", name)
		}
	}
}

const reportValidMS = boottime.Time(reportValid)

// The VMs of a lost node wait until no report lists it as heard.
func TestReportsFollowAProof(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		current, changed := state(), make(chan struct{}, 1)
		var sent []time.Time
		r := Reporter{
			Watch: func() (core.State, <-chan struct{}) {
				mu.Lock()
				defer mu.Unlock()
				return current, changed
			},
			Leader: func() core.NodeName { return "a" },
			Send:   func(context.Context, core.NodeName) { sent = append(sent, time.Now()) },
			Each:   func() {},
		}
		ctx, stop := context.WithTimeout(t.Context(), 10*time.Second)
		defer stop()
		proven := time.Now().Add(time.Second)
		time.AfterFunc(time.Second, func() {
			mu.Lock()
			defer mu.Unlock()
			current = withLostNode(core.ProofBMCOff)
			changed <- struct{}{}
		})
		r.Run(ctx)
		for after := time.Duration(0); after <= timing.HeardWithin(); after += reportAfterProofEvery {
			if !slices.ContainsFunc(sent, proven.Add(after).Equal) {
				t.Errorf("no report was sent %v after the proof", after)
			}
		}
		if len(sent) > 25 {
			t.Errorf("%d reports were sent within 10 s", len(sent))
		}
	})
}

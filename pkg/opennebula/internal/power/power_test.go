package power

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// stoppedClock is a Cluster that only tells the time.
type stoppedClock struct {
	Cluster
	now core.Time
}

func (c stoppedClock) Now() core.Time { return c.now }

func TestOnlyAProofIsOff(t *testing.T) {
	proof := core.Proof{Kind: core.ProofBMCOff, BootID: "b", At: 5}
	for name, c := range map[string]struct {
		proof core.Proof
		state core.NodeState
		view  core.NodeView
		off   bool
	}{
		"proven":            {proof, core.NodeFenced, core.NodeView{Live: core.LiveSuspect}, true},
		"silent":            {core.Proof{}, core.NodeDown, core.NodeView{Live: core.LiveDown}, false},
		"storage":           {core.Proof{Kind: core.ProofStorage, BootID: "b"}, core.NodeDown, core.NodeView{Live: core.LiveDown}, false},
		"heard again":       {proof, core.NodeFenced, core.NodeView{Live: core.LiveOnline, BootID: "b"}, false},
		"the leader is new": {proof, core.NodeFenced, core.NodeView{}, false},
	} {
		state := core.State{Nodes: map[core.NodeName]core.Node{"n1": {BootID: "b", State: c.state}}, Fences: []core.Fence{{BootID: "b", Proofs: []core.Proof{c.proof}}}}
		if m := OfNode(&state, core.View{Nodes: map[core.NodeName]core.NodeView{"n1": c.view}}, "n1", 9); (m.State == Off) != c.off || m.State == Up {
			t.Errorf("%s: %+v", name, m)
		}
	}
}

// bmc is a BMC with a fixed response.
type bmc struct {
	off bool
	err error
}

func (b bmc) IsOff(context.Context, core.NodeName) (bool, error) { return b.off, b.err }

func TestOldProofIsReadAgain(t *testing.T) {
	dead := bmc{err: errors.New("no answer")}
	for name, c := range map[string]struct {
		age  time.Duration
		bmc  bmc
		last offReading
		want State
	}{
		"a new proof":        {age: readAgain, want: Off},
		"off":                {age: time.Minute, bmc: bmc{off: true}, want: Off},
		"on":                 {age: time.Minute, want: Unknown},
		"no answer":          {age: time.Minute, bmc: dead, want: Off},
		"on, then no answer": {age: time.Minute, bmc: dead, last: offReading{at: 2, on: true}, want: Unknown},
	} {
		r := Reader{Cluster: stoppedClock{now: core.Time(1).Add(c.age)}, IsOff: c.bmc.IsOff}
		if m, _ := r.stillOff(t.Context(), Machine{State: Off, OffAt: 1}, c.last); m.State != c.want {
			t.Errorf("%s: %+v", name, m)
		}
	}
}

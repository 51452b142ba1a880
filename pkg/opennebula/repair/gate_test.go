package repair

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/node/sshgate"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

// fakeGate is the SSH gate in a container.
type fakeGate struct {
	mu       sync.Mutex
	mark     string // empty: it is open
	isBroken bool   // its file can't be removed
}

func closeGate(s *Server, mark string) *fakeGate {
	gate := &fakeGate{mark: mark}
	run := s.FrontEnds.Run
	s.FrontEnds.Run = func(ctx context.Context, service core.ServiceName, as oned.User, argv []string, in io.Reader) (int, string, error) {
		if !slices.Contains(argv, sshgate.File) {
			return run(ctx, service, as, argv, in)
		}
		gate.mu.Lock()
		defer gate.mu.Unlock()
		switch {
		case gate.isBroken:
			return 1, "Read-only file system", nil
		case gate.mark != "" && gate.mark != argv[len(argv)-1]:
			return sshgate.ExitOtherMark, "", nil
		}
		gate.mark = ""
		return 0, "", nil
	}
	return gate
}

func turnOf(cluster *accesstest.Cluster) core.TurnedBack {
	return cluster.State().Services["one"].TurnedBack
}

func TestGateOpensWhenTheComparisonAgrees(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, cluster, _, vms := rolledBackCloud(t)
		gate := closeGate(s, sshgate.Mark(turnOf(cluster)))
		vms.set("n2", 1)
		keep(t, s, time.Minute)
		if gate.mark == "" {
			t.Fatal("the gate is open while a VM runs on another host")
		}
		vms.set("n2")
		gate.isBroken = true
		keep(t, s, time.Minute)
		if !turnOf(cluster).Pending() {
			t.Fatal("the comparison is finished although the gate is closed")
		}
		gate.isBroken = false
		keep(t, s, time.Minute)
		if gate.mark != "" || turnOf(cluster).Pending() {
			t.Errorf("gate %q, %+v", gate.mark, turnOf(cluster))
		}
	})
}

func TestClosedGateWithoutAPendingComparison(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*core.TurnedBack)
		wantOpen bool
	}{
		"a crash has undone the removal of its file": {func(turn *core.TurnedBack) { turn.Compared = true }, true},
		"keepone recover has lost the rollback":      {func(turn *core.TurnedBack) { *turn = core.TurnedBack{} }, false},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			s, cluster, _, _ := rolledBackCloud(t)
			gate := closeGate(s, sshgate.Mark(turnOf(cluster)))
			cluster.Change(func(state *core.State) {
				service := state.Services["one"]
				c.change(&service.TurnedBack)
				state.Services = map[core.ServiceName]core.Service{"one": service}
			})
			keep(t, s, time.Minute)
			if (gate.mark == "") != c.wantOpen || turnOf(cluster).Pending() == c.wantOpen {
				t.Errorf("gate %q, %+v", gate.mark, turnOf(cluster))
			}
		})
	}
}

package app

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/guard"
)

// TestFollowKeepsNewerFiles starts the loop several times on the same files, as successive daemons do.
func TestFollowKeepsNewerFiles(t *testing.T) {
	a := started(t, initiated(t))
	a.Stop()
	base := a.replica.State()
	stateOf := func(version uint64, nodes map[core.NodeName]core.Node) core.State {
		s := base
		s.Nodes = nodes
		s.Document.Version = version
		s.Spec.Timing.Lease = time.Duration(version) * time.Second
		return s
	}
	for _, step := range []struct {
		name      string
		boots     bool
		state     core.State
		catchesUp bool
		want      string
	}{
		{name: "first daemon", state: stateOf(5, base.Nodes), catchesUp: true, want: "document 5, peers 1, lease 5s"},
		{name: "old snapshot", state: stateOf(4, nil), want: "document 5, peers 1, lease 5s"},
		{name: "same document, before the join", state: stateOf(5, nil), want: "document 5, peers 1, lease 5s"},
		{name: "newer document", state: stateOf(6, base.Nodes), want: "document 6, peers 1, lease 5s"},
		{name: "old snapshot after a boot", boots: true, state: stateOf(4, base.Nodes), want: "document 6, peers 1, lease 4s"},
		{name: "current State", state: stateOf(3, base.Nodes), catchesUp: true, want: "document 3, peers 1, lease 3s"},
	} {
		if step.boots {
			if err := guard.RemoveState(a.file.RunDir); err != nil {
				t.Fatal(err)
			}
		}
		followState(t, a, step.state, step.catchesUp)
		conf, err := guard.ReadConf(a.file.RunDir)
		if err != nil {
			t.Fatal(err)
		}
		settings, err := fence.LoadSettings(a.file.DataDir)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("document %d, peers %d, lease %s", settings.Version, len(conf.Peers), conf.Lease); got != step.want {
			t.Errorf("%s: %s, expected %s", step.name, got, step.want)
		}
	}
}

// followState runs the loop of a new daemon whose State never changes. With catchesUp, the daemon becomes current
// after it has read that State once.
func followState(t *testing.T, a *App, state core.State, catchesUp bool) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	a.current = make(chan struct{})
	newGuardLink(a).follow(ctx, func() (core.State, <-chan struct{}) {
		if catchesUp {
			close(a.current)
			catchesUp = false
		} else {
			stop() // after this round
		}
		return state, nil
	})
	a.wait.Wait()
}

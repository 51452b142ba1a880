package app

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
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
		s.Spec.Timing.Heartbeat = s.Spec.Timing.Lease / 10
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
		if want := conf.Lease / 10; conf.Heartbeat != want {
			t.Errorf("%s: heartbeat %s, expected %s", step.name, conf.Heartbeat, want)
		}
	}
}

// TestFollowWithoutSavedVersion starts daemons without the fencing settings, the only file that has the document's version.
func TestFollowWithoutSavedVersion(t *testing.T) {
	a := started(t, initiated(t))
	a.Stop()
	stateAt := func(address string) core.State {
		s := a.replica.State()
		s.Spec.Nodes = []core.NodeSpec{{Name: a.file.Name, Links: []netip.Addr{netip.MustParseAddr(address)}}}
		return s
	}
	const saved, other = "127.0.0.2", "127.0.0.3"
	for _, c := range []struct {
		name         string
		address      string
		elects       core.NodeName
		wantAddress  string
		wantSettings bool
	}{
		{name: "same addresses", address: saved, wantAddress: saved, wantSettings: true},
		{name: "other addresses", address: other, wantAddress: saved},
		{name: "other addresses, then a leader", address: other, elects: "n2", wantAddress: other, wantSettings: true},
	} {
		followState(t, a, stateAt(saved), true)
		if err := os.Remove(filepath.Join(a.file.DataDir, fence.SettingsFile)); err != nil {
			t.Fatal(err)
		}
		followElection(t, a, stateAt(c.address), c.elects)
		addresses, err := os.ReadFile(filepath.Join(a.file.DataDir, "peers.json"))
		if want := fmt.Sprintf("{%q:[%q]}", a.file.Name, c.wantAddress); err != nil || string(addresses) != want {
			t.Errorf("%s: saved addresses %s (%v), expected %s", c.name, addresses, err, want)
		}
		if _, err := fence.LoadSettings(a.file.DataDir); (err == nil) != c.wantSettings {
			t.Errorf("%s: fencing settings: error %v, expected to exist: %t", c.name, err, c.wantSettings)
		}
	}
}

// followElection runs the loop of a new daemon that never becomes current. Its first round has no leader. If elects is
// set, that node leads in a second round.
func followElection(t *testing.T, a *App, state core.State, elects core.NodeName) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Second)
	defer stop()
	a.current = make(chan struct{})
	var leader, next core.NodeName
	watch := func() (core.State, <-chan struct{}) {
		leader, next = next, elects
		if leader == elects {
			stop() // after this round
		}
		return state, nil
	}
	newGuardLink(a).follow(ctx, watch, func() core.NodeName { return leader })
	a.wait.Wait()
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
	}, func() core.NodeName { return "" })
	a.wait.Wait()
}

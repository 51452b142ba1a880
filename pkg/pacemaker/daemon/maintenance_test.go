package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/crm"
)

// maintained is a cluster of a, b and c that a leads, and Pacemaker's maintenance-mode.
type maintained struct {
	state   core.State
	changed chan struct{}
	did     []string
	fails   error  // of Set
	settles func() // called by Settle
}

func newMaintained() *maintained {
	m := &maintained{changed: make(chan struct{}), settles: func() {}}
	m.state.Nodes = map[core.NodeName]core.Node{}
	for _, name := range []core.NodeName{"a", "b", "c"} {
		m.state.Nodes[name] = core.Node{Name: name, State: core.NodeOnline}
	}
	return m
}

func (m *maintained) State() core.State                    { return m.state }
func (m *maintained) Watch() (core.State, <-chan struct{}) { return m.state, m.changed }
func (*maintained) Leader() core.NodeName                  { return "a" }
func (m *maintained) Settle(context.Context) error         { m.settles(); return nil }
func (m *maintained) Set(_ context.Context, on bool) error {
	m.did = append(m.did, fmt.Sprint(on))
	return m.fails
}

func (m *maintained) commit(context.Context, core.Command) error {
	m.did = append(m.did, "committed")
	m.state.Maintenance.ManagerSuspended = false
	return nil
}

// become changes State.
func (m *maintained) become(now core.Maintenance) {
	m.state.Maintenance = now
	before := m.changed
	m.changed = make(chan struct{})
	close(before)
	synctest.Wait()
}

func (m *maintained) maintenance(self core.NodeName) *Maintenance {
	return NewMaintenance(Maintenance{Self: self, Replica: m, Mode: m, Commit: m.commit, Log: slog.New(slog.DiscardHandler)})
}

// TestMaintenanceMode: the leader sets maintenance-mode and ends it, until Pacemaker has accepted
// it. The next leader continues.
func TestMaintenanceMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMaintained()
		expect := func(what string, want ...string) {
			t.Helper()
			synctest.Wait()
			if !slices.Equal(m.did, want) {
				t.Errorf("%s: did %q, want %q", what, m.did, want)
			}
			m.did = nil
		}
		ctx, end := context.WithCancel(t.Context())
		go m.maintenance("a").Lead(ctx)
		expect("no maintenance")
		m.become(core.Maintenance{On: true})
		expect("maintenance of a cluster that Pacemaker does not manage")
		m.become(core.Maintenance{On: true, ManagerSuspended: true})
		expect("maintenance begins", "true")
		m.become(core.Maintenance{On: true, ManagerSuspended: true})
		expect("State changes otherwise")
		m.settles = func() { m.state.Maintenance.On = true }
		m.become(core.Maintenance{ManagerSuspended: true})
		expect("the next maintenance begins before maintenance-mode ended")
		m.settles = func() {}
		m.fails = errors.New("no DC")
		m.become(core.Maintenance{ManagerSuspended: true})
		time.Sleep(2*modeRetry + time.Second)
		expect("Pacemaker does not answer", "false", "false", "false")
		end()
		synctest.Wait()
		m.fails = nil
		ctx, end = context.WithCancel(t.Context())
		go m.maintenance("b").Lead(ctx)
		expect("the next leader", "false", "committed")
		end()
		synctest.Wait()
	})
}

// TestMaintenanceModeWaits: a leadership waits for a call of the last one that Pacemaker has not
// answered.
func TestMaintenanceModeWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMaintained()
		m.state.Maintenance = core.Maintenance{ManagerSuspended: true}
		hangs := make(chan struct{})
		m.settles = func() { <-hangs }
		leader := m.maintenance("a")
		ctx, end := context.WithCancel(t.Context())
		go leader.Lead(ctx)
		synctest.Wait()
		end()
		ctx, end = context.WithCancel(t.Context())
		defer end()
		go leader.Lead(ctx)
		synctest.Wait()
		if len(m.did) > 0 {
			t.Errorf("did %q", m.did)
		}
		close(hangs)
		synctest.Wait()
		if !slices.Contains(m.did, "committed") {
			t.Errorf("did %q after Pacemaker answered", m.did)
		}
		end()
		synctest.Wait()
	})
}

// TestSetByAnyMember: if Pacemaker does not run on the leader, any other member's sets
// maintenance-mode.
func TestSetByAnyMember(t *testing.T) {
	stopped, noDC := fmt.Errorf("set maintenance-mode: %w", crm.ErrNotRunning), errors.New("no DC")
	for name, c := range map[string]struct {
		own  error
		far  map[core.NodeName]error
		want []core.NodeName
		ok   bool
	}{
		"it runs here":           {nil, nil, nil, true},
		"it runs without a DC":   {noDC, nil, nil, false},
		"it runs on the third":   {stopped, map[core.NodeName]error{"b": stopped}, []core.NodeName{"b", "c"}, true},
		"it runs on the second":  {stopped, nil, []core.NodeName{"b"}, true},
		"it runs nowhere":        {stopped, map[core.NodeName]error{"b": stopped, "c": stopped}, []core.NodeName{"b", "c"}, false},
		"b runs it without a DC": {stopped, map[core.NodeName]error{"b": noDC}, []core.NodeName{"b", "c"}, true},
	} {
		m := newMaintained()
		m.fails = c.own
		var asked []core.NodeName
		leader := m.maintenance("a")
		leader.Member = func(_ context.Context, node core.NodeName, ask SetMode) error {
			asked = append(asked, node)
			if ask.On {
				t.Errorf("%s: the wrong mode", name)
			}
			return c.far[node]
		}
		if err := leader.set(t.Context(), false); (err == nil) != c.ok || !slices.Equal(asked, c.want) {
			t.Errorf("%s: asked %q, want %q; %v", name, asked, c.want, err)
		}
	}
}

// TestOnlyTheLeaderSets: a member sets maintenance-mode for the leader only.
func TestOnlyTheLeaderSets(t *testing.T) {
	m := newMaintained()
	b := m.maintenance("b")
	if err := b.Serve(t.Context(), "c", SetMode{On: true}); err == nil || !strings.Contains(err.Error(), "c is not the leader") || len(m.did) > 0 {
		t.Errorf("%v, did %q", err, m.did)
	}
	if err := b.Serve(t.Context(), "a", SetMode{On: true}); err != nil || !slices.Equal(m.did, []string{"true"}) {
		t.Errorf("%v, did %q", err, m.did)
	}
}

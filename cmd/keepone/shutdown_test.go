package main

import (
	"context"
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/console"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/release"
	"github.com/keepone-ha/keepone/pkg/status"
)

// TestShutdownUnitTimeout: systemd must wait longer than a stop can take.
func TestShutdownUnitTimeout(t *testing.T) {
	text, err := os.ReadFile("../../packaging/systemd/keepone-shutdown.service")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`(?m)^TimeoutStopSec=(\d+)$`).FindSubmatch(text)
	if m == nil {
		t.Fatal("the unit has no TimeoutStopSec in seconds")
	}
	patience, err := time.ParseDuration(string(m[1]) + "s")
	if err != nil {
		t.Fatal(err)
	}
	if patience <= shutdownTimeout {
		t.Errorf("systemd waits for %s, and this node for the others for %s", patience, shutdownTimeout)
	}
	const stopLimit = 2 * time.Minute // as the unit's comment says
	if need := (release.Options{ShutdownTimeout: stopLimit}).MaxStopTime() + releaseTimeout; patience <= need {
		t.Errorf("systemd waits for %s, the stop may take %s", patience, need)
	}
}

func TestHasGrant(t *testing.T) {
	records := []release.Record{{Service: "front", BootID: "boot/a"}}
	for name, tt := range map[string]struct {
		grant *core.Grant
		want  bool
	}{
		"vacated":           {nil, false},
		"still ours":        {&core.Grant{Node: "a", BootID: "boot/a"}, true},
		"another node's":    {&core.Grant{Node: "b", BootID: "boot/b"}, false},
		"an earlier boot's": {&core.Grant{Node: "a", BootID: "boot/old"}, false},
	} {
		state := core.State{Services: map[core.ServiceName]core.Service{"front": {Grant: tt.grant}}}
		if got := hasGrant(state, records); got != tt.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}

// TestShutdownUnitOrder: the storage must stop after the services that use it.
func TestShutdownUnitOrder(t *testing.T) {
	text, err := os.ReadFile("../../packaging/systemd/keepone-shutdown.service")
	if err != nil {
		t.Fatal(err)
	}
	for _, unit := range []string{
		"ceph.target", "rbdmap.service", "snap.microceph.mon.service", "snap.microceph.osd.service",
		"open-iscsi.service", "iscsid.service", "multipathd.service",
	} {
		if !regexp.MustCompile(`(?m)^After=(.* )?` + regexp.QuoteMeta(unit) + `( |$)`).Match(text) {
			t.Errorf("the unit is not ordered after %s", unit)
		}
	}
}

// TestWaitForHolders: node c shuts down. It waits only if other nodes do so too and a service has
// not stopped there.
func TestWaitForHolders(t *testing.T) {
	type silent = map[core.NodeName]time.Duration
	for name, tt := range map[string]struct {
		leaving  silent // with the time since the last heartbeat
		holder   core.NodeName
		noQuorum bool
		want     time.Duration
		says     string
	}{
		"reboot of this node alone":                {leaving: silent{"c": 0}, holder: "a"},
		"not announced yet":                        {holder: "a", want: announceTimeout, says: "does not know yet"},
		"not announced yet, and the holder stops":  {leaving: silent{"a": 0}, holder: "a", want: shutdownTimeout, says: "front on a"},
		"all at once":                              {leaving: silent{"a": 0, "b": 0, "c": 0}, holder: "a", want: shutdownTimeout, says: "front on a"},
		"the holder has stopped":                   {leaving: silent{"a": 0, "b": 0, "c": 0}},
		"this node is the holder":                  {leaving: silent{"a": 0, "b": 0, "c": 0}, holder: "c"},
		"the holder may follow":                    {leaving: silent{"b": 0, "c": 0}, holder: "a", want: lateShutdownTimeout, says: "b is shutting down too"},
		"another node is off since a moment":       {leaving: silent{"b": 20 * time.Second, "c": 0}, holder: "a", want: lateShutdownTimeout},
		"another node was shut down some time ago": {leaving: silent{"b": time.Hour, "c": 0}, holder: "a"},
		"the quorum is lost meanwhile":             {leaving: silent{"a": 0, "b": 0, "c": 0}, holder: "a", noQuorum: true, want: noLeaderTimeout},
	} {
		s := api.Snapshot{
			State: core.State{
				Nodes:    map[core.NodeName]core.Node{"a": {Name: "a"}, "b": {Name: "b"}, "c": {Name: "c"}},
				Services: map[core.ServiceName]core.Service{"front": {Name: "front"}},
			},
			Facts: api.Facts{Quorum: !tt.noQuorum, Own: map[core.NodeName]api.Own{}, View: core.View{Settled: true, Nodes: map[core.NodeName]core.NodeView{}}},
		}
		if tt.holder != "" {
			s.State.Services["front"] = core.Service{Name: "front", Grant: &core.Grant{Node: tt.holder}}
		}
		for node, silence := range tt.leaving {
			s.Facts.Own[node] = api.Own{ShuttingDown: true}
			s.Facts.View.Nodes[node] = core.NodeView{Silent: silence}
		}
		got := pendingHolders(s, "c", tt.noQuorum)
		if got.limit != tt.want || (got.reason == "") != (tt.want == 0) || !strings.Contains(got.reason, tt.says) {
			t.Errorf("%s: %+v, want %v", name, got, tt.want)
		}
	}
}

// TestWaitForHoldersWithNewLeader: the leader b has shut down, and its reports are lost. Node c shuts down next,
// and a is the holder.
func TestWaitForHoldersWithNewLeader(t *testing.T) {
	now := core.Time(0).Add(24 * time.Hour)
	announce := func(s *api.Snapshot, node string, ago time.Duration) {
		s.State.Tables[status.ShutdownTable.Name][node] = core.Row{Value: "{}", At: now.Add(-ago)}
	}
	for name, tt := range map[string]struct {
		change func(*api.Snapshot)
		want   time.Duration
	}{
		"the holder may follow": {func(*api.Snapshot) {}, lateShutdownTimeout},
		"the holder stops, and the leader has no reports yet": {func(s *api.Snapshot) {
			announce(s, "a", time.Second)
			s.Facts.View.Settled = false
			s.Facts.Own = nil
		}, shutdownTimeout},
		"b has lost power, long after its last shutdown": {func(s *api.Snapshot) { announce(s, "b", time.Hour) }, 0},
		"b has been off for minutes": {func(s *api.Snapshot) {
			announce(s, "b", 5*time.Minute)
			s.Facts.View.Nodes["b"] = core.NodeView{Silent: 4 * time.Minute}
		}, 0},
		"b has cancelled its shutdown": {func(s *api.Snapshot) {
			s.Facts.View.Nodes["b"] = core.NodeView{Report: &core.Report{}}
		}, 0},
	} {
		s := api.Snapshot{
			State: core.State{
				Nodes:    map[core.NodeName]core.Node{"a": {Name: "a"}, "b": {Name: "b"}, "c": {Name: "c"}},
				Services: map[core.ServiceName]core.Service{"front": {Name: "front", Grant: &core.Grant{Node: "a"}}},
				Tables:   map[core.TableName]map[string]core.Row{status.ShutdownTable.Name: {}},
			},
			Facts: api.Facts{
				Now: now, Quorum: true, Own: map[core.NodeName]api.Own{"c": {ShuttingDown: true}},
				View: core.View{Settled: true, Nodes: map[core.NodeName]core.NodeView{"b": {Silent: 3 * time.Second}}},
			},
		}
		announce(&s, "b", 5*time.Second)
		tt.change(&s)
		if got := pendingHolders(s, "c", false); got.limit != tt.want {
			t.Errorf("%s: %+v, want %v", name, got, tt.want)
		}
	}
}

// hangingDaemon accepts a call and never answers.
type hangingDaemon struct{}

func (hangingDaemon) Call(ctx context.Context, _ string, _ any, _ func(json.RawMessage), _ any) error {
	<-ctx.Done()
	return ctx.Err()
}

// TestShutdownWithHangingDaemon: a keeponed that hangs delays a shutdown by seconds, and never
// beyond the timeout of the unit.
func TestShutdownWithHangingDaemon(t *testing.T) {
	for stopTook, most := range map[time.Duration]time.Duration{0: 10 * time.Second, shutdownTimeout - time.Second: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			began := time.Now()
			waitForHolders(ctx, &console.Console{Daemon: hangingDaemon{}}, "c", began.Add(-stopTook))
			if took := time.Since(began); took > most {
				t.Errorf("after a stop of %s the wait took %s, want at most %s", stopTook, took, most)
			}
		})
	}
}

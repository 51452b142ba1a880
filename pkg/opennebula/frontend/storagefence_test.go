package frontend

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
)

func TestProbeForSignsOfLife(t *testing.T) {
	for name, c := range map[string]struct {
		login       int
		device      error // for this node
		othersReach bool
		want        opennebula.FenceObstacleKind
	}{
		"nothing responds":             {login: sshFailed, device: errBroken},
		"the login works":              {device: errBroken, want: opennebula.FenceSignOfLife},
		"ssh is killed":                {login: killedExit, device: errBroken, want: opennebula.FenceFailed},
		"its BMC responds":             {login: sshFailed, want: opennebula.FenceDeviceResponds},
		"its outlets respond":          {login: sshFailed, device: fence.ErrSupplyOnly, want: opennebula.FenceDeviceResponds},
		"another node reaches its BMC": {login: sshFailed, device: errBroken, othersReach: true, want: opennebula.FenceDeviceResponds},
	} {
		inBubble(t, name, func(t *testing.T) {
			l := newLed(t, core.Level)
			s, others := l.front("b", false, c.device), l.front("a", false, errBroken)
			if c.othersReach {
				others = l.front("a", false, nil)
			}
			s.Call = func(ctx context.Context, node core.NodeName, _ string, request, response any) error {
				called := others
				if node == s.Node {
					called = s
				}
				body, _ := json.Marshal(request)
				answer, err := called.ServeHolder(ctx, s.Node, body)
				body, _ = json.Marshal(answer)
				return errors.Join(err, json.Unmarshal(body, response))
			}
			respondToLogins(s, "kvm7.example.org", func() int { return c.login })
			if got := (witness{s, "one"}).Probe(t.Context(), "kvm7"); got.Kind != c.want {
				t.Errorf("obstacle %+v, want %q", got, c.want)
			}
		})
	}
}

func TestSilenceBeforeAStorageFence(t *testing.T) {
	const after = core.DefaultGuestsAfter
	const now = core.Time(time.Hour)
	state := core.State{
		Level: core.Level, Nodes: map[core.NodeName]core.Node{"a": {BootID: "a1"}, "b": {BootID: "b1"}},
		Tables: map[core.TableName]map[string]core.Row{core.TableHostGuards: {"kvm7": {}}},
	}
	leader := core.View{Hosts: hostViews{"kvm7": {Silent: after}}}
	ofNode := func(seen core.NodeView) bool {
		return judgeSilence(&state, core.View{Nodes: map[core.NodeName]core.NodeView{"a": seen}}, nil, now, storageFenceOf("one", "a", core.Impact{})).Exists()
	}
	ofHost := func(seen core.HostView) bool {
		return judgeSilence(&state, leader, hostViews{"b": seen}, now, storageFenceOf("one", "kvm7", core.Impact{})).Exists()
	}
	for name, c := range map[string]struct{ showsLife, want bool }{
		"a silent node":             {ofNode(core.NodeView{Silent: after}), false},
		"it was heard in between":   {ofNode(core.NodeView{Silent: 3 * time.Second}), true},
		"its daemon reports":        {ofNode(core.NodeView{Silent: after, OnlyReports: true}), true},
		"corosync sees it":          {ofNode(core.NodeView{Silent: after, SignsOfLife: core.SignsOfLife{Corosync: true}}), true},
		"a silent host":             {ofHost(core.HostView{Silent: after, BootID: "k1"}), false},
		"another node has heard it": {ofHost(core.HostView{Silent: time.Second, BootID: "k1"}), true},
		"a node has just started":   {ofHost(core.HostView{Silent: time.Second}), false},
	} {
		if c.showsLife != c.want {
			t.Errorf("%s: shows life: %t", name, c.showsLife)
		}
	}
}

func TestClusterChangesBeforeAStorageFence(t *testing.T) {
	for says, change := range map[string]func(*core.State, *Server){
		"":                 func(*core.State, *Server) {},
		"maintenance mode": func(state *core.State, _ *Server) { state.Maintenance.On = true },
		"has moved":        func(_ *core.State, s *Server) { s.Node = "a" },
		"is false":         func(state *core.State, _ *Server) { state.Spec.Service("one").Guests.NoStorageFence = true },
	} {
		inBubble(t, says, func(t *testing.T) {
			l := newLed(t, core.Level)
			state := l.State()
			setup, _ := opennebula.Setups.Put(&state, "one", opennebula.Setup{Pools: []string{"one"}, StorageFence: true})
			l.Apply(setup)
			state = l.State()
			s := l.front("b", false, nil)
			change(&state, s)
			ofGate := judgeSilence(&state, core.View{}, nil, state.Now, storageFenceOf("one", "kvm7", core.Impact{}))
			if got := cmp.Or((witness{s, "one"}).checkMayFence(&state, core.View{}), ofGate); got.Exists() != (says != "") || !strings.Contains(got.Text(), says) {
				t.Errorf("obstacle %+v", got)
			}
		})
	}
}

// An existing cluster gets the storage fence with its first setup after the upgrade is finalized.
func TestSetupEnablesTheStorageFence(t *testing.T) {
	for _, level := range []int{core.LevelStorageFence - 1, core.LevelStorageFence} {
		inBubble(t, fmt.Sprint(level), func(t *testing.T) {
			m := newInstalledCloud(t)
			m.cloud.cephPool = "vms"
			state := m.Cluster.State()
			old, _ := opennebula.Restarts(&state, "one")
			old.Pools, old.StorageFence = []string{"vms"}, false
			row, _ := opennebula.Setups.Put(&state, "one", old)
			if _, err := m.cluster.Propose(t.Context(), row); err != nil {
				t.Fatal(err)
			}
			m.cluster.Has.Level = level
			done, err := m.setUp(t, opennebula.SetupRequest{})
			state = m.Cluster.State()
			isEnabled := !opennebula.ServiceFenceObstacle(&state, "one").Exists()
			saysSo := strings.Join(done.Did, "") == enabledStorageFence
			if want := level == core.LevelStorageFence; err != nil || isEnabled != want || saysSo != want {
				t.Errorf("enabled: %t, did %q, %v", isEnabled, done.Did, err)
			}
		})
	}
}

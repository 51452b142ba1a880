package hostfence

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/cluster/fence"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/access/accesstest"
)

func TestProbeForSignsOfLife(t *testing.T) {
	for name, c := range map[string]struct {
		login       int
		device      error // for this node
		othersReach bool
		want        opennebula.FenceObstacleKind
	}{
		"nothing responds":             {login: accesstest.SshFailed, device: accesstest.ErrBroken},
		"the login works":              {device: accesstest.ErrBroken, want: opennebula.FenceSignOfLife},
		"ssh is killed":                {login: access.KilledExit, device: accesstest.ErrBroken, want: opennebula.FenceFailed},
		"its BMC responds":             {login: accesstest.SshFailed, want: opennebula.FenceDeviceResponds},
		"its outlets respond":          {login: accesstest.SshFailed, device: fence.ErrSupplyOnly, want: opennebula.FenceDeviceResponds},
		"another node reaches its BMC": {login: accesstest.SshFailed, device: accesstest.ErrBroken, othersReach: true, want: opennebula.FenceDeviceResponds},
	} {
		accesstest.InBubble(t, name, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level)
			s, others := front(l, "b", false, c.device), front(l, "a", false, accesstest.ErrBroken)
			if c.othersReach {
				others = front(l, "a", false, nil)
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
			accesstest.RespondToLogins(s.Daemon, "kvm7.example.org", func() int { return c.login })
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
		accesstest.InBubble(t, says, func(t *testing.T) {
			l := accesstest.NewLed(t, core.Level)
			state := l.State()
			setup, _ := opennebula.Setups.Put(&state, "one", opennebula.Setup{Pools: []string{"one"}, StorageFence: true})
			l.Apply(setup)
			state = l.State()
			s := front(l, "b", false, nil)
			change(&state, s)
			ofGate := judgeSilence(&state, core.View{}, nil, state.Now, storageFenceOf("one", "kvm7", core.Impact{}))
			if got := cmp.Or((witness{s, "one"}).checkMayFence(&state, core.View{}), ofGate); got.Exists() != (says != "") || !strings.Contains(got.Text(), says) {
				t.Errorf("obstacle %+v", got)
			}
		})
	}
}

package observe

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
)

// An idle leader looks rarely, but in time to notice the next silent node.
func TestNextLook(t *testing.T) {
	running := core.Service{Name: "one", Grant: &core.Grant{Phase: core.PhaseRunning}}
	for _, tt := range []struct {
		name    string
		view    core.NodeView
		state   core.NodeState
		service core.Service
		fence   core.FenceState
		want    time.Duration
	}{
		{"at rest", core.NodeView{Live: core.LiveOnline}, core.NodeOnline, running, "", pollIdle},
		{"nearly suspect", core.NodeView{Live: core.LiveOnline, Silent: 900 * time.Millisecond}, core.NodeOnline, running, "", 100 * time.Millisecond},
		{"about to be suspect", core.NodeView{Live: core.LiveOnline, Silent: 999 * time.Millisecond}, core.NodeOnline, running, "", pollBusy},
		{"without a daemon", core.NodeView{Live: core.LiveOnline, DaemonSilent: time.Second}, core.NodeOnline, running, "", pollSilentDaemon},
		{"suspect", core.NodeView{Live: core.LiveSuspect}, core.NodeSuspect, running, "", pollBusy},
		{"not heard yet", core.NodeView{}, core.NodeOnline, running, "", pollBusy},
		{"down, not yet committed", core.NodeView{Live: core.LiveDown}, core.NodeSuspect, running, "", pollBusy},
		{"down for long", core.NodeView{Live: core.LiveDown}, core.NodeDown, running, "", pollIdle},
		{"fenced", core.NodeView{Live: core.LiveDown}, core.NodeFenced, running, "", pollIdle},
		{"starting", core.NodeView{Live: core.LiveOnline}, core.NodeOnline, core.Service{Grant: &core.Grant{Phase: core.PhaseStarting}}, "", pollBusy},
		{"without a grant", core.NodeView{Live: core.LiveOnline}, core.NodeOnline, core.Service{}, "", pollBusy},
		{"stopped", core.NodeView{Live: core.LiveOnline}, core.NodeOnline, core.Service{Stopped: true}, "", pollIdle},
		{"fence to be tried again", core.NodeView{Live: core.LiveDown}, core.NodeDown, running, core.FenceFailed, pollBusy},
		{"fence confirmed", core.NodeView{Live: core.LiveDown}, core.NodeFenced, running, core.FenceConfirmed, pollIdle},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.service.Name = "one"
			state := core.State{
				Spec:     core.Spec{Timing: core.Timing{Suspect: time.Second}, Services: []core.ServiceSpec{{Name: "one"}}},
				Nodes:    map[core.NodeName]core.Node{"b": {Name: "b", State: tt.state}},
				Services: map[core.ServiceName]core.Service{"one": tt.service},
			}
			if tt.fence != "" {
				state.Fences = []core.Fence{{ID: 1, State: tt.fence}}
			}
			got := NextLook(state, core.View{Nodes: map[core.NodeName]core.NodeView{"b": tt.view}})
			if got != tt.want {
				t.Errorf("got %s, want %s", got, tt.want)
			}
			if quiet := Idle(state, core.View{Nodes: map[core.NodeName]core.NodeView{"b": tt.view}}); quiet && (got == pollBusy && tt.view.Silent == 0 || tt.view.Live != core.LiveOnline) {
				t.Error("called quiet")
			}
		})
	}
}

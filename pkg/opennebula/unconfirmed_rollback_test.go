package opennebula

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status"
)

func TestStatusNamesARollbackThatWasNotCarriedOut(t *testing.T) {
	const now = core.Time(time.Hour)
	for name, c := range map[string]struct {
		change func(*core.State, *core.Service)
		want   int
	}{
		"the front-end runs as before": {func(*core.State, *core.Service) {}, 1},
		"it was just announced":        {func(_ *core.State, s *core.Service) { s.TurnedBack.At = now.Add(-time.Second) }, 0},
		"the front-end has restarted":  {func(_ *core.State, s *core.Service) { s.Grant.Epoch++ }, 0},
		"the front-end is stopping":    {func(_ *core.State, s *core.Service) { s.Grant.Phase = core.PhaseReleasing }, 0},
		"the front-end is stopped":     {func(_ *core.State, s *core.Service) { s.Grant = nil }, 0},
		"there was no rollback":        {func(_ *core.State, s *core.Service) { s.TurnedBack = core.TurnedBack{} }, 0},
		"its request is open": {func(state *core.State, s *core.Service) {
			s.Move = &core.Move{Request: 7}
			state.Requests = []core.Request{{ID: 7, Kind: core.RequestRollback, State: core.RequestOpen}}
		}, 0},
	} {
		service := core.Service{
			Name: "one", Grant: &core.Grant{Epoch: 3, Phase: core.PhaseRunning},
			TurnedBack: core.TurnedBack{Cause: core.TurnRollback, At: now.Add(-5 * time.Minute), Epoch: 3},
		}
		state := core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}}
		c.change(&state, &service)
		state.Services = map[core.ServiceName]core.Service{"one": service}
		got := 0
		for _, p := range status.NewStatus(api.Snapshot{State: state, Facts: api.Facts{Now: now}}, []status.Feature{Status}).Problems {
			if p.Kind == KindRollbackNotDone {
				got++
			}
		}
		if got != c.want {
			t.Errorf("%s: %d problems, expected %d", name, got, c.want)
		}
	}
}

func TestStatusNamesTheHostsThatWereLostAfterAnUnfinishedRollback(t *testing.T) {
	const announced, now = core.Time(time.Hour), core.Time(2 * time.Hour)
	state := core.State{
		Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}, Nodes: []core.NodeSpec{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}}},
		Services: map[core.ServiceName]core.Service{"one": {
			Name: "one", Grant: &core.Grant{Epoch: 3, Phase: core.PhaseRunning},
			TurnedBack: core.TurnedBack{Cause: core.TurnRollback, At: announced, Epoch: 3},
		}},
		Machines: map[core.NodeName]core.Machine{"n1": {Booted: announced - 1}, "n2": {Booted: announced + 1}, "n3": {Proof: core.Proof{At: now}}},
	}
	state.Spec.Hosts = []core.HostSpec{{Name: "h1"}, {Name: "h2"}}
	guard, err := Guards.Put(&state, "h1", Guard{Boot: "first"})
	if err != nil {
		t.Fatal(err)
	}
	state.Tables = map[core.TableName]map[string]core.Row{Guards.Name: {"h1": {Value: guard.Value}, "h2": {Value: guard.Value}}}
	view := core.View{Hosts: map[core.NodeName]core.HostView{"h1": {BootID: "first"}, "h2": {BootID: "second"}}}
	problems := status.NewStatus(api.Snapshot{State: state, Facts: api.Facts{Now: now, View: view}}, []status.Feature{Status}).Problems
	namesThem := func(p status.Problem) bool { return strings.Contains(p.Text, "have rebooted since then: n2, n3, h2") }
	if !slices.ContainsFunc(problems, namesThem) {
		t.Errorf("the problems are %+v", problems)
	}
}

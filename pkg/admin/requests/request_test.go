package requests

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/cluster/replica"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// TestAlreadyDone: a refused request succeeds if the cluster is as requested.
func TestAlreadyDone(t *testing.T) {
	state := core.State{
		Nodes:    map[core.NodeName]core.Node{"n1": {Standby: true}, "n2": {}, "n3": {}},
		Services: map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}}},
	}
	on := state
	on.Maintenance.On = true
	for _, c := range []struct {
		state core.State
		ask   api.Request
		want  string // empty: the refusal stands
	}{
		{state, api.Request{Kind: core.RequestUndrain, Node: "n3"}, "n3 is not drained: nothing to do"},
		{state, api.Request{Kind: core.RequestUndrain, Node: "n1"}, ""},
		{state, api.Request{Kind: core.RequestUndrain, Node: "n9"}, ""},
		{state, api.Request{Kind: core.RequestMaintenanceOff}, "Maintenance is off: nothing to do"},
		{on, api.Request{Kind: core.RequestMaintenanceOff}, ""},
		{state, api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "n2"}, "one is on n2: nothing to do"},
		{state, api.Request{Kind: core.RequestSwitchover, Service: "one", Node: "n3"}, ""},
		{state, api.Request{Kind: core.RequestSwitchover, Service: "one"}, ""},
		{state, api.Request{Kind: core.RequestSwitchover, Service: "typo"}, ""},
		{state, api.Request{Kind: core.RequestRestart, Service: "one"}, ""},
	} {
		got, ok := alreadyDone(c.state, c.ask)
		if ok != (c.want != "") || ok && (got.Text != c.want || got.State != core.RequestDone) {
			t.Errorf("%+v: %+v %t, want %q", c.ask, got, ok, c.want)
		}
	}
}

// TestDrainWaitsForTheService: a drain ends when the service answers on another node, not when the
// node is empty.
func TestDrainWaitsForTheService(t *testing.T) {
	for _, c := range []struct {
		name    string
		answers time.Duration // 0: never
		stops   bool
		text    string
		all     bool
		most    time.Duration
	}{
		{"it starts elsewhere", 3 * time.Second, false, "one responds on n2", true, 4 * time.Second},
		{"it starts nowhere", 0, false, "one on n2: starting", false, 3 * time.Minute},
		{"an operator stops it", 0, true, "", true, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			watch := func() (core.State, <-chan struct{}) {
				g := &core.Grant{Node: "n2", Phase: core.PhaseStarting}
				if c.answers > 0 && time.Since(began) >= c.answers {
					g.Phase = core.PhaseRunning
				}
				return core.State{
					Spec:     core.Spec{Services: []core.ServiceSpec{{Name: "one", StartLimit: 2 * time.Minute}}},
					Services: map[core.ServiceName]core.Service{"one": {Grant: g, Stopped: c.stops}},
				}, nil
			}
			var said []string
			r := Request{Request: api.Request{Node: "n1"}, Server: &Server{Cluster: requeststest.Fixed{Watches: watch}}}
			r.Progress = ProgressTo(func(text string) { said = append(said, text) })
			answer, err := r.awaitMoved(t.Context(), api.Answer{State: core.RequestDone}, []core.ServiceName{"one"})
			text, all := answer.Text, answer.State == core.RequestDone
			if err != nil || all != c.all || !strings.Contains(text, c.text) || time.Since(began) > c.most {
				t.Errorf("%s: %q %t after %s: %v", c.name, text, all, time.Since(began), err)
			}
			if !c.stops && len(said) == 0 {
				t.Errorf("%s: no progress was reported", c.name)
			}
		})
	}
}

func TestRefusal(t *testing.T) {
	applied := &core.ApplyError{Kind: "join", Err: fmt.Errorf("the token has expired: %w", core.ErrRefused)}
	for text, err := range map[string]error{
		"the token has expired":          fmt.Errorf("propose join: %w: %w", replica.ErrRefused, applied),
		"refused by b: no word of apply": errors.New("refused by b: no word of apply"),
		"refused by b: not for n1":       fmt.Errorf("%w by b: not for n1: refused", replica.ErrRefused),
	} {
		if got := rpc.Refusal(err); got != text {
			t.Errorf("%q is worded %q, want %q", err, got, text)
		}
	}
}

// TestDrainNamesQuorumRisk: another node was lost during a drain. The answer says that the drained node
// must stay up.
func TestDrainNamesQuorumRisk(t *testing.T) {
	cluster := requeststest.Answering{OneMember: &requeststest.OneMember{}, Committed: &[]core.AddRequest{}}
	s := &Server{Node: "n1", Cluster: cluster, Token: func() string { return "t" }}
	up := core.NodeView{Live: core.LiveOnline, Report: &core.Report{}}
	view := core.View{Self: "n1", Settled: true, Voters: []core.NodeName{"n1", "n2", "n3"}, Nodes: map[core.NodeName]core.NodeView{"n1": up, "n2": up, "n3": up}}
	s.Facts = func(context.Context) api.Facts { return api.Facts{View: view} }
	for _, risk := range []string{"", "n3 is unavailable"} {
		answer, err := s.Do(t.Context(), Caller{Name: "root"}, api.Request{Kind: core.RequestDrain, Node: "n2"}, func(any) error { return nil })
		if err != nil || answer.State != core.RequestDone || strings.Contains(answer.Text, "no quorum") != (risk != "") || !strings.Contains(answer.Text, risk) {
			t.Errorf("%q: %+v, %v", risk, answer, err)
		}
		view.Nodes["n3"] = core.NodeView{Live: core.LiveDown}
	}
}

// TestReadersChangeNothing: a source that forgets to check its caller is refused here.
func TestReadersChangeNothing(t *testing.T) {
	s := &Server{}
	Handle(s, "added", rpc.AccessChange, func(context.Context, Caller, struct{}, func(any) error) (int, error) { return 1, nil })
	for _, method := range []string{api.MethodRequest, api.MethodConfigApply, api.MethodToken, api.MethodLeave, "added", "typo"} {
		_, err := s.Serve(t.Context(), Caller{Name: "viewer", Access: rpc.AccessRead}, method, []byte("{}"), nil)
		if rpc.CodeOf(err) != rpc.CodeRefused {
			t.Errorf("%s: %v", method, err)
		}
	}
}

// TestStartWithoutLeader: a daemon that finds no leader waits for a current State only once, and not for long.
func TestStartWithoutLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{Node: "n1", Cluster: &requeststest.OneMember{}, Started: time.Now(), Current: make(chan struct{})}
		Handle(s, "new", rpc.AccessChange, func(context.Context, Caller, struct{}, func(any) error) (struct{}, error) {
			return struct{}{}, &rpc.Error{Code: rpc.CodeNoQuorum}
		})
		for range 2 {
			if _, err := s.Serve(t.Context(), Caller{Access: rpc.AccessChange}, "new", []byte("{}"), nil); rpc.CodeOf(err) != rpc.CodeNoQuorum {
				t.Error(err)
			}
		}
		if waited := time.Since(s.Started); waited != 8*time.Second {
			t.Errorf("it waited for %s", waited)
		}
	})
}

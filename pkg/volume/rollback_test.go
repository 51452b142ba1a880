package volume

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// rollbackCluster answers each request at once.
type rollbackCluster struct{ state *core.State }

func (c rollbackCluster) State() core.State                    { return *c.state }
func (c rollbackCluster) Watch() (core.State, <-chan struct{}) { return *c.state, nil }
func (c rollbackCluster) Leader() core.NodeName                { return "n1" }
func (c rollbackCluster) Now() core.Time                       { return 0 }
func (c rollbackCluster) Propose(_ context.Context, command core.Command) (core.Outcome, error) {
	if r, ok := command.(core.AddRequest); ok {
		c.state.Requests = append(c.state.Requests, core.Request{ID: 7, Kind: r.RequestKind, Token: r.Token, State: core.RequestDone, Answer: "one answers on n2"})
	}
	return core.Done, nil
}

// TestRollBack: the order is in the image before the service is restarted, and the command succeeds
// only if the state before was kept.
func TestRollBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*core.State)
		lost   bool // the next holder did not carry out the order
		want   string
	}{
		"done":             {},
		"not carried out":  {lost: true, want: "its volume was not rolled back"},
		"in maintenance":   {change: func(s *core.State) { s.Maintenance.On = true }, want: "keepone maintenance off"},
		"unknown service":  {change: func(s *core.State) { s.Spec.Services = nil }, want: "no service"},
		"holder is silent": {change: func(s *core.State) { s.Nodes["n2"] = core.Node{State: core.NodeDown} }, want: "keepone fence n2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			state := core.State{
				Level: core.Level, Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}, Nodes: map[core.NodeName]core.Node{},
				Services: map[core.ServiceName]core.Service{"one": {Grant: &core.Grant{Node: "n2", Phase: core.PhaseRunning}}},
			}
			if c.change != nil {
				c.change(&state)
			}
			saved := ""
			s := handled(&Server{Server: &requests.Server{Node: "n1", Cluster: rollbackCluster{&state}, Log: slog.New(slog.DiscardHandler), Token: func() string { return "t" }}})
			s.Jobs.Run = func(_ context.Context, j Job, each func(JobProgress)) error {
				if j.Snapshot.RollBack == "x" && len(state.Requests) == 0 {
					saved = j.Snapshot.Saved
				}
				found := &Snapshots{}
				if !c.lost {
					found.All = []ceph.Snapshot{{Name: saved, Own: true}}
				}
				each(JobProgress{Snapshots: found})
				return nil
			}
			done, err := s.RollBack(t.Context(), requests.Caller{Name: "root", Access: rpc.AccessChange}, "one", "x", func(any) error { return nil })
			if c.want != "" {
				if err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, want %q", err, c.want)
				}
				return
			}
			if err != nil || done.Saved == "" || done.Saved != saved || done.Answer.Text != "one answers on n2" {
				t.Errorf("%+v, %v; the order had %q", done, err, saved)
			}
		})
	}
}

package volume

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
)

type growCluster struct {
	requeststest.Fixed
	events *[]string
}

func (c growCluster) Propose(_ context.Context, command core.Command) (core.Outcome, error) {
	if event, ok := command.(core.AddEvent); ok {
		*c.events = append(*c.events, event.Reason)
	}
	return core.Done, nil
}

// TestGrowVolume: the holder grows its whole volume, and another node only the image.
func TestGrowVolume(t *testing.T) {
	t.Parallel()
	held := func(by core.NodeName) core.Service { return core.Service{Grant: &core.Grant{Node: by}} }
	failed := func(code fault.Code) error { return &fault.Failure{Code: code, Message: "the reason"} }
	for _, c := range []struct {
		name    string
		service core.Service
		request GrowRequest
		fails   error
		want    string // a part of the job, or of the error
		code    rpc.Code
		event   string
	}{
		{"held here", held("n1"), GrowRequest{Size: 2 << 20}, nil, `Run:/run/keepone`, "", "from 1 to 2 MiB, requested by root on n1: done"},
		{"held by no node", core.Service{}, GrowRequest{Size: 2 << 20}, nil, `Run: `, "", "from 1 to 2 MiB, requested by root: done"},
		{"the same size", held("n1"), GrowRequest{Size: 1 << 20}, nil, `Run:/run/keepone`, "", ""},
		{"size 0", held("n1"), GrowRequest{}, nil, "can't have size 0", rpc.CodeRefused, ""},
		{"a lost holder", held("n2"), GrowRequest{Size: 1}, nil, "keepone fence n2", rpc.CodeRefused, ""},
		{"smaller", held("n1"), GrowRequest{Size: 1}, failed(fault.CodeImageLarger), "the reason", rpc.CodeRefused, ""},
		{"no room", held("n1"), GrowRequest{Size: 1}, failed(fault.CodeVolumeFull), "the reason", rpc.CodeRefused, ""},
		{"Ceph away", held("n1"), GrowRequest{Size: 1}, failed(fault.CodeCephAway), "Repeat the command", rpc.CodeInternal, "not completed: the reason"},
		{"helper killed", held("n1"), GrowRequest{Size: 1}, helper.ErrControl, "repeat the command", rpc.CodeUnknown, "not completed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			state := core.State{
				Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}, Services: map[core.ServiceName]core.Service{"one": c.service},
				Nodes: map[core.NodeName]core.Node{"n1": {State: core.NodeOnline}, "n2": {State: core.NodeDown}},
			}
			job, events := "", []string{}
			s := handled(&Server{Server: &requests.Server{Node: "n1", Log: slog.New(slog.DiscardHandler), Token: func() string { return "t" }, Cluster: growCluster{requeststest.Fixed{Has: state}, &events}}})
			s.Go = func(f func(context.Context)) { go f(t.Context()) }
			s.Call = requeststest.CallItself(s.ServeHolder)
			s.Jobs = Jobs{RunDir: "/run/keepone", Run: func(_ context.Context, j Job, each func(JobProgress)) error {
				job = fmt.Sprintf("%+v", *j.Grow)
				if c.fails == nil {
					each(JobProgress{Done: true, Grown: &Grown{Was: 1 << 20, Size: j.Grow.Size}})
				}
				return c.fails
			}}
			c.request.Service = "one"
			grown, err := s.growVolume(t.Context(), requests.Caller{Name: "root"}, c.request, func(any) error { return nil })
			got := job
			if err != nil {
				got = err.Error()
			} else if grown.Size != c.request.Size {
				t.Errorf("%+v", grown)
			}
			if !strings.Contains(got, c.want) || err != nil && rpc.CodeOf(err) != c.code || (err == nil) != (c.code == "") {
				t.Errorf("%q, %v; want %q", got, err, c.want)
			}
			if event := strings.Join(events, "; "); !strings.Contains(event, c.event) || c.event == "" && event != "" {
				t.Errorf("the history has %q, want %q", event, c.event)
			}
		})
	}
}

package volume

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/node/helper"
	"github.com/keepone-ha/keepone/pkg/storage/ceph"
)

// snapshotCluster is a cluster that only takes events.
type snapshotCluster struct {
	requeststest.Fixed
	events []string
}

func (c *snapshotCluster) Propose(_ context.Context, command core.Command) (core.Outcome, error) {
	if event, ok := command.(core.AddEvent); ok {
		c.events = append(c.events, event.Reason)
	}
	return core.Done, nil
}

// TestTakeSnapshot: the file system is frozen on the holder alone, and a failure says whether a
// snapshot may exist.
func TestTakeSnapshot(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		holder  core.NodeName
		down    bool
		request string
		fails   error
		freeze  bool
		want    string // a part of the error
		code    rpc.Code
	}{
		{name: "on the holder", holder: "n1", request: "x", freeze: true},
		{name: "stopped", request: "x"},
		{name: "bad name", request: "-x", want: "can't be the name", code: rpc.CodeRefused},
		{name: "holder is silent", holder: "n2", down: true, request: "x", want: "keepone fence n2", code: rpc.CodeRefused},
		{name: "exists", request: "x", fails: &fault.Failure{Code: fault.CodeSnapshot, Message: "already"}, want: "already", code: rpc.CodeRefused},
		{name: "helper died", request: "x", fails: helper.ErrControl, want: "snapshot list", code: rpc.CodeUnknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			state := core.State{Spec: core.Spec{Services: []core.ServiceSpec{{Name: "one"}}}, Services: map[core.ServiceName]core.Service{"one": {}}}
			if c.holder != "" {
				state.Services["one"] = core.Service{Grant: &core.Grant{Node: c.holder}}
			}
			if c.down {
				state.Nodes = map[core.NodeName]core.Node{c.holder: {State: core.NodeDown}}
			}
			cluster := &snapshotCluster{Fixed: requeststest.Fixed{Has: state}}
			var job *SnapshotJob
			s := handled(&Server{Server: &requests.Server{Node: "n1", Cluster: cluster, Log: slog.New(slog.DiscardHandler), Token: func() string { return "t" }, Go: func(f func(context.Context)) { go f(t.Context()) }}})
			s.Jobs.Run = func(_ context.Context, j Job, each func(JobProgress)) error {
				job = j.Snapshot
				each(JobProgress{Snapshots: &Snapshots{All: []ceph.Snapshot{{Name: "x"}}}})
				return c.fails
			}
			s.Call = requeststest.CallItself(s.ServeHolder)
			taken, err := s.TakeSnapshot(t.Context(), requests.Caller{Name: "root"}, "one", c.request, func(string) {})
			if c.want != "" {
				if err == nil || !strings.Contains(err.Error(), c.want) || rpc.CodeOf(err) != c.code {
					t.Errorf("error %v, code %s", err, rpc.CodeOf(err))
				}
				return
			}
			if err != nil || len(taken.All) != 1 || job.Take != "x" || (job.Freeze != nil) != c.freeze {
				t.Errorf("%+v, %v, job %+v", taken, err, job)
			}
			if len(cluster.events) != 1 || cluster.events[0] != "take snapshot x, requested by root on n1: done" {
				t.Errorf("events %q", cluster.events)
			}
		})
	}
}

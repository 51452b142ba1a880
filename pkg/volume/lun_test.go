package volume

import (
	"context"
	"log/slog"
	"testing"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/admin/requests/requeststest"
	"github.com/keepone-ha/keepone/pkg/core"
)

// I1: the jobs of two nodes on one LUN get different keys.
func TestJobsOnALUNHaveTheirNodesNumber(t *testing.T) {
	state := core.State{Spec: core.Spec{
		Nodes:    []core.NodeSpec{{Name: "kvm09"}, {Name: "kvm82"}},
		Services: []core.ServiceSpec{{Name: "one", Volume: core.VolumeSpec{LUN: core.LUNPrefix + "1", Thin: true}}},
	}}
	for node, want := range map[core.NodeName]int{"kvm09": 1, "kvm82": 2} {
		var events []string
		s := &Server{Server: &requests.Server{
			Node: node, Log: slog.New(slog.DiscardHandler), Token: func() string { return "t" },
			Cluster: growCluster{requeststest.Fixed{Has: state}, &events},
		}}
		s.Go = func(f func(context.Context)) { go f(t.Context()) }
		var jobs []Job
		s.Jobs.Run = func(_ context.Context, job Job, _ func(JobProgress)) error {
			jobs = append(jobs, job)
			return nil
		}
		claim, err := s.volumeJob(CreateRequest{Service: "one", Claim: true})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.runSnapshotJob(t.Context(), "one", SnapshotJob{Remove: "old"}, func(string) {}); err != nil {
			t.Fatal(err)
		}
		if _, err := s.growHere(t.Context(), "root", GrowRequest{Service: "one", Size: 1 << 30}, func(string) {}); err != nil {
			t.Fatal(err)
		}
		jobs = append(jobs, claim)
		if len(jobs) != 3 {
			t.Fatalf("%d jobs", len(jobs))
		}
		for _, job := range jobs {
			if job.NodeNumber != want {
				t.Errorf("a job of %s has the number %d, want %d: %+v", node, job.NodeNumber, want, job)
			}
		}
	}
}

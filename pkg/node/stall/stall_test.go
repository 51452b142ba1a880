package stall

import (
	"testing"
	"time"

	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/status/statustest"
)

// withoutStorage returns a cluster whose holder is a, and in which some nodes can't use the storage.
func withoutStorage(nodes ...core.NodeName) api.Snapshot {
	cluster := statustest.Healthy()
	for _, node := range nodes {
		cluster.Facts.View.Nodes[node].Report.Ready = map[core.ServiceName]core.Ready{"front": {Reason: "Ceph did not respond"}}
	}
	return cluster
}

func TestWhenAStallIsAFailure(t *testing.T) {
	const never = time.Duration(-1)
	type phase struct {
		cluster api.Snapshot
		lasts   time.Duration
	}
	noLeader := withoutStorage("a", "b")
	noLeader.Facts.Quorum = false
	for name, c := range map[string]struct {
		phases []phase
		want   time.Duration
	}{
		"Ceph stalls for every node":     {[]phase{{withoutStorage("a", "b"), time.Hour}}, never},
		"only the holder has lost Ceph":  {[]phase{{withoutStorage("a"), time.Hour}}, AloneTimeout},
		"every check of Ceph passes":     {[]phase{{withoutStorage(), time.Hour}}, UnexplainedTimeout},
		"no leader responds":             {[]phase{{noLeader, time.Hour}}, UnexplainedTimeout},
		"the holder notices it first":    {[]phase{{withoutStorage("a"), 10 * time.Second}, {withoutStorage("a", "b"), time.Hour}}, never},
		"the holder sees its end last":   {[]phase{{withoutStorage("a", "b"), time.Hour}, {withoutStorage("a"), 10 * time.Second}}, never},
		"the volume is last to continue": {[]phase{{withoutStorage("a", "b"), time.Hour}, {withoutStorage(), time.Minute}}, never},
		"Ceph returns for the others":    {[]phase{{withoutStorage("a", "b"), time.Minute}, {withoutStorage("a"), time.Hour}}, time.Minute + AloneTimeout},
	} {
		var s Stall
		got, elapsed := never, time.Duration(0)
		for _, p := range c.phases {
			for end := elapsed + p.lasts; elapsed < end && got == never; elapsed += time.Second {
				if s.IsFailure(p.cluster.State, p.cluster.Facts.LeaderView(), "front", statustest.StartTime.Add(elapsed)) {
					got = elapsed
				}
			}
		}
		if got != c.want {
			t.Errorf("%s: a failure after %s, want %s", name, got, c.want)
		}
	}
}

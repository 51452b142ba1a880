package volume

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/fault"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
)

// Only one node can use the thin pool of a LUN: the holder, or any node while there is none.

const (
	// workSnapshotJob makes the holder change the snapshots of a LUN.
	workSnapshotJob = "snapshot-job"
	// holderTimeout is how long such a change waits for a holder that starts or stops.
	holderTimeout = time.Minute
)

var forLUN = requests.Caller{Name: "another node", Access: rpc.AccessChange}

// needsSnapshots refuses work that a plain volume on a LUN does not allow.
func (s *Server) needsSnapshots(service core.ServiceName, what string) error {
	state := s.Cluster.State()
	if spec := state.Spec.Service(service); spec != nil && !spec.Volume.HasSnapshots() {
		return rpc.Refuse("%s needs Ceph or a thin volume, and %s is on a LUN without `thin = true`: see /usr/share/doc/keepone/how-to/luns.md, Plain or thin", what, service)
	}
	return nil
}

// borrowedEpoch returns the epoch at which a job may take a LUN: the next one, or 0 while a node holds the service.
func borrowedEpoch(svc core.Service) core.Epoch {
	if svc.Grant != nil {
		return 0
	}
	return svc.Epoch + 1
}

// nodeNumber returns this node's position in the cluster document, from 1, for the key of a job on a LUN. It returns
// 0 for a volume in Ceph.
func (s *Server) nodeNumber(state *core.State, volume core.VolumeSpec) int {
	if volume.LUN == "" {
		return 0
	}
	return 1 + slices.IndexFunc(state.Spec.Nodes, func(node core.NodeSpec) bool { return node.Name == s.Node })
}

// mayBackUpLUN refuses a backup that this node can't read.
func (s *Server) mayBackUpLUN(volume core.VolumeSpec, svc core.Service) error {
	switch g := svc.Grant; {
	case !volume.HasSnapshots() && (g != nil || len(svc.LostClients) > 0):
		return rpc.Refuse("a LUN without `thin = true` has no snapshots, so a backup needs a service that has stopped cleanly: `keepone service stop %s` first", svc.Name)
	case volume.Thin && g != nil && g.Node != s.Node:
		return rpc.Refuse("only the holder can read the snapshots of a LUN: run the command on %s", g.Node)
	}
	return nil
}

type routedJob struct {
	Service core.ServiceName
	Job     SnapshotJob
}

// changeOnLUN makes the holder change the snapshots.
func (s *Server) changeOnLUN(ctx context.Context, order routedJob, say func(string)) (Snapshots, error) {
	for began := clock.Now(ctx); ; {
		holder, err := s.HolderOf(order.Service)
		if err != nil {
			return Snapshots{}, err
		}
		var did routedResult
		if holder == "" || holder == s.Node {
			did, err = s.changeHere(ctx, "", order, say)
		} else {
			did, err = requests.Ask[routedResult](ctx, s.Server, forLUN, holder, workSnapshotJob, order, say)
		}
		if err != nil || did.NotHere == "" {
			return did.Snapshots, err
		}
		if clock.Since(ctx, began) > holderTimeout || clock.Pause(ctx, time.Second) != nil {
			return Snapshots{}, rpc.Refuse("%s", did.NotHere)
		}
	}
}

type routedResult struct {
	Snapshots
	NotHere string `json:",omitempty"` // why nothing was done
}

func (s *Server) changeHere(ctx context.Context, _ string, order routedJob, say func(string)) (routedResult, error) {
	did, err := s.runSnapshotJob(ctx, order.Service, order.Job, say)
	if failure := fault.WithCode(err, fault.CodeBusy, fault.CodeEpochAhead); failure != nil {
		return routedResult{NotHere: failure.Message}, nil
	}
	return routedResult{Snapshots: did}, err
}

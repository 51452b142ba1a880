package hostfence

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmports"
)

// WatchPorts disconnects this node's VMs on Ceph while the node is isolated, until ctx is done. It needs no leader.
func (s *Server) WatchPorts(ctx context.Context, hypervisor vmports.Hypervisor, ports vmports.Ports) {
	watcher := vmports.Watcher{Hypervisor: hypervisor, Ports: ports, ReachesNode: s.hearsOtherNode, GuestsAfter: s.ownFenceAfter, Log: s.Log}
	watcher.Run(ctx)
}

func (s *Server) hearsOtherNode(context.Context) bool {
	state := s.Cluster.State()
	view := s.OwnView(state)
	return slices.ContainsFunc(state.NodeNames(), func(name core.NodeName) bool {
		return name != s.Node && view.Nodes[name].Live == core.LiveOnline
	})
}

// ownFenceAfter returns the silence after which this node may get a storage fence, or 0 if it gets none.
func (s *Server) ownFenceAfter() time.Duration {
	state := s.Cluster.State()
	if len(state.Spec.Nodes) < 2 || len(opennebula.Pools(&state)) == 0 {
		return 0
	}
	return storageFenceAfter(&state)
}

// storageFenceAfter returns the shortest guests_after of the front-ends that permit storage fences, or 0 if none does.
func storageFenceAfter(state *core.State) time.Duration {
	var all []time.Duration
	for _, spec := range state.Spec.Services {
		if spec.IsFrontEnd() && !spec.Guests.NoStorageFence {
			all = append(all, state.GuestsAfter(spec.Name))
		}
	}
	if len(all) == 0 || !state.Spec.UsesCeph() {
		return 0
	}
	return slices.Min(all)
}

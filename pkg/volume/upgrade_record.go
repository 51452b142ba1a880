package volume

import (
	"context"

	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
)

// UnfinishedUpgrades has a row for a service from just before the command of its upgrade until the upgrade has
// succeeded or is rolled back. With it the start after an orderly stop finishes an upgrade whose node was switched
// off. Outside of an orderly stop the leader takes over a row whose operation has finished.
var UnfinishedUpgrades = table.Table[UnfinishedUpgrade]{Name: "unfinished-upgrades"}

// UnfinishedUpgrade is a row of UnfinishedUpgrades.
type UnfinishedUpgrade struct {
	Operation    string // token of its core.Operation
	Snapshot     string // contains the volume as it was before the command
	AutoRollback bool   `json:",omitempty"`
	// Applied means that the command has succeeded, and that no start has failed since.
	Applied bool `json:",omitempty"`
	// Reported means that the history contains the failure of the upgrade.
	Reported bool `json:",omitempty"`
	// TakenOver means that the node that ran the upgrade is lost, and that the leader rolls it back.
	TakenOver bool `json:",omitempty"`
}

// recordUpgrade stores the row of an upgrade. Below its level it stores nothing, because an older leader would leave the
// row behind, and a later orderly stop would return to an outdated snapshot.
func (s *Server) recordUpgrade(ctx context.Context, service core.ServiceName, upgrade UnfinishedUpgrade) error {
	if s.Cluster.State().Level < core.LevelUnfinishedUpgrades {
		return nil
	}
	return s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		put, err := UnfinishedUpgrades.Put(state, string(service), upgrade)
		put.Service = service
		return put, err
	})
}

// updateUpgrade changes the row of an upgrade, or removes it if next is nil. It never recreates a row that the leader has
// dealt with. A failure is only logged, because the leader removes the row later.
func (s *Server) updateUpgrade(ctx context.Context, service core.ServiceName, operation string, next *UnfinishedUpgrade) {
	if s.Cluster.State().Level < core.LevelUnfinishedUpgrades {
		return
	}
	err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		row, has := UnfinishedUpgrades.Get(state, string(service))
		switch {
		case !has || row.Value.Operation != operation:
			return nil, nil
		case next == nil:
			return UnfinishedUpgrades.Remove(state, string(service)), nil
		}
		return UnfinishedUpgrades.Put(state, string(service), *next)
	})
	if err != nil {
		s.Log.Warn("the progress of an upgrade was not recorded", "service", string(service), "err", err)
	}
}

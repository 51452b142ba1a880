package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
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
	// Began is when the row was created. A row of 0.5.0 lacks it.
	Began core.Time `json:",omitempty"`
	// Applied means that the command has succeeded, and that no start has failed since.
	Applied bool `json:",omitempty"`
	// Reported means that the history contains the failure of the upgrade.
	Reported bool `json:",omitempty"`
	// TakenOver means that the node that ran the upgrade is lost, and that the leader rolls it back.
	TakenOver bool `json:",omitempty"`
}

// IsAttended reports whether the node that began the upgrade of a service may still work on it.
func (u UnfinishedUpgrade) IsAttended(state *core.State, service core.ServiceName) bool {
	return slices.ContainsFunc(state.RunningOperations(service), func(o core.Operation) bool { return o.Token == u.Operation })
}

// errExpired means that the operation of an upgrade has expired before its command.
var errExpired = errors.New("this node was unreachable since the snapshot: repeat the command")

// recordUpgrade stores the row of an upgrade. I8: it returns errExpired instead of a row that the leader would roll back at once.
func (s *Server) recordUpgrade(ctx context.Context, service core.ServiceName, upgrade UnfinishedUpgrade) error {
	return s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		if !upgrade.IsAttended(state, service) {
			return nil, errExpired
		}
		put, err := UnfinishedUpgrades.Put(state, string(service), upgrade)
		put.Service = service
		return put, err
	})
}

// errTakenOver means that the leader has dealt with an upgrade, because the operation had expired.
var errTakenOver = errors.New("this node was unreachable during the upgrade, so the leader has taken it over: `keepone history` shows whether it was rolled back")

// updateUpgrade changes the row of an upgrade, or removes it if next is nil. It returns errTakenOver, and changes nothing, if the
// leader has dealt with the row. Other failures are logged, and the leader removes the row later.
func (s *Server) updateUpgrade(ctx context.Context, service core.ServiceName, operation string, next *UnfinishedUpgrade) error {
	isTakenOver := false
	err := s.CommitChange(ctx, func(state *core.State) (core.Command, error) {
		row, has := UnfinishedUpgrades.Get(state, string(service))
		isTakenOver = !has || row.Value.Operation != operation || row.Value.TakenOver
		switch {
		case isTakenOver:
			return nil, nil
		case next == nil:
			return UnfinishedUpgrades.Remove(state, string(service)), nil
		}
		return UnfinishedUpgrades.Put(state, string(service), *next)
	})
	if isTakenOver {
		return errTakenOver
	}
	if err != nil {
		s.Log.Warn("the progress of an upgrade was not recorded", "service", string(service), "err", err)
	}
	return err
}

// keepUpgrade changes the row of an upgrade, and retries while the cluster elects a leader. I8: only after it has succeeded may
// this node roll back, because the leader may have rolled back hours ago, while this node hung.
func (s *Server) keepUpgrade(ctx context.Context, service core.ServiceName, record UnfinishedUpgrade) error {
	return retryDuringElection(ctx, func() error { return s.updateUpgrade(ctx, service, record.Operation, &record) })
}

// withdrawUpgrade removes the row of an upgrade whose command was not run. I8: it also does so if the leader has taken the row
// over, because a rollback would undo only what users have done.
func (s *Server) withdrawUpgrade(ctx context.Context, service core.ServiceName, operation string) {
	withdraw := func(state *core.State) (core.Command, error) {
		row, has := UnfinishedUpgrades.Get(state, string(service))
		if !has || row.Value.Operation != operation {
			return nil, nil
		}
		remove := UnfinishedUpgrades.Remove(state, string(service))
		if row.Value.TakenOver {
			remove.EventKind = core.EventVolume
			remove.Service = service
			remove.Reason = fmt.Sprintf("the command of the interrupted upgrade of %s was not run, so no rollback is needed", service)
		}
		return remove, nil
	}
	if err := retryDuringElection(ctx, func() error { return s.CommitChange(ctx, withdraw) }); err != nil {
		s.Log.Warn("an upgrade whose command was not run counts as interrupted", "service", string(service), "err", err)
	}
}

// retryDuringElection repeats a change of an upgrade's row until it succeeds or returns errTakenOver, for up to lostHolderTimeout.
func retryDuringElection(ctx context.Context, change func() error) error {
	for began := clock.Now(ctx); ; {
		err := change()
		if err == nil || errors.Is(err, errTakenOver) || clock.Since(ctx, began) >= lostHolderTimeout {
			return err
		}
		if err := clock.Pause(ctx, time.Second); err != nil {
			return err
		}
	}
}

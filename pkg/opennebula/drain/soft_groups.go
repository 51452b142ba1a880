package drain

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// This file restores the rules of soft VM groups that a restart or a drain has broken.

const (
	// restoreEvery is the pause between two searches for a host. OpenNebula is read only while a rule is broken.
	restoreEvery = 15 * time.Second
	// restoreTimeout limits one search with its migration. restoreAgain is the pause after a migration that has failed.
	restoreTimeout = 30 * time.Minute
	restoreAgain   = 30 * time.Minute
)

// KeepRulesRestored migrates one VM at a time to a host that its soft VM group allows, until ctx is canceled.
func (s *Server) KeepRulesRestored(ctx context.Context) {
	failed := map[core.ServiceName]map[int]time.Time{}
	for clock.Pause(ctx, restoreEvery) == nil {
		state := s.Cluster.State()
		for _, service := range state.ServiceNames() {
			if s.RunningFrontEnds()[service] != s.Node || s.whyHandsOff(&state, service) != "" {
				continue
			}
			if failed[service] == nil {
				failed[service] = map[int]time.Time{}
			}
			if err := s.restoreRule(ctx, &state, service, failed[service]); err != nil {
				s.Log.Debug("restore the rule of a soft VM group", "service", string(service), "err", err)
			}
		}
	}
}

// restoreRule makes at most one migration. failed contains when the last one of each VM has failed.
func (s *Server) restoreRule(ctx context.Context, state *core.State, service core.ServiceName, failed map[int]time.Time) error {
	maps.DeleteFunc(failed, func(_ int, at time.Time) bool { return clock.Since(ctx, at) > restoreAgain })
	marked := opennebula.DisplacedOf(state, service)
	maps.DeleteFunc(marked, func(vm int, d opennebula.Displacement) bool { return !d.BreaksRule || !failed[vm].IsZero() })
	if len(marked) == 0 {
		return nil
	}
	ctx, cancel := clock.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	client, err := s.Client(service)
	if err != nil {
		return err
	}
	targets, breaking, err := restart.RuleTargets(ctx, client, &state.Spec, marked)
	if err != nil {
		return err
	}
	var arrived []int
	for vm, target := range targets {
		if err := migrateAndWait(ctx, client, vm, target); err != nil {
			failed[vm] = clock.Now(ctx)
			s.Log.Warn("a VM still breaks the rule of its soft VM group", "service", string(service), "vm", vm, "host", target.HostName, "err", err)
			continue
		}
		arrived = append(arrived, vm)
		s.noteRepair(ctx, service, fmt.Sprintf("migrated VM %s from %s to %s, to restore the rule of its VM group", target.Name, target.From, target.HostName))
	}
	return s.CommitChange(ctx, opennebula.ChangeDisplaced(service, func(all opennebula.Displacements) {
		for vm, was := range marked {
			switch {
			case all[vm] != was: // it has moved again meanwhile
			case slices.Contains(arrived, vm):
				all.NoteMove(vm, targets[vm].From, targets[vm].HostName, false)
			case !slices.Contains(breaking, vm):
				was.BreaksRule = false
				all[vm] = was
			}
		}
	}))
}

func migrateAndWait(ctx context.Context, client *oned.Client, vm int, target restart.LiveTarget) error {
	if _, err := migrateIfRunning(ctx, client, vm, target); err != nil {
		return err
	}
	for {
		if err := clock.Pause(ctx, vmsEvery); err != nil {
			return err
		}
		isOver, hasArrived, err := migrationResult(ctx, client, vm, target)
		switch {
		case err != nil, hasArrived:
			return err
		case isOver:
			return errors.New("its migration has failed")
		}
	}
}

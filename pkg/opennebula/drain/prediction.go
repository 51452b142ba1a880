package drain

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// This file reports to a roll what a node runs, and which of its VMs can't migrate.

const (
	workAllDomains       = "list-all-domains"             // of any node
	workPredictMigration = "opennebula-predict-migration" // of a holder
)

// predictionTimeout limits a prediction, which reads each VM of the node.
const predictionTimeout = 15 * time.Second

// allDomains is opennebula.MethodDomains.
func (s *Server) allDomains(ctx context.Context, c requests.Caller, node core.NodeName, _ func(any) error) (opennebula.Domains, error) {
	return requests.Ask[opennebula.Domains](ctx, s.Server, c, node, workAllDomains, struct{}{}, func(string) {})
}

func (s *Server) allDomainsHere(ctx context.Context, _ string, _ struct{}, _ func(string)) (opennebula.Domains, error) {
	var ours libvirt.Domains
	foreign, err := s.ListForeign(ctx)
	if err == nil {
		ours, err = s.ListDomains(ctx)
	}
	if errors.Is(err, libvirt.ErrNone) {
		return opennebula.Domains{}, nil
	}
	return opennebula.Domains{VMs: slices.Sorted(maps.Keys(ours)), Foreign: foreign}, err
}

// predictMigration is opennebula.MethodPredictMigration.
func (s *Server) predictMigration(ctx context.Context, c requests.Caller, node core.NodeName, _ func(any) error) (opennebula.Migration, error) {
	state := s.Cluster.State()
	holders := s.RunningFrontEnds()
	var all opennebula.Migration
	for _, spec := range state.Spec.Services {
		if !spec.IsFrontEnd() || state.Services[spec.Name].Stopped {
			continue
		}
		if holders[spec.Name] == "" {
			return opennebula.Migration{}, rpc.Refuse("%s is not running", spec.Name)
		}
		order := vmOrder{Service: spec.Name, Node: node}
		one, err := requests.Ask[opennebula.Migration](ctx, s.Server, c, holders[spec.Name], workPredictMigration, order, func(string) {})
		if err != nil {
			return opennebula.Migration{}, err
		}
		all.Listed = append(all.Listed, one.Listed...)
		all.Unmovable = append(all.Unmovable, one.Unmovable...)
		all.Copied = append(all.Copied, one.Copied...)
	}
	return all, nil
}

func (s *Server) predictMigrationHere(ctx context.Context, _ string, order vmOrder, _ func(string)) (opennebula.Migration, error) {
	ctx, cancel := clock.WithTimeout(ctx, predictionTimeout)
	defer cancel()
	reader, err := s.Cloud(order.Service)
	if err != nil {
		return opennebula.Migration{}, err
	}
	spec := s.Cluster.State().Spec
	predict := restart.PredictMigration
	if s.migratesLive(ctx, order.Service) {
		predict = restart.PredictLiveMigration
	}
	migration, err := predict(ctx, reader, &spec, order.Service, order.Node)
	if err != nil {
		return opennebula.Migration{}, access.Unanswered(order.Service, err)
	}
	return migration, nil
}

// readLiveSetting prints the line that enables live migrations, which is in oned.conf from OpenNebula 7 on.
var readLiveSetting = []string{"grep", "-shE", `^\s*LIVE_RESCHEDS\s*=\s*"?1`, "/etc/one/oned.conf", "/etc/one/sched.conf"}

// migratesLive reports whether the scheduler of a front-end is known to migrate VMs live.
func (s *Server) migratesLive(ctx context.Context, service core.ServiceName) bool {
	_, lines, _ := s.ExecIn(service)(ctx, readLiveSetting)
	return strings.Contains(lines, "LIVE_RESCHEDS")
}

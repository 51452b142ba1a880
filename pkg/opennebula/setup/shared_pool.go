package setup

import (
	"context"
	"fmt"
	"slices"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/api"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
)

// This file checks that no volume is in the pool of a datastore, whose key every hypervisor has.

// workCephPools is the work of a holder for `keepone doctor`.
const workCephPools = "opennebula-ceph-pools"

func (s *Server) cephPoolsHere(ctx context.Context, _ string, service core.ServiceName, _ func(string)) ([]string, error) {
	ctx, cancel := clock.WithTimeout(ctx, poolsTimeout)
	defer cancel()
	client, err := s.Client(service)
	if err != nil {
		return nil, err
	}
	return client.CephPools(ctx)
}

// doctorPools returns a line of `keepone doctor` for each volume in Ceph, if the cluster has a front-end with a login.
func (s *Server) doctorPools(ctx context.Context) []api.Check {
	ctx, cancel := clock.WithTimeout(ctx, usableTimeout)
	defer cancel()
	state := s.Cluster.State()
	if !state.Spec.UsesCeph() {
		return nil
	}
	var pools []string
	var unchecked error
	hasFrontEnd := false
	for _, spec := range state.Spec.Services {
		if _, err := access.LoginProbe(spec); err != nil {
			continue
		}
		hasFrontEnd = true
		found, err := s.datastorePools(ctx, &state, spec.Name)
		if err != nil {
			unchecked = err
			setup, _ := opennebula.Setups.Get(&state, string(spec.Name))
			found = setup.Value.Pools
		}
		pools = append(pools, found...)
	}
	var checks []api.Check
	for _, spec := range state.Spec.Services {
		if hasFrontEnd && spec.Volume.LUN == "" {
			checks = append(checks, checkOwnPool(spec, pools, unchecked))
		}
	}
	return checks
}

// datastorePools queries a front-end for the pools of its datastores.
func (s *Server) datastorePools(ctx context.Context, state *core.State, service core.ServiceName) ([]string, error) {
	holder := s.RunningFrontEnds()[service]
	if holder == "" {
		return nil, fmt.Errorf("%s is not running", service)
	}
	if state.Level < core.LevelSafeDefaults { // the holder may not know the work
		return nil, core.ErrLevel
	}
	return requests.Ask[[]string](ctx, s.Server, requests.Caller{Name: "keepone doctor"}, holder, workCephPools, service, func(string) {})
}

// checkOwnPool compares a volume's pool with those of the datastores. unchecked is why these may be incomplete.
func checkOwnPool(spec core.ServiceSpec, pools []string, unchecked error) api.Check {
	check := api.Check{What: "pool of " + string(spec.Name)}
	switch {
	case slices.Contains(pools, spec.Volume.Pool):
		check.Text = fmt.Sprintf("a datastore of OpenNebula uses the pool %s too, so every hypervisor's key can read and change the volume, "+
			"and thereby become root on the nodes. Move the volume to a pool of its own: see /usr/share/doc/keepone/how-to/ceph.md, "+
			"Move the volume to its own pool", spec.Volume.Pool)
	case unchecked != nil:
		check.OK = true
		check.Note = true
		check.Text = fmt.Sprintf("not compared with the pools of OpenNebula's datastores: %v", unchecked)
	default:
		check.OK = true
		check.Text = "no datastore of OpenNebula uses the pool " + spec.Volume.Pool
	}
	return check
}

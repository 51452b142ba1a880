package vmpower

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/table"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file keeps opennebula.Censuses up to date.

const (
	// The VMs are listed every censusEvery, or after censusFactor times the duration of a listing if that is longer.
	censusEvery  = 10 * time.Second
	censusFactor = 100
	// A change of the cluster shortens that pause to a tenth.
	afterChangeDivisor = 10
	censusTimeout      = 30 * time.Second
)

// KeepCounting lists the VMs of each front-end while it runs on this node, until ctx is canceled.
func (s *Server) KeepCounting(ctx context.Context) {
	counting := tasks{}
	defer counting.stopAll()
	for {
		state, changed := s.Cluster.Watch()
		for _, name := range state.ServiceNames() {
			if key := s.censusKey(&state, name); counting.needsNew(name, key) {
				counting.start(ctx, name, key, func(ctx context.Context) { s.keepCensus(ctx, name) })
			}
		}
		if _, err := clock.Wait(ctx, clock.Ever, changed); err != nil {
			return
		}
	}
}

// censusKey returns a string that changes when a front-end on this node has a new run. It is empty if it needs no census.
func (s *Server) censusKey(state *core.State, service core.ServiceName) string {
	g := state.Services[service].Grant
	if g == nil || g.Node != s.Node || g.Phase != core.PhaseRunning || !opennebula.MayHaveVMs(state, service) {
		return ""
	}
	return fmt.Sprint(g.Epoch, g.Run)
}

// keepCensus lists the VMs of a front-end on this node, until ctx is canceled.
func (s *Server) keepCensus(ctx context.Context, service core.ServiceName) {
	var basis string
	var listed time.Time
	every := censusEvery
	for clock.Pause(ctx, every/afterChangeDivisor) == nil {
		state := s.Cluster.State()
		current := censusBasis(&state, service)
		isDue := current != basis || clock.Since(ctx, listed) >= every
		if !isDue || opennebula.IsRestarting(&state, service, s.Cluster.Now()) {
			continue
		}
		basis, listed = current, clock.Now(ctx)
		took, err := s.takeCensus(ctx, service)
		if err != nil { // the probes report a front-end that does not respond
			s.Log.Debug("the VMs were not listed", "service", string(service), "err", err)
			continue
		}
		every = min(max(censusFactor*took, censusEvery), opennebula.ProtectionInterval)
	}
}

// censusBasis returns a string that changes when keepone learns that VMs have stopped or started.
func censusBasis(state *core.State, service core.ServiceName) string {
	key := string(service)
	return fmt.Sprint(opennebula.ProtectionBasis(state, service), state.Rows(opennebula.CrashedVMs.Name)[key].Version, state.Rows(opennebula.StoppedVMs.Name)[key].Version)
}

// takeCensus stores the VMs if they have changed, and returns how long OpenNebula needed to list them.
func (s *Server) takeCensus(ctx context.Context, service core.ServiceName) (time.Duration, error) {
	ctx, cancel := clock.WithTimeout(ctx, censusTimeout)
	defer cancel()
	cloud, err := s.Cloud(service)
	if err != nil {
		return 0, err
	}
	began := clock.Now(ctx)
	vms, err := cloud.VMs(ctx)
	took := clock.Since(ctx, began)
	if err != nil {
		return took, fmt.Errorf("list the VMs: %w", err)
	}
	slices.SortFunc(vms, func(a, b oned.VM) int { return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.ID, b.ID)) })
	var census opennebula.Census
	for _, vm := range vms {
		census = census.Add(vm, vmstate.OfListed(vm).Condition())
	}
	_, err = table.Commit(ctx, s.RestartCluster(), func(state *core.State) (core.Command, error) {
		return opennebula.PutOfService(state, opennebula.Censuses, service, census, len(census) == 0)
	})
	return took, err
}

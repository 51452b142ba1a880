package repair

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula/reconcile"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
)

// This file reads what the front-end and the hosts show of the operations that may have been interrupted.

// onedRun identifies one run of oned.
type onedRun struct {
	epoch     core.Epoch
	run       int
	restarted time.Time // without its container; zero: it was not
}

// firstOnedStart is how long after the start of its container systemd may start oned for the first time.
const firstOnedStart = 30 * time.Second

// onedRunOf returns the present run of oned in a front-end, and its start by the wall clock.
func (s *Server) onedRunOf(state core.State, service core.ServiceName, now core.Time, wall time.Time) (onedRun, time.Time) {
	var run onedRun
	started := wall.Add(-now.Sub(restart.StartOrdered(state, service)))
	if g := state.Services[service].Grant; g != nil {
		run.epoch, run.run = g.Epoch, g.Run
	}
	if at := s.OnedStarts.Of(service); at.Sub(started) > firstOnedStart {
		run.restarted, started = at, at
	}
	return run, started
}

// inheritance is what a daemon remembers about one run of oned.
type inheritance struct {
	run        onedRun
	operations reconcile.Inherited
}

// inheritedBy returns the operations that were last recorded for a run of oned, or nil.
func (r *repairs) inheritedBy(service core.ServiceName, run onedRun) *reconcile.Inherited {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known, has := r.inherited[service]; has && known.run == run {
		return &known.operations
	}
	return nil
}

func (r *repairs) setInherited(service core.ServiceName, is inheritance) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.inherited == nil {
		r.inherited = map[core.ServiceName]inheritance{}
	}
	r.inherited[service] = is
}

// readJobs adds the backup jobs, the services and the inherited operations to facts that have the VMs.
func (r *repair) readJobs(ctx context.Context, f *reconcile.Facts, run onedRun) error {
	var err error
	if f.Jobs, err = r.client.BackupJobs(ctx); err != nil {
		return err
	}
	earlier := r.server.repairs.inheritedBy(r.service, run)
	if earlier == nil || len(earlier.Flows) > 0 {
		f.Flows, err = r.client.Flows(ctx)
	}
	if errors.Is(err, oned.ErrTooLarge) { // any user can cause that, and it must not stop the repair of VMs
		r.server.Log.Warn("the services of OneFlow are not checked", "service", string(r.service), "err", err)
	} else if err != nil {
		return err
	}
	f.Inherited = f.Inherit(earlier)
	r.server.repairs.setInherited(r.service, inheritance{run, f.Inherited})
	return nil
}

// gatherEvidence looks at the suspect operations, and once more if one of them seems to have stopped.
func (r *repair) gatherEvidence(ctx context.Context, f *reconcile.Facts, datastores string) error {
	for suspects := f.Suspects(); len(suspects) > 0; suspects = f.Suspects() {
		if len(f.Evidence) > 0 {
			if err := clock.Pause(ctx, reconcile.LookAgainAfter); err != nil {
				return err
			}
		}
		look, err := r.look(ctx, f, suspects, datastores)
		if err != nil {
			return err
		}
		f.Evidence = append(f.Evidence, look)
	}
	return nil
}

func (r *repair) look(ctx context.Context, f *reconcile.Facts, suspects map[int][]libvirt.Subject, datastores string) (reconcile.Look, error) {
	look := reconcile.Look{Hosts: map[int]libvirt.Remains{}, Failures: map[int]string{}}
	var err error
	if look.FrontEnd, err = r.server.Operations.InFrontEnd(ctx, r.service); err != nil {
		return look, err
	}
	var mu sync.Mutex
	for batch := range slices.Chunk(slices.Sorted(maps.Keys(suspects)), placesAtOnce) {
		var asking clock.Group
		for _, host := range batch {
			asking.Go(ctx, func(ctx context.Context) {
				remains, err := r.server.Operations.OnHost(ctx, r.service, f.Offers[host].Name, datastores, suspects[host])
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					look.Failures[host] = err.Error()
					return
				}
				look.Hosts[host] = remains
			})
		}
		asking.Wait()
	}
	return look, nil
}

package hostfence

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
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

const (
	// locateTimeout limits the query for the hosts of the VMs.
	locateTimeout = 10 * time.Second
	// announcingAtOnce limits the logins from the front-end.
	announcingAtOnce = 8
)

// announceVMs announces VMs from the hosts on which OpenNebula runs them. It continues after a host that fails.
func (s *Server) announceVMs(ctx context.Context, service core.ServiceName, ids []int) error {
	client, err := s.Client(service)
	if err != nil {
		return err
	}
	bounded, cancel := clock.WithTimeout(ctx, locateTimeout)
	defer cancel()
	vms, err := client.VMSet(bounded, ids)
	if err != nil {
		return access.Unanswered(service, err)
	}
	state := s.Cluster.State()
	byHost := livingCopies(&state, vms)
	var failures []error
	for names := range slices.Chunk(slices.Sorted(maps.Keys(byHost)), announcingAtOnce) {
		errs := make([]error, len(names))
		var logins clock.Group
		for i, name := range names {
			logins.Go(ctx, func(ctx context.Context) { errs[i] = s.announceOn(ctx, service, name, byHost[name]) })
		}
		logins.Wait()
		failures = append(failures, errs...)
	}
	return errors.Join(failures...)
}

func (s *Server) announceOn(ctx context.Context, service core.ServiceName, name string, vms []int) error {
	if err := s.Fences.Remote(service, name).Announce(ctx, vms); err != nil {
		return fmt.Errorf("host %s: %w", name, err)
	}
	return nil
}

// livingCopies returns the running VMs by their host. It leaves out those that would attract traffic to the wrong port: a VM
// that is migrating, and one on a host that is cut off.
func livingCopies(state *core.State, vms []oned.VM) map[string][]int {
	byHost := map[string][]int{}
	for _, vm := range vms {
		machine, _ := state.Spec.MachineOf(vm.Host)
		phase := vmstate.OfListed(vm).Phase
		runs := phase == vmstate.Running || phase == vmstate.Busy
		if runs && !opennebula.StorageFenceOf(state, machine).IsActive() {
			byHost[vm.Host] = append(byHost[vm.Host], vm.ID)
		}
	}
	return byHost
}

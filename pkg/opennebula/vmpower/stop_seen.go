package vmpower

import (
	"context"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file records the host and the disks of the VMs that keepone shuts down during an upgrade or a rollback. After the
// rollback they don't run, so no host can confirm them. With the record they start again without an operator (I9).
//
// At other times nothing is recorded: users could delete a stopped VM long before a rollback, and the record would not show that.

// mayBeRolledBack reports whether the database of a front-end is about to be replaced, or was not compared since.
func mayBeRolledBack(state *core.State, service core.ServiceName) bool {
	isUpgrade := func(o core.Operation) bool { return o.Kind == core.OperationUpgrade }
	return slices.ContainsFunc(state.RunningOperations(service), isUpgrade) || state.Services[service].TurnedBack.Pending()
}

// needsDescriptions reports whether the round records the disks of its VMs.
func (r *stopRound) needsDescriptions() bool {
	return r.state.Level >= core.LevelSafeDefaults &&
		slices.ContainsFunc(r.clouds, func(c *stopCloud) bool { return mayBeRolledBack(&r.state, c.service) })
}

// describeHosts reads the disks of the VMs on the hosts that have responded. A failure leaves those VMs to an operator.
func (s *Server) describeHosts(ctx context.Context, r *stopRound) {
	if !r.needsDescriptions() {
		return
	}
	var reading clock.Group
	for _, h := range r.hosts {
		if len(h.domains) == 0 {
			continue
		}
		reading.Go(ctx, func(ctx context.Context) {
			if response, err := s.askHypervisor(ctx, h, domainsTimeout, hypervisorOrder{Describe: true}); err == nil {
				h.described = response.Described
			}
		})
	}
	reading.Wait()
}

// see adds what a host has reported about a VM to the row of a front-end.
func (r *stopRound) see(c *stopCloud, h *stopHost, vm int) {
	if !h.domains.Has(vm) {
		return
	}
	at := slices.IndexFunc(h.described, func(domain libvirt.VM) bool { return domain.ID == vm })
	isDescribed := at >= 0 && h.described[at].Disks != nil
	var seen opennebula.SeenVM // the zero value removes an earlier record, which may be outdated
	if isDescribed && mayBeRolledBack(&r.state, c.service) && !isChanging(h.cloud.find(vm)) {
		seen = opennebula.SeenVM{Host: h.key(), Created: h.described[at].Created, Disks: h.described[at].Disks.Sources}
	}
	if c.add.Seen == nil {
		c.add.Seen = map[int]opennebula.SeenVM{}
	}
	c.add.Seen[vm] = seen
}

// isChanging reports whether OpenNebula is moving or deleting a VM, or may be changing its disks.
func isChanging(listed *listedVM) bool {
	if listed == nil || listed.State == "SHUTDOWN_POWEROFF" {
		return false
	}
	phase := listed.state().Phase
	return phase != vmstate.Running && phase != vmstate.Unknown
}

// mergeSeen returns the records of a row after a round, or nil if there are none.
func mergeSeen(was, add map[int]opennebula.SeenVM) map[int]opennebula.SeenVM {
	all := map[int]opennebula.SeenVM{}
	maps.Copy(all, was)
	maps.Copy(all, add)
	maps.DeleteFunc(all, func(_ int, seen opennebula.SeenVM) bool { return seen.Host == "" })
	if len(all) == 0 {
		return nil
	}
	return all
}

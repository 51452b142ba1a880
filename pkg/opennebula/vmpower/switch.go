package vmpower

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/admin/requests"
	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/access"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
)

// This file and switch_start.go switch VMs by OpenNebula's drivers, for a roll, and for a leader in a cluster of level 15.

const workSwitchVMs = "opennebula-switch-guests"

// switchTimeout limits one round. The next round sends the commands that this one did not reach.
const switchTimeout = 10 * time.Second

func (s *Server) switchVMs(ctx context.Context, c requests.Caller, ask opennebula.SwitchVMs, _ func(any) error) ([]int, error) {
	holder := s.RunningFrontEnds()[ask.Service]
	if holder == "" {
		return nil, rpc.Refuse("%s is not running", ask.Service)
	}
	return requests.Ask[[]int](ctx, s.Server, c, holder, workSwitchVMs, ask, func(string) {})
}

// switchVMsHere sends one round of commands, and returns the VMs that are not yet in the wanted state.
func (s *Server) switchVMsHere(ctx context.Context, _ string, ask opennebula.SwitchVMs, _ func(string)) ([]int, error) {
	ctx, cancel := clock.WithTimeout(ctx, switchTimeout)
	defer cancel()
	client, err := s.Client(ask.Service)
	if err != nil {
		return nil, err
	}
	vms, err := client.VMs(ctx)
	if err != nil {
		return nil, access.Unanswered(ask.Service, err)
	}
	state := s.Cluster.State()
	if ask.Basis.IsOutdated(&state) {
		return nil, rpc.Refuse("the plan for the virtual machines of %s has changed", ask.Service)
	}
	most := state.Spec.Service(ask.Service).Guests.WithDefaults().StartsPerHost
	due, open := switchOrders(vms, ask, most)
	if ask.Action == opennebula.Start {
		round := startRound{server: s, client: client, ask: ask, vms: vms, most: most}
		return open, round.run(ctx)
	}
	s.orderEach(ctx, client, due, ask.Action)
	return open, nil
}

// orderEach sends a command to each of the VMs. The next round repeats those that fail.
func (s *Server) orderEach(ctx context.Context, client *oned.Client, vms []int, action string) {
	for _, id := range vms {
		if err := client.Act(ctx, id, action); err != nil && ctx.Err() == nil {
			s.Log.Warn("start or shut down a virtual machine", "vm", id, "action", action, "err", err)
		}
	}
}

// switchOrders returns the VMs that get the command now, and those that are not yet in the wanted state. It limits how many
// VMs start on one host at a time.
func switchOrders(vms []oned.VM, ask opennebula.SwitchVMs, most int) (due, open []int) {
	requested := slices.DeleteFunc(slices.Clone(vms), func(vm oned.VM) bool { return !slices.Contains(ask.VMs, vm.ID) })
	switch ask.Action {
	case opennebula.ShutDown:
		return idsOf(requested, isRunning), idsOf(requested, isActive)
	case opennebula.Start:
		return startOrders(requested, most)
	}
	return nil, nil
}

// startOrders is switchOrders for a start of all the VMs.
func startOrders(vms []oned.VM, most int) (due, open []int) {
	starting := map[int]int{} // by host
	for _, vm := range vms {
		if isUnderWay(vm) {
			starting[vm.HostID]++
		}
	}
	for _, vm := range vms {
		switch {
		case vm.State == oned.StatePoweroff:
			open = append(open, vm.ID)
			if starting[vm.HostID] < most {
				due = append(due, vm.ID)
				starting[vm.HostID]++
			}
		case isUnderWay(vm):
			open = append(open, vm.ID)
		}
	}
	return due, open
}

func idsOf(vms []oned.VM, matches func(oned.VM) bool) []int {
	var ids []int
	for _, vm := range vms {
		if matches(vm) {
			ids = append(ids, vm.ID)
		}
	}
	return ids
}

func isActive(vm oned.VM) bool { return vm.State == oned.StateActive }

func isRunning(vm oned.VM) bool { return isActive(vm) && vm.LCM == oned.LCMRunning }

// isUnderWay reports whether an active VM may soon run. One whose operation has failed stays as it is.
func isUnderWay(vm oned.VM) bool {
	return isActive(vm) && !isRunning(vm) && !vmstate.OfListed(vm).Failed
}

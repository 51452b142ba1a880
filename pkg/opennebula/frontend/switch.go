package frontend

import (
	"context"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/cluster/api"
	"github.com/keepone-ha/keepone/pkg/drive/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/operate/requests"
)

const workSwitchGuests = "opennebula-switch-guests"

// switchLimit bounds one round. The next one gives the orders that it has not reached.
const switchLimit = 10 * time.Second

func (s *Server) switchGuests(ctx context.Context, c requests.Caller, ask opennebula.SwitchGuests, _ func(any) error) ([]int, error) {
	holder := s.runningFrontEnds()[ask.Service]
	if holder == "" {
		return nil, api.Refuse("%s does not run", ask.Service)
	}
	return requests.Ask[[]int](ctx, s.Server, c, holder, workSwitchGuests, ask, func(string) {})
}

// switchGuestsHere starts only VMs that OpenNebula has as powered off, on their own hosts. So none can run twice.
func (s *Server) switchGuestsHere(ctx context.Context, _ string, ask opennebula.SwitchGuests, _ func(string)) ([]int, error) {
	ctx, cancel := clock.WithTimeout(ctx, switchLimit)
	defer cancel()
	client, err := s.frontEnd(ask.Service)
	if err != nil {
		return nil, err
	}
	vms, err := client.VMs(ctx)
	if err != nil {
		return nil, unanswered(ask.Service, err)
	}
	state := s.Cluster.State()
	most := state.Spec.Service(ask.Service).Guests.WithDefaults().StartsPerHost
	due, open := switchOrders(vms, ask, most)
	for _, id := range due {
		if err := client.Act(ctx, id, ask.Action); err != nil && ctx.Err() == nil {
			s.Log.Warn("switch a virtual machine", "vm", id, "action", ask.Action, "err", err)
		}
	}
	return open, nil
}

// switchOrders returns the VMs that get the order now, and those that are not as wanted yet. At most so many
// start on one host at a time.
func switchOrders(vms []oned.VM, ask opennebula.SwitchGuests, most int) (due, open []int) {
	starting := map[int]int{}
	for _, vm := range vms {
		if vm.State == oned.StateActive && vm.LCM != oned.LCMRunning && slices.Contains(ask.VMs, vm.ID) {
			starting[vm.HostID]++
		}
	}
	for _, vm := range vms {
		active, runs := vm.State == oned.StateActive, vm.State == oned.StateActive && vm.LCM == oned.LCMRunning
		switch {
		case ask.Action == opennebula.ListRunning && active:
			open = append(open, vm.ID)
		case !slices.Contains(ask.VMs, vm.ID):
		case ask.Action == opennebula.ListLocked && (vm.Lock == oned.LockUse || vm.Lock == oned.LockManage):
			open = append(open, vm.ID)
		case ask.Action == opennebula.Start && (vm.State == oned.StatePoweroff || active && !runs):
			if open = append(open, vm.ID); !active && starting[vm.HostID] < most {
				due, starting[vm.HostID] = append(due, vm.ID), starting[vm.HostID]+1
			}
		case (ask.Action == opennebula.ShutDown || ask.Action == opennebula.CutOff) && active:
			if open = append(open, vm.ID); runs || ask.Action == opennebula.CutOff {
				due = append(due, vm.ID)
			}
		}
	}
	return due, open
}

package hostfence

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/base/terminal"
	"github.com/keepone-ha/keepone/pkg/cluster/rpc"
	"github.com/keepone-ha/keepone/pkg/core"
	"github.com/keepone-ha/keepone/pkg/driver/oned"
	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/pkg/opennebula/protection"
	"github.com/keepone-ha/keepone/pkg/opennebula/restart"
	"github.com/keepone-ha/keepone/pkg/opennebula/vmstate"
	"github.com/keepone-ha/keepone/pkg/status"
)

// Every power-off for a front-end passes core.Gate here, whether the restart, the host hook or a repair wants it (I10).

const (
	// patiencePoll is how often the host hook checks whether a silent machine is back or off.
	patiencePoll = 2 * time.Second
	// disksPinged is how many disks of a machine are enough to tell whether its VMs work.
	disksPinged = 64
)

// awaitPatience returns when no wait of the gate protects the machine any more, or ctx is done. OpenNebula
// runs its hook only once, so a refusal would leave the VMs down.
func (s *Server) awaitPatience(ctx context.Context, service core.ServiceName, machine core.NodeName, say func(string)) {
	var announced core.GateRule
	for {
		view, err := s.LeaderView(ctx)
		if err != nil {
			return
		}
		state, now := s.Cluster.State(), s.Cluster.Now()
		verdict := core.Gate(&state, view, now, core.Intervention{Kind: core.PowerOffForVMs, Machine: machine, Service: service})
		if !verdict.Waits() || s.needsNoPowerOff(ctx, &state, view, machine) {
			return
		}
		left := verdict.Until.Sub(now)
		if verdict.Rule != announced {
			announced = verdict.Rule
			say(fmt.Sprintf("waiting %s for %s, because %s. %s", terminal.Duration(left.Seconds()), machine, verdict.Reason, status.SkipWait(&state, machine)))
		}
		if clock.Pause(ctx, min(left, patiencePoll)) != nil {
			return
		}
	}
}

// needsNoPowerOff reports whether the leader would respond to a request without a power-off, because the machine is off or has
// a proof.
func (s *Server) needsNoPowerOff(ctx context.Context, state *core.State, view core.View, machine core.NodeName) bool {
	if state.Spec.Host(machine) == nil {
		_, isProven := state.LastProof(machine)
		_, mayBePoweredOffAgain := state.OwnPowerOn(machine)
		return isProven && !mayBePoweredOffAgain && state.Refutation(view, machine) != core.RefutedByHeartbeat
	}
	isOff, err := s.IsOff(ctx, machine)
	return err == nil && isOff
}

// checkGate returns an error if a request to fence the machine could lead to a power-off that the gate withholds.
func (s *Server) checkGate(ctx context.Context, service core.ServiceName, machine core.NodeName) error {
	view, err := s.LeaderView(ctx)
	if err != nil {
		return err
	}
	state, now := s.Cluster.State(), s.Cluster.Now()
	if state.IsHeard(view, machine) { // the leader refuses the request, and records that
		return nil
	}
	i := core.Intervention{Kind: core.PowerOffForVMs, Machine: machine, Service: service}
	verdict := core.Gate(&state, view, now, i)
	if verdict.Rule == core.RuleUnchecked {
		verdict = core.Gate(&state, view, now, s.withFacts(ctx, &state, i))
	}
	switch {
	case verdict.Allows(), s.needsNoPowerOff(ctx, &state, view, machine):
		return nil
	case verdict.Waits():
		refusal := rpc.Refuse("%s is not fenced yet, because %s. %s", machine, verdict.Reason, status.SkipWait(&state, machine))
		return restart.TooEarlyError{Refusal: refusal}
	}
	return rpc.Refuse("%s is not fenced, because %s", machine, verdict.Reason)
}

// withFacts adds what OpenNebula, Ceph and the other nodes know about the machine.
func (s *Server) withFacts(ctx context.Context, state *core.State, i core.Intervention) core.Intervention {
	var cloud restart.Cloud
	err := errors.ErrUnsupported
	if s.Cloud != nil {
		cloud, err = s.Cloud(i.Service)
	}
	if err != nil { // without a password, only the hook knows the VMs
		i.Impact = new(s.ImpactOf(ctx, *state, i.Machine))
		return i
	}
	stake, err := readStake(ctx, cloud, state, i.Service, i.Machine)
	var traced []tracedVM
	if err == nil {
		i.NoGain = !stake.mayMove
		bounded, cancel := clock.WithTimeout(ctx, impactTimeout)
		defer cancel()
		traced, err = s.trace(bounded, i.Service, stake.outsideCeph, recordedVMs(state, i.Machine))
	}
	i.Impact = new(s.withSigns(ctx, state, i, traced, func() core.Impact {
		if err != nil {
			return failedImpact(err)
		}
		return s.impactOn(ctx, state, i.Machine, stake.images)
	}))
	return i
}

// stake is what OpenNebula lists on a machine.
type stake struct {
	images      []string // writable disks on Ceph
	outsideCeph []protection.VM
	// mayMove means that the machine has or holds up a VM, and that another host is in use. The restart has also checked its own placement,
	// while the hook leaves that to OpenNebula's scheduler.
	mayMove bool
}

func readStake(ctx context.Context, cloud restart.Reader, state *core.State, service core.ServiceName, machine core.NodeName) (stake, error) {
	ctx, cancel := clock.WithTimeout(ctx, impactTimeout)
	defer cancel()
	hosts, err := cloud.Offers(ctx)
	if err != nil {
		return stake{}, fmt.Errorf("list OpenNebula's hosts: %w", err)
	}
	var own, counted []int
	hasOtherHost := false
	for _, h := range hosts {
		if name, _ := opennebula.MachineOf(state, h.Name); name == machine {
			own = append(own, h.ID)
			counted = append(counted, h.VMs...) // includes those that are migrating away
		} else if h.State == oned.HostMonitored {
			hasOtherHost = true
		}
	}
	vms, err := cloud.VMs(ctx)
	if err != nil {
		return stake{}, fmt.Errorf("list OpenNebula's VMs: %w", err)
	}
	found := stake{mayMove: hasOtherHost && len(counted) > 0}
	recorded := recordedVMs(state, machine)
	for _, vm := range vms {
		if !slices.Contains(own, vm.HostID) && !slices.Contains(counted, vm.ID) {
			continue
		}
		found.mayMove = hasOtherHost
		isRecorded := slices.ContainsFunc(recorded, func(r tracedVM) bool { return r.ID == vm.ID })
		if !isOnlyOnItsHost(vm) || (len(found.images) >= disksPinged && !isRecorded) {
			continue
		}
		details, err := cloud.Details(ctx, vm.ID)
		if err != nil {
			return stake{}, fmt.Errorf("read VM %d: %w", vm.ID, err)
		}
		found.images = append(found.images, details.Needs.WritableImages()...)
		// OpenNebula may count a VM on a host that it has left, where its traces would be those of the new host.
		if listed := (protection.VM{VM: vm, Details: &details}); slices.Contains(own, vm.HostID) && needsTraces(state, listed) {
			found.outsideCeph = append(found.outsideCeph, listed)
		}
	}
	heldUp, err := readHeldUpVMs(ctx, cloud, vms, opennebula.WaitingForOperator(state, service), own)
	for _, vm := range heldUp {
		found.mayMove = hasOtherHost
		found.images = append(found.images, vm.Details.Needs.WritableImages()...)
		if needsTraces(state, vm) {
			found.outsideCeph = append(found.outsideCeph, vm)
		}
	}
	return found, err
}

// readHeldUpVMs returns those of the waiting VMs that may run on some hosts since a failed migration. OpenNebula does not count
// them there.
func readHeldUpVMs(ctx context.Context, cloud restart.Reader, all []oned.VM, waiting, hosts []int) ([]protection.VM, error) {
	isThere := func(possible vmstate.PossibleCopy) bool { return slices.Contains(hosts, possible.HostID) }
	var heldUp []protection.VM
	for _, vm := range all {
		if _, isWaiting := slices.BinarySearch(waiting, vm.ID); !isWaiting {
			continue
		}
		details, err := cloud.Details(ctx, vm.ID)
		if err != nil {
			return nil, fmt.Errorf("read VM %d: %w", vm.ID, err)
		}
		if slices.ContainsFunc(vmstate.PossibleCopies(details), isThere) {
			heldUp = append(heldUp, protection.VM{VM: vm, Details: &details})
		}
	}
	return heldUp, nil
}

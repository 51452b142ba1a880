package power

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/keepone-ha/keepone/pkg/base/clock"
	"github.com/keepone-ha/keepone/pkg/driver/libvirt"
	"github.com/keepone-ha/keepone/pkg/plan/step"
)

// lastVMsTimeout is how long a node waits for its own VMs before it powers off. It races the battery, and the time
// for which the last nodes wait for this one.
const lastVMsTimeout = 40 * time.Second

// stopOwnVMs shuts down the VMs that still run on this node, and returns those that may have received a request. It
// needs neither a leader nor a front-end. Normally there is no such VM.
func (s *Controller) stopOwnVMs(ctx context.Context) []int {
	ctx, cancel := clock.WithTimeout(ctx, lastVMsTimeout)
	defer cancel()
	results := libvirt.Results{}
	for {
		left, err := s.askOwnVMs(ctx, results)
		if errors.Is(err, libvirt.ErrNone) || (err == nil && len(left) == 0) {
			break
		}
		if err == nil {
			err = clock.Pause(ctx, step.PollInterval)
		}
		if err != nil {
			s.Log.Warn("this node is powering off, and may still run virtual machines", "vms", left, "err", err)
			break
		}
	}
	return slices.Sorted(maps.Keys(results))
}

// askOwnVMs sends a shutdown request to each VM that has not received one. It returns the VMs that are worth waiting
// for.
func (s *Controller) askOwnVMs(ctx context.Context, results libvirt.Results) ([]int, error) {
	domains, err := libvirt.List(ctx, s.Hypervisor)
	if err != nil {
		return nil, err
	}
	left := slices.DeleteFunc(slices.Sorted(maps.Keys(domains)), func(vm int) bool {
		isPaused := domains[vm]
		return isPaused || results[vm].Outcome == libvirt.HasTPM
	})
	unasked := slices.DeleteFunc(slices.Clone(left), func(vm int) bool { return results[vm].Outcome == libvirt.Accepted })
	if len(unasked) == 0 {
		return left, nil
	}
	s.Log.Info("shutting down the virtual machines that still run on this node", "vms", unasked)
	asked, err := libvirt.ShutDown(ctx, s.Hypervisor, unasked)
	if err != nil {
		for _, vm := range unasked { // I9: the request may have arrived, so the start has to know the VM
			results[vm] = libvirt.Result{Outcome: libvirt.Failed}
		}
		return left, err
	}
	maps.Copy(results, asked)
	return left, nil
}

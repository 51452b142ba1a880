package cloud

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/lab"
)

// LCM states of OpenNebula's virtual machines beside those of opennebula_site.go. One that is off has 0.
const (
	VMOff     = 0
	VMBoot    = 2
	VMUnknown = 16
	VMMoves   = 60 // PROLOG_MIGRATE_UNKNOWN
)

// DefaultGuestsAfter is the documented wait for one silent machine. It is not taken from the product, so that the cases notice
// a change.
const DefaultGuestsAfter = 60 * time.Second

// Victim starts virtual machines on a node that neither holds the front-end nor leads, and expects their end.
func (s *Estate) Victim(ctx context.Context, templates ...string) (*lab.Node, []int, error) {
	nodes, err := s.Bystanders(ctx)
	if err != nil {
		return nil, nil, err
	}
	ids, err := s.Create(ctx, nodes[0], templates...)
	s.ExpectLoss(ids)
	return nodes[0], ids, err
}

// Crash kills the qemu of a real guest, as the OOM killer does.
func (s *Estate) Crash(ctx context.Context, n *lab.Node, id int) error {
	s.ExpectLoss([]int{id})
	_, err := harness.Sh(ctx, n, fmt.Sprintf("kill -KILL $(cat /run/libvirt/qemu/one-%d.pid)", id))
	return err
}

func (s *Estate) ExpectStarts(id int, want ...string) error {
	if starts, err := s.VMStarts(id); err != nil || !slices.Equal(starts, want) {
		return errors.Join(err, fmt.Errorf("virtual machine %d was started on %v, expected %v", id, starts, want))
	}
	return nil
}

// This file has the steps and checks of the cases with a storage fence.

// VMStarts is that of the lab. A start beside an old copy is not marked if the case expects old copies.
func (o *Cloud) VMStarts(id int) ([]string, error) {
	starts, err := o.Lab.VMStarts(id)
	if o.KeepsOldCopies {
		for i := range starts {
			starts[i] = strings.TrimSuffix(starts[i], " twice")
		}
	}
	return starts, err
}

// AwaitAddressesKnown waits until keepone could cut off each host, and restart its VMs. It finds the addresses after the setup and
// after a boot.
func (s *Estate) AwaitAddressesKnown(ctx context.Context) error {
	if err := s.AwaitPrinted(ctx, "opennebula setup "+harness.Service+" --check", "Each host is checked"); err != nil {
		return err
	}
	return s.AwaitInspected(ctx)
}

// AwaitInspected waits until keepone has read the devices of the VMs that run. Until then they do not move after a storage fence.
func (s *Estate) AwaitInspected(ctx context.Context) error {
	return harness.Await(ctx, RestartLimit, "the inspection of the VMs", func() error {
		vms, err := s.VMs(ctx)
		if err != nil {
			return err
		}
		out, _ := s.AnyUp(s.Away...).Exec(ctx, s.Program(), "vm", "list", "-o", "json") // the output shows a failure too
		var list opennebula.VMList
		if err := json.Unmarshal([]byte(out), &list); err != nil {
			return err
		}
		if slices.ContainsFunc(list.Protection, func(p opennebula.ProtectionSummary) bool { return p.Unknown != "" }) {
			return fmt.Errorf("there is no current reading: %+v", list.Protection)
		}
		isUninspected := func(r opennebula.Reason) bool { return r.Kind == opennebula.ReasonNotInspected }
		for _, g := range vms {
			isInspected := slices.ContainsFunc(list.VMs, func(vm opennebula.VMProtection) bool {
				return vm.ID == g.ID && vm.State == "RUNNING" && !slices.ContainsFunc(vm.Reasons, isUninspected)
			})
			if g.State == VMActive && g.LCM == VMRunning && !isInspected {
				return fmt.Errorf("virtual machine %d is not inspected: %s", g.ID, out)
			}
		}
		return nil
	})
}

// AwaitLife waits until a boot of a real guest exists and meets a condition.
func (s *Estate) AwaitLife(ctx context.Context, id, life int, what string, meets func(lab.VMLife) bool) error {
	return harness.Await(ctx, BootLimit, fmt.Sprintf("virtual machine %d: %s", id, what), func() error {
		if lives := s.VMLives(id); len(lives) <= life || !meets(lives[life]) {
			return fmt.Errorf("it has booted as %+v", lives)
		}
		return nil
	})
}

// KeepsWriting checks that the newest copy of a real guest goes on writing, and has had no error.
func (s *Estate) KeepsWriting(ctx context.Context, id int) error {
	lives := s.VMLives(id)
	last := len(lives) - 1
	return s.AwaitLife(ctx, id, last, "further writes", func(now lab.VMLife) bool { return now.Wrote > lives[last].Wrote && now.Failed == 0 })
}

package guests

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/keepone-ha/keepone/pkg/opennebula"
	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// protectionOfVMs compares `keepone vm list` with what happens when the host of the VMs, which also runs the
// front-end, loses its power. Each other node has room for one VM.
func protectionOfVMs(ctx context.Context, s *cloud.Estate) error {
	others, err := s.Bystanders(ctx)
	if err != nil {
		return err
	}
	holder := s.AnyUp(others...)
	for _, n := range others {
		if _, err := s.Oned(ctx, "one.host.update", n.Index-1, "LAB_MEMORY = 100", 1); err != nil {
			return err
		}
	}
	movable, err := s.Create(ctx, holder, "NAME = db\nKEEPONE_PRIORITY = 10", "NAME = web")
	if err != nil {
		return err
	}
	if _, err := awaitProtection(ctx, s, map[string]string{"db": "protected", "web": "protected"}); err != nil {
		return err
	}
	if err := s.AwaitOutput(ctx, "status", "The front-end and the VMs would survive the loss of any one machine."); err != nil {
		return err
	}
	stuck, err := s.Create(ctx, holder, "NAME = batch\nKEEPONE_PRIORITY = -1", "NAME = gpu\nPCI = yes", "NAME = scratch\n"+cloud.OnLocalDatastore,
		"NAME = picky\nSCHED_REQUIREMENTS = \"DISKS = fast\"", "NAME = toy\nKEEPONE_RESTART = no")
	if err != nil {
		return err
	}
	predicted, err := awaitProtection(ctx, s, map[string]string{
		"db": "protected", "web": "protected", "toy": "excluded", "batch": "unprotected no-capacity",
		"gpu": "unprotected pci-device", "scratch": "unprotected local-disks", "picky": "unprotected requirements",
	})
	if err != nil {
		return err
	}
	return harness.InTurn(
		func() error { return s.AwaitPrinted(ctx, "vm list", "it has a PCI device of "+holder.Name) },
		func() error { return s.AwaitPrinted(ctx, "host list", "node bmc, storage 7 2 of 6 not for 1 VM") },
		func() error {
			return s.AwaitOutput(ctx, "status", "2 of 6 VMs are protected. The cluster can't afford to lose "+holder.Name)
		},
		func() error {
			return s.AwaitOutput(ctx, "what-if --lose "+holder.Name, "If the plug of "+holder.Name+" is pulled", "with the proof storage", "of silence. 2 VMs of")
		},
		func() error { return holder.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, movable, holder) },
		func() error { return startedAsPredicted(s, predicted, holder, stuck) },
		func() error {
			return s.AwaitPrinted(ctx, "vm list --unprotected", "keepone would lose its quorum with", holder.Name+" is lost")
		},
		func() error { return s.AwaitPrinted(ctx, "host list", "node, lost") },
		func() error { return s.AwaitBack(ctx, holder) },
		// No command requests a reading here, so the new holder has made this one by itself. A hang would make suspects of the two now.
		func() error {
			return s.AwaitOutput(ctx, "status", "0 of 6 VMs are protected, 2 only while the host's BMC responds")
		},
	)
}

// awaitProtection waits until each VM, by its name, has a protection with the kinds of its reasons.
func awaitProtection(ctx context.Context, s *cloud.Estate, want map[string]string) (opennebula.VMList, error) {
	var list opennebula.VMList
	err := harness.Await(ctx, cloud.RestartLimit, "the protection of the VMs", func() error {
		out, err := s.AnyUp().Exec(ctx, s.Program(), "vm", "list", "--wait", "-o", "json")
		if err != nil {
			return err
		}
		if err := json.Unmarshal([]byte(out), &list); err != nil {
			return err
		}
		got := map[string]string{}
		for _, vm := range list.VMs {
			got[vm.Name] = string(vm.Protection)
			for _, reason := range vm.Reasons {
				got[vm.Name] += " " + string(reason.Kind)
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("it is %+v, expected %v", list.VMs, want)
		}
		return nil
	})
	return list, err
}

// startedAsPredicted checks that each VM has moved to its predicted target, except for those that are stuck.
func startedAsPredicted(s *cloud.Estate, predicted opennebula.VMList, lost *lab.Node, stuck []int) error {
	for _, vm := range predicted.VMs {
		hosts := []string{lost.Name}
		if !slices.Contains(stuck, vm.ID) {
			hosts = append(hosts, vm.Target)
		}
		if err := s.ExpectStarts(vm.ID, hosts...); err != nil {
			return err
		}
	}
	return nil
}

// unknownParts reads domains from the real libvirt. The lab gives them an interface that a trial can't have.
func unknownParts(ctx context.Context, s *cloud.Estate) error {
	if _, err := s.Create(ctx, s.Node(1), "NAME = vouched", "NAME = odd\nKEEPONE_PORTABLE = disk"); err != nil {
		return err
	}
	if _, err := awaitProtection(ctx, s, map[string]string{"vouched": "protected", "odd": "unknown unknown-part"}); err != nil {
		return err
	}
	return s.AwaitPrinted(ctx, "vm list", "interface (udp ", `"interface" to KEEPONE_PORTABLE`)
}

package guests

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// startFailsOnOneHost removes a bridge that a VM needs from the host that keepone has chosen for it.
func startFailsOnOneHost(ctx context.Context, s *cloud.Estate) error {
	for _, n := range s.Nodes() {
		if _, err := harness.Sh(ctx, n, "ip link add br9 type bridge"); err != nil {
			return err
		}
	}
	n, ids, err := s.Victim(ctx, "NAME = picky\nLAB_BRIDGE = br9")
	if err != nil {
		return err
	}
	predicted, err := awaitProtection(ctx, s, map[string]string{"picky": "protected"})
	if err != nil {
		return err
	}
	lacking := s.Named(predicted.VMs[0].Target)
	return harness.InTurn(
		func() error { _, err := harness.Sh(ctx, lacking, "ip link delete br9"); return err },
		func() error { return n.PowerCut(ctx) },
		func() error { return s.AwaitLog(ctx, "br9") },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return s.ExpectStarts(ids[0], n.Name, s.AnyUp(n, lacking).Name) },
	)
}

// Scripts for a guest with UEFI. The first bytes of a variable make it non-volatile.
const (
	mountVariables = "mkdir -p /vars; mount -t efivarfs none /vars 2>/dev/null; file=/vars/Lab-6f0b6e5c-1111-4222-8333-000000000002\n"
	writeVariable  = mountVariables + `printf '\007\000\000\000remembered' >$file && echo written`
	readVariable   = mountVariables + `tail -c +5 $file`
)

// beyondRenewal is longer than keepone needs to copy a file that has changed.
const beyondRenewal = 15 * time.Second

// filesMoveWithVMs loses the front-end together with a VM that has UEFI variables, and one whose kernel is on the host.
func filesMoveWithVMs(ctx context.Context, s *cloud.Estate) error {
	n, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return err
	}
	ids, err := s.Create(ctx, n, "NAME = uefi\nLAB_UEFI = yes", "NAME = kernel\nLAB_KERNEL = yes")
	if err != nil {
		return err
	}
	prints := func(script, want string) error {
		out, err := lab.VMRun(ctx, ids[0], script)
		return errors.Join(err, harness.Contains("the guest", out, []string{want}))
	}
	return harness.InTurn(
		func() error {
			_, err := awaitProtection(ctx, s, map[string]string{"uefi": "protected", "kernel": "protected"})
			return err
		},
		func() error { return prints(writeVariable, "written") }, // after the first copy
		func() error { return harness.Pass(ctx, beyondRenewal) },
		func() error { s.ExpectLoss(ids); return n.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, ids, n) },
		func() error { return errors.Join(prints(readVariable, "remembered"), s.StartedOnce(ids, n)) },
	)
}

// vmsStartInOrder has an application that waits until its database reports that it is ready.
func vmsStartInOrder(ctx context.Context, s *cloud.Estate) error {
	n, ids, err := s.Victim(ctx, "NAME = db\nKEEPONE_PRIORITY = 10\nKEEPONE_WAIT = ready\nREADY = YES", "NAME = app")
	if err != nil {
		return err
	}
	return harness.InTurn(
		func() error { return n.PowerCut(ctx) },
		func() error { return s.AwaitRestart(ctx, ids[:1], n) },
		func() error { return s.AwaitOutput(ctx, "status", "VM app: db has to report that it is ready") },
		func() error { _, err := s.Keepone(ctx, s.AnyUp(), "switchover", harness.Service, "--yes"); return err },
		func() error { return errors.Join(harness.Pass(ctx, 5*time.Second), s.ExpectStarts(ids[1], n.Name)) },
		func() error { _, err := s.Oned(ctx, "one.vm.update", ids[0], "READY = YES", 1); return err },
		func() error { return errors.Join(s.AwaitRestart(ctx, ids, n), s.StartedOnce(ids, n)) },
	)
}

// movesWaitForOperations moves the front-end during a short deployment, and then during one that outlasts the wait.
func movesWaitForOperations(ctx context.Context, s *cloud.Estate) error {
	deploy := func(template string) error {
		if err := s.AddVMDisk(ctx, len(s.All)); err != nil {
			return err
		}
		id, err := s.Deploy(ctx, "0", template)
		s.All = append(s.All, id)
		return err
	}
	drainHolder := func(want ...string) error {
		holder, _, err := s.Holder(ctx, s.AnyUp())
		if err != nil {
			return fmt.Errorf("find the holder: %w", err)
		}
		return s.Says(ctx, holder, []string{"drain", holder.Name, "--yes"}, want...)
	}
	return harness.InTurn(
		func() error { return deploy("NAME = quick\nCOPY = 5s") },
		func() error {
			return s.Says(ctx, s.AnyUp(), []string{"switchover", harness.Service, "--yes"}, "for OpenNebula's operation on VM quick (PROLOG)")
		},
		func() error { return s.AwaitRestart(ctx, s.All, nil) },
		func() error { return errors.Join(s.Recover(ctx), deploy("NAME = slow\nCOPY = 5m")) },
		func() error { return drainHolder("may have interrupted OpenNebula's operation on VM slow (PROLOG)") },
	)
}

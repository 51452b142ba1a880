package upgrade

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// cloudCase returns the case that upgrades a cloud with a real VM on each node, by the steps of docs/how-to/upgrade.md.
func (r release) cloudCase() lab.Case {
	setup := cloud.Setup{Nodes: 3, Real: true, Takes: 4 * time.Minute}
	c := setup.Case("upgrade/cloud", func(ctx context.Context, s *cloud.Estate) error {
		u := &upgrade{Cluster: s.Cluster, from: r}
		return u.upgradeCloud(ctx, s)
	})
	prepareVMs := c.Prepare
	c.Prepare = func(ctx context.Context, host *lab.Host, work string) error {
		return errors.Join(prepareVMs(ctx, host, work), r.prepare(ctx, host, work))
	}
	c.Programs = oldDir
	c.Alone = true
	return c
}

func (u *upgrade) upgradeCloud(ctx context.Context, s *cloud.Estate) error {
	rolling := cloud.Disturbance{Name: "upgrade", Run: func(ctx context.Context, _ cloud.DaySite, _ *lab.Node) error {
		return u.upgradeAll(ctx)
	}}
	return harness.InTurn(
		func() error { return u.BackUp(ctx, u.AnyUp(), " a full backup of ", "--init") },
		func() error { return rolling.ExpectNoHarm(ctx, s) },
		func() error { return u.BackUp(ctx, u.AnyUp(), changesOnly) },
		func() error {
			return u.Says(ctx, u.AnyUp(), []string{"drill", "restore", harness.Service, "--from", harness.BackupFolder})
		},
		func() error { return s.AwaitPrinted(ctx, "status", "3 of 3 VMs are protected") },
		func() error { return restartsVMsOfHolder(ctx, s) },
	)
}

// upgradeAll upgrades one node after the other, and finalizes. It returns an error if the history has lost
// an event, or has a new one that tells of an interruption.
func (u *upgrade) upgradeAll(ctx context.Context) error {
	if err := u.readStored(ctx); err != nil {
		return err
	}
	for _, n := range u.Nodes() {
		if err := u.upgradeNode(ctx, n); err != nil {
			return fmt.Errorf("upgrade %s: %w", n.Name, err)
		}
	}
	if err := u.finalize(ctx); err != nil {
		return err
	}
	if err := u.Says(ctx, u.AnyUp(), []string{"opennebula", "setup", harness.Service}, "Everything is already installed"); err != nil {
		return fmt.Errorf("the finalization has not renewed the front-end's programs: %w", err)
	}
	if err := u.kept(ctx); err != nil {
		return err
	}
	history, err := u.History(ctx, u.AnyUp())
	if err != nil {
		return err
	}
	for _, e := range history[len(u.before.history):] {
		if e.Epoch != 0 || e.Kind == "node" || e.Kind == "fence" {
			return fmt.Errorf("the upgrade has disturbed a service or a node: %+v", e)
		}
	}
	return nil
}

// restartsVMsOfHolder loses the holder, whose container and VM the release has started.
func restartsVMsOfHolder(ctx context.Context, s *cloud.Estate) error {
	holder, _, err := s.Holder(ctx, s.AnyUp())
	if err != nil {
		return err
	}
	ids, err := s.VMsOn(ctx, holder)
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		return fmt.Errorf("%s runs no VM", holder.Name)
	}
	s.ExpectLoss(ids)
	if _, err := harness.DoAndAwait(ctx, s.Address, harness.TakeoverBound, holder, harness.PowerCut); err != nil {
		return err
	}
	return s.AwaitRestart(ctx, ids, holder)
}

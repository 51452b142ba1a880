package api

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/cloud"
	"github.com/keepone-ha/keepone/test/lab"
)

// rollback returns the volume to the time before one VM was migrated, and before another one was created. keepone names both, and
// starts no second copy. A third VM is not disturbed.
func rollback(ctx context.Context, s *cloud.Estate) error {
	nodes, err := s.Bystanders(ctx)
	if err != nil {
		return err
	}
	from, to := nodes[0], nodes[1]
	ids, err := s.Create(ctx, from, "", "")
	if err != nil {
		return err
	}
	moved, stays := ids[0], ids[1]
	var later []int
	return harness.InTurn(
		func() error { _, err := s.TakeSnapshot(ctx, from, "early"); return err },
		func() error { return errors.Join(s.Migrate(ctx, moved, to, true), s.AwaitRunsOn(ctx, moved, to)) },
		func() (err error) { later, err = s.Create(ctx, to, ""); return err },
		func() error { _, err := s.RollBack(ctx, from, "early"); return err },
		func() error {
			return s.AwaitPrinted(ctx, "opennebula reconcile "+harness.Service, fmt.Sprint("shutdown one-", moved), fmt.Sprint("shutdown one-", later[0]))
		},
		func() error { return s.ExpectStarts(moved, from.Name, to.Name) },
		func() error {
			return errors.Join(destroy(ctx, to, moved), destroy(ctx, to, later[0]), s.AwaitHosts(ctx))
		},
		func() error { // OpenNebula refuses this until it has noticed that the VM is gone
			s.ExpectLoss(ids[:1])
			return harness.Await(ctx, 4*time.Minute, "a state that allows resume", func() error { return s.Act(ctx, moved, "resume") })
		},
		func() error { return errors.Join(s.AwaitRestart(ctx, ids, nil), s.ExpectStarts(stays, from.Name)) },
	)
}

func destroy(ctx context.Context, n *lab.Node, id int) error {
	_, err := n.Exec(ctx, "virsh", "--connect", "qemu:///system", "destroy", fmt.Sprint("one-", id))
	return err
}

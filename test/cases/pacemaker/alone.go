package pacemaker

import (
	"context"
	"errors"

	"github.com/keepone-ha/keepone/test/harness"
	"github.com/keepone-ha/keepone/test/harness/pcmk"
	"github.com/keepone-ha/keepone/test/lab"
)

// fenceAlone: no keeponed runs anywhere, and corosync loses the holder. Pacemaker's majority has
// fence_keepone power it off without a leader, once. The holder's corosync has no quorum, so the
// holder must not fence others. The service returns with keeponed.
func fenceAlone(ctx context.Context, m *pcmk.Managed) error {
	before, _, err := m.Loses(ctx, func(ctx context.Context, holder *lab.Node) error {
		if err := withoutDaemons(ctx, m, holder); err != nil {
			return err
		}
		if err := fenceBy(ctx, m, holder, m.Last(holder), 1, "not powering it off without a keepone leader", "not quorate"); err != nil {
			return err
		}
		return shotAndBack(ctx, m, holder)
	})
	return errors.Join(err, shotOnce(m, before.Node))
}

// fenceLevelTwo: no keeponed runs, and its saved settings are lost too, so fence_keepone can do
// nothing. Pacemaker continues with the stock agent on the second level.
func fenceLevelTwo(ctx context.Context, m *pcmk.Managed) error {
	before, _, err := m.Loses(ctx, func(ctx context.Context, holder *lab.Node) error {
		for _, n := range m.Nodes() {
			if err := errors.Join(n.Stop(ctx, lab.Daemon), m.CRM(ctx, n, "rm", "/var/lib/keepone/fence-cache.json")); err != nil {
				return err
			}
		}
		if err := withoutDaemons(ctx, m, holder); err != nil {
			return err
		}
		if err := fenceBy(ctx, m, m.Last(holder), holder, 1, "this node can't fence without a leader"); err != nil {
			return err
		}
		return shotAndBack(ctx, m, holder)
	})
	return errors.Join(err, shotOnce(m, before.Node))
}

// withoutDaemons stops keeponed on every node, and makes corosync lose one node.
func withoutDaemons(ctx context.Context, m *pcmk.Managed, lost *lab.Node) error {
	for _, n := range m.Nodes() {
		if err := n.Stop(ctx, lab.Daemon); err != nil {
			return err
		}
	}
	return lost.BlockTraffic(ctx, lab.CorosyncTraffic)
}

// shotAndBack waits until a node was powered off, and then starts keeponed on the others.
func shotAndBack(ctx context.Context, m *pcmk.Managed, lost *lab.Node) error {
	if err := harness.Await(ctx, pcmk.Bound, lost.Name+" ordered off", func() error {
		if lost.BMC().OffOrders() == 0 {
			return errors.New("it was not")
		}
		return nil
	}); err != nil {
		return err
	}
	for _, n := range m.Nodes() {
		if n == lost {
			continue
		}
		if err := n.Start(ctx, lab.Daemon); err != nil {
			return err
		}
	}
	return nil
}

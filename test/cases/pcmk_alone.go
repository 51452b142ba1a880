package cases

import (
	"context"
	"errors"
	"fmt"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addManaged("fence-alone", managedKind{style: stylePromotable}, fenceAlone)
	addManaged("fence-level-2", managedKind{style: styleOne, past: true}, fenceLevelTwo)
}

// fenceAlone: no keeponed runs anywhere, and corosync loses the holder. Pacemaker's majority has
// fence_keepone power it off without a leader, once. The holder's corosync has no quorum, so the
// holder must not fence others. The service returns with keeponed.
func fenceAlone(ctx context.Context, m *managed) error {
	before, _, err := m.loses(ctx, func(ctx context.Context, holder *lab.Node) error {
		if err := m.withoutDaemons(ctx, holder); err != nil {
			return err
		}
		if err := m.fenceBy(ctx, holder, m.last(holder), 1, "not powering it off without a keepone leader", "not quorate"); err != nil {
			return err
		}
		return m.shotAndBack(ctx, holder)
	})
	return errors.Join(err, m.shotOnce(before.node))
}

// passwordScript is an operator's script on every node.
const passwordScript = "/etc/keepone/bmc-password"

// fenceLevelTwo: no keeponed runs, and its saved settings are lost too, so fence_keepone can do
// nothing. Pacemaker continues with the stock agent on the second level.
func fenceLevelTwo(ctx context.Context, m *managed) error {
	before, _, err := m.loses(ctx, func(ctx context.Context, holder *lab.Node) error {
		for _, n := range m.Nodes() {
			if err := errors.Join(n.Stop(ctx, lab.Daemon), m.crm(ctx, n, "rm", "/var/lib/keepone/fence-cache.json")); err != nil {
				return err
			}
		}
		if err := m.withoutDaemons(ctx, holder); err != nil {
			return err
		}
		if err := m.fenceBy(ctx, m.last(holder), holder, 1, "this node can't fence without a leader"); err != nil {
			return err
		}
		return m.shotAndBack(ctx, holder)
	})
	return errors.Join(err, m.shotOnce(before.node))
}

// passwords returns that script. It prints the BMC password of the node in its argument.
func (m *managed) passwords() []byte {
	script := "#!/bin/sh\ncase $1 in\n"
	for _, n := range m.Nodes() {
		script += fmt.Sprintf("%s) echo %s ;;\n", n.Name, n.BMC().Password)
	}
	return []byte(script + "esac\n")
}

// withoutDaemons stops keeponed on every node, and makes corosync lose one node.
func (m *managed) withoutDaemons(ctx context.Context, lost *lab.Node) error {
	for _, n := range m.Nodes() {
		if err := n.Stop(ctx, lab.Daemon); err != nil {
			return err
		}
	}
	return lost.BlockTraffic(ctx, lab.CorosyncTraffic)
}

// shotAndBack waits until a node was powered off, and then starts keeponed on the others.
func (m *managed) shotAndBack(ctx context.Context, lost *lab.Node) error {
	if err := await(ctx, managedBound, lost.Name+" ordered off", func() error {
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

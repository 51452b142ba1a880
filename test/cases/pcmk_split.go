package cases

import (
	"context"
	"errors"
	"time"

	"github.com/keepone-ha/keepone/test/lab"
)

func init() {
	addManaged("split-corosync-other", managedKind{style: stylePromotable}, corosyncWithoutOther)
	addBothStyles("split-raft-holder", managedKind{cib: quickController}, raftWithoutHolder)
	addManaged("split-both", managedKind{style: styleOne}, differentMajorities)
}

// corosyncWithoutOther: only corosync loses a node without the service. That node is fenced, and
// the service stays.
func corosyncWithoutOther(ctx context.Context, m *managed) error {
	var lost *lab.Node
	if err := m.rests(ctx, 2*time.Second, func(ctx context.Context, holder *lab.Node) error {
		lost = m.last(holder)
		if err := lost.BlockTraffic(ctx, lab.CorosyncTraffic); err != nil {
			return err
		}
		return await(ctx, managedBound, lost.Name+" fenced", func() error {
			if lost.IsUp() {
				return errors.New("it is on")
			}
			return nil
		})
	}); err != nil {
		return err
	}
	return errors.Join(lost.Heal(ctx), lost.PowerOn(ctx), lost.StartPacemaker(ctx), m.AwaitPacemaker(ctx, formLimit), m.awaitOnline(ctx, formLimit))
}

// raftWithoutHolder: the holder's keeponed loses its peers, its guard does not. The lease and the
// service continue, whatever Pacemaker does about a controller without a leader.
func raftWithoutHolder(ctx context.Context, m *managed) error {
	return m.rests(ctx, 3*time.Second, func(ctx context.Context, n *lab.Node) error {
		if err := n.BlockTraffic(ctx, lab.RaftTraffic); err != nil {
			return err
		}
		return errors.Join(m.controllerFailed(ctx, n), pass(ctx, 6*time.Second), n.Heal(ctx), m.awaitOnline(ctx, formLimit))
	})
}

// differentMajorities: Raft continues without the holder, and corosync without one of the others.
// Pacemaker's majority orders a fence of that other node. Without it Raft would lose its majority,
// and the holder its lease. So no node is powered off, and the service stays.
func differentMajorities(ctx context.Context, m *managed) error {
	return m.rests(ctx, 2*time.Second, func(ctx context.Context, holder *lab.Node) error {
		other := m.last(holder)
		return errors.Join(
			holder.BlockTraffic(ctx, lab.RaftTraffic), other.BlockTraffic(ctx, lab.CorosyncTraffic),
			m.unclean(ctx, other), pass(ctx, 6*time.Second), m.nothingShot(),
			holder.Heal(ctx), other.Heal(ctx), m.awaitOnline(ctx, formLimit),
		)
	})
}
